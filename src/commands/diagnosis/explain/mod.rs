//! `rmq explain`: explain a response code, a rule of `rmq doctor` or an error text, and suggest a
//! fix.

mod codes;
mod texts;

use serde::Serialize;

use rmq_cli::command::{Command, JsonForm};
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::or_dash;
use rmq_doctor::catalog::RULES;
use rmq_protocol::request::codes::RequestCode;

/// Explain a response code or an error message
///
/// Accepts a number, a name such as TOPIC_NOT_EXIST, a rule of `rmq doctor`, or any part of an
/// error message of a client, a broker or a tool. Without arguments, lists all explanations.
#[derive(Debug, clap::Args)]
pub struct Explain {
    /// Response code, name, or part of an error message
    #[arg(value_name = "CODE|TEXT")]
    words: Vec<String>,
}

impl Command for Explain {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq explain 14",
        "rmq explain No route info of this topic",
        "rmq explain 'CODE: 2  DESC: [TIMEOUT_CLEAN_QUEUE]broker busy'",
    ];
    const EXITS: &'static [Kind] = &[Kind::NotFound];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<Explanation>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let query = self.words.join(" ");
        let found = fetch(&query)?;
        if query.trim().is_empty() || !cli.out.is_table() {
            return cli.out.list(&found);
        }
        let texts: Vec<String> = found.iter().map(Explanation::text).collect();
        cli.out.text(&texts.join("\n\n"))
    }
}

/// Explanation of a response code or an error message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct Explanation {
    /// The response code; null for error messages without one.
    pub code: Option<i32>,
    /// Name of the code, or the characteristic part of the message.
    pub what: &'static str,
    /// What happened.
    pub meaning: &'static str,
    /// The most frequent cause.
    pub cause: &'static str,
    /// What to do.
    pub fix: &'static str,
}

impl Explanation {
    fn text(&self) -> String {
        let head = match self.code {
            Some(code) => format!("{code} {}", self.what),
            None => format!("\"{}\"", self.what),
        };
        let Self { meaning, cause, fix, .. } = self;
        format!("{head}\n  {meaning}\n  Cause: {cause}\n  Fix:   {fix}")
    }
}

impl View for Explanation {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::number("CODE", |e: &Self| or_dash(e.code)),
            Column::text("NAME", |e| e.what.to_owned()),
            Column::text("MEANING", |e| e.meaning.to_owned()),
        ]
    }

    fn name(&self) -> String {
        self.what.to_owned()
    }
}

/// The explanations for `query`; all if it is empty.
pub fn fetch(query: &str) -> CommandResult<Vec<Explanation>> {
    match query.trim() {
        "" => Ok(every().collect()),
        query => {
            let found = find(query);
            if found.is_empty() { Err(unknown(query)) } else { Ok(found) }
        }
    }
}

/// The codes of Apache's clients, and parts of rmq's errors, with the names of their explanations.
const OTHER_NAMES: &[(&str, &str)] = &[
    ("10001", "connect to"),
    ("10002", "wait response on the channel"),
    ("10003", "broker-no-master"),
    ("10004", "No name server address"),
    ("10005", "No route info of this topic"),
    ("10006", "wait reply message timeout"),
    ("has vanished", "broker-vanished"),
    ("is stopped", "broker-stopped"),
    ("has no master", "broker-no-master"),
    ("has no registered master", "broker-no-master"),
    ("expected masters", "masters-missing"),
    ("does not answer", "broker-silent"),
    ("no answer from", "broker-silent"),
];

fn by_other_name(is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = Explanation> {
    every().filter(move |entry| {
        OTHER_NAMES.iter().any(|(other, name)| *name == entry.what && is_wanted(other))
    })
}

fn every() -> impl Iterator<Item = Explanation> {
    let of_doctor = RULES.iter().map(|rule| Explanation {
        code: None,
        what: rule.code,
        meaning: rule.title,
        cause: rule.cause,
        fix: rule.fix,
    });
    codes::CODES.iter().chain(texts::TEXTS).copied().chain(of_doctor)
}

/// Finds the explanations for `query`. A number finds only the response code. For a text, the first
/// of these searches that finds anything applies:
///
/// 1. Entries with the name `query`.
/// 2. Entries whose name is part of `query`, and the response code after `CODE:`.
/// 3. Entries that contain `query`.
fn find(query: &str) -> Vec<Explanation> {
    let query = query.to_lowercase();
    if let Ok(code) = query.parse::<i32>() {
        let of_servers = codes::CODES.iter().filter(|e| e.code == Some(code)).copied();
        return of_servers.chain(by_other_name(|other| other == query)).collect();
    }

    let named: Vec<Explanation> = every().filter(|e| e.what.to_lowercase() == query).collect();
    if !named.is_empty() {
        return named;
    }

    let is_in_query = |e: &Explanation| query.contains(&e.what.to_lowercase());
    let mut found: Vec<Explanation> =
        texts::TEXTS.iter().filter(|e| is_in_query(e)).copied().collect();
    let code = code_in(&query);
    let coded = |e: &&Explanation| is_in_query(e) || code.is_some_and(|code| e.code == Some(code));
    found.extend(codes::CODES.iter().filter(coded));
    let is_named =
        |other: &str| other.parse().map_or(query.contains(other), |other| code == Some(other));
    let others = Vec::from_iter(by_other_name(is_named).filter(|entry| !found.contains(entry)));
    found.extend(others);

    if found.is_empty() {
        let within = |text: &str| text.to_lowercase().contains(&query);
        found =
            every().filter(|e| within(e.what) || within(e.meaning) || within(e.cause)).collect();
    }
    found
}

/// Returns the response code from the text of a client's exception, such as `CODE: 14`. `text` is
/// in lower case.
fn code_in(text: &str) -> Option<i32> {
    let (_, rest) = text.split_once("code:")?;
    let digits: String = rest.trim_start().chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

fn unknown(query: &str) -> CommandError {
    let error = CommandError::not_found(format!("no explanation found for `{query}`"));
    match query.parse::<i32>().map(RequestCode::from) {
        Ok(RequestCode::Other(_)) | Err(_) => {
            error.hint("try fewer words; `rmq explain` without arguments lists all explanations")
        }
        Ok(request) => error.because(format!(
            "{query} is not a response code, but the request code {}",
            request.name()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::{codes, find, texts};
    use rmq_protocol::request::responses::ResponseCode;

    #[test]
    fn every_response_code_is_explained_under_its_name() {
        for code in -10..1000 {
            let known = ResponseCode::from(code);
            let explained = codes::CODES.iter().find(|e| e.code == Some(code)).map(|e| e.what);
            match known {
                ResponseCode::Unknown(_) => assert_eq!(explained, None, "{code}"),
                known => assert_eq!(explained, Some(known.name())),
            }
        }
    }

    #[test]
    fn what_users_paste_is_found() {
        let first = |text: &str| find(text).first().map(|e| e.what);
        let busy =
            "CODE: 2  DESC: [TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while";
        assert_eq!(first(busy), Some("[TIMEOUT_CLEAN_QUEUE]"));
        assert!(find(busy).iter().any(|e| e.what == "SYSTEM_BUSY"), "the code counts too");
        let route = "org.apache.rocketmq.client.exception.MQClientException: \
                     No route info of this topic: TopicTest";
        assert_eq!(first(route), Some("No route info of this topic"));
        assert_eq!(first("topic_not_exist"), Some("TOPIC_NOT_EXIST"));
        assert_eq!(first("14"), Some("SERVICE_NOT_AVAILABLE"));
        assert_eq!(first("10006"), Some("wait reply message timeout"));
        assert_eq!(first("broker-a at 127.0.0.1:10006 has vanished"), Some("broker-vanished"));
        for (other, name) in super::OTHER_NAMES {
            assert_eq!(first(other), Some(*name));
        }
        assert!(find("no such thing at all").is_empty());
    }

    #[test]
    fn every_text_finds_itself() {
        for text in texts::TEXTS {
            let found = find(&format!("a line with {} in it", text.what));
            assert!(found.contains(text), "{}", text.what);
        }
    }
}
