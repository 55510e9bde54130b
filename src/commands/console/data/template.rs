//! Commands with gaps, such as `topic status -- {topic}`. Addresses and forms fill them.
//!
//! `{name}` must be filled, `{name?}` may stay empty, `{name*}` is passed on even if it is empty, and
//! a form proposes 8 for `{name=8}`. Each word of the command stays one argument, whatever fills it.
//! `{name+}` repeats its word for each word of the value. `--flag{name!}` passes the flag if `name` has
//! a value, and `--flag{!name}` if it has none. `{name~}` is optional, and a form has it only if it has a value.

use std::collections::BTreeMap;

use rmq_cli::times::in_zone;
use rmq_util::text::escaping::quoted;

/// The field in which a browser names the time zone of its page.
pub const ZONE: &str = "zone";

/// The values in an address or a form.
#[derive(Clone, Default)]
pub struct Values {
    pub path: BTreeMap<String, String>,
    pub query: BTreeMap<String, String>,
    /// The `.proto` file of the console.
    pub proto: Option<String>,
}

impl Values {
    /// Returns all values. Values of the path override those of the query. `proto` never comes from the request,
    /// so that a browser cannot make the console read a file.
    pub fn all(&self) -> BTreeMap<String, String> {
        let mut all = self.query.clone();
        all.extend(self.path.clone());
        all.remove("proto");
        match &self.proto {
            Some(file) if !self.get("type").is_empty() => {
                all.insert("proto".to_owned(), file.clone())
            }
            _ => all.remove("type"),
        };
        all
    }

    /// The value of `name`; empty if there is none.
    pub fn get(&self, name: &str) -> &str {
        self.path.get(name).or(self.query.get(name)).map_or("", String::as_str)
    }
}

/// A gap in a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    pub name: &'static str,
    /// The initial value of the form field.
    pub proposal: Option<&'static str>,
    /// Whether the option of this gap is left out if it is empty.
    pub is_optional: bool,
    /// Whether the value comes from a filter of the page.
    is_filter: bool,
    /// Whether an empty text is a value.
    pub may_be_empty: bool,
    /// Whether the value is a list, separated by spaces.
    pub is_list: bool,
    /// For a flag: whether it is passed if the gap has a value, or if it has none.
    pub flag_if_filled: Option<bool>,
}

impl Gap {
    /// Whether a form with these `values` has a field for it.
    pub fn is_asked(self, values: &Values) -> bool {
        self.flag_if_filled.is_none()
            && self.name != "proto"
            && !values.path.contains_key(self.name)
            && !(self.is_filter && values.get(self.name).is_empty())
    }

    /// Whether its text is a time.
    pub fn is_time(self) -> bool {
        matches!(self.name, "from" | "until" | "time")
    }

    /// Whether its text can have several lines.
    pub fn is_long(self) -> bool {
        self.name == "body" || self.has_lines()
    }

    /// Whether each line of its text repeats the option.
    pub fn has_lines(self) -> bool {
        self.name == "properties"
    }

    /// The gap in `word`, and the text before it.
    fn in_word(word: &'static str) -> Option<(&'static str, Self)> {
        let (before, gap) = word.strip_suffix('}')?.split_once('{')?;
        let (name, proposal) = match gap.split_once('=') {
            Some((name, proposal)) => (name, Some(proposal)),
            None => (gap, None),
        };
        let flag_if_filled = if name.contains('!') { Some(name.ends_with('!')) } else { None };
        let gap = Self {
            name: name.trim_matches(['?', '*', '+', '!', '~']),
            proposal,
            is_filter: name.ends_with('~'),
            is_optional: name.ends_with(['?', '~']) || flag_if_filled.is_some(),
            may_be_empty: name.ends_with('*'),
            is_list: name.ends_with('+'),
            flag_if_filled,
        };
        Some((before, gap))
    }
}

/// The gaps of `command`.
pub fn gaps(command: &'static str) -> impl Iterator<Item = Gap> {
    command.split(' ').filter_map(|word| Some(Gap::in_word(word)?.1))
}

/// The words of `command`. `None` if `values` lacks a necessary one.
pub fn filled(command: &'static str, values: &BTreeMap<String, String>) -> Option<Vec<String>> {
    let mut words = Vec::new();
    for word in command.split(' ') {
        let Some((before, gap)) = Gap::in_word(word) else {
            words.push(word.to_owned());
            continue;
        };

        if let Some(if_filled) = gap.flag_if_filled {
            let is_filled = values.get(gap.name).is_some_and(|value| !value.is_empty());
            if is_filled == if_filled {
                words.push(before.to_owned());
            }
            continue;
        }

        let mut value = match values.get(gap.name) {
            Some(value) if !value.is_empty() || gap.may_be_empty => value.clone(),
            _ if gap.is_optional => continue,
            _ => return None,
        };

        // Browsers end the lines of a form with CR LF.
        if gap.is_long() {
            value = value.replace("\r\n", "\n");
        }
        // `rmq produce` replaces `%i` and `%%` in these values.
        if command.starts_with("produce ") && matches!(gap.name, "message-group" | "lite-topic") {
            value = value.replace('%', "%%");
        }
        if let Some(zone) = values.get(ZONE).filter(|zone| gap.is_time() && !zone.is_empty()) {
            value = in_zone(&value, zone);
        }

        let with_option = |item: &str| format!("{before}{item}");
        if gap.is_list {
            words.extend(value.split(' ').map(with_option));
        } else if gap.has_lines() {
            let lines = value.lines().filter(|line| !line.trim().is_empty());
            words.extend(lines.map(|line| match line.split_once('=') {
                Some((name, value)) => format!("{before}{}={value}", name.trim()),
                None => with_option(line),
            }));
        } else {
            words.push(with_option(&value));
        }
    }
    Some(words)
}

/// The command as it is typed in a shell.
pub fn typed(words: &[String]) -> String {
    // `--` is only necessary before a word that begins with `-`.
    let end = words.iter().position(|word| word == "--");
    let is_needed =
        end.is_some_and(|end| words[end + 1..].iter().any(|word| word.starts_with('-')));
    let words = words.iter().enumerate().filter(|(at, _)| is_needed || Some(*at) != end);
    let words: Vec<_> = words.map(|(_, word)| quoted(word)).collect();
    format!("rmq {}", words.join(" "))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{filled, gaps, typed};

    const COMMAND: &str = "produce --tag={tag?} --count={count=1} -- {topic} {body}";

    fn words(values: &[(&str, &str)]) -> Option<Vec<String>> {
        let owned = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        filled(COMMAND, &owned.collect::<BTreeMap<_, _>>())
    }

    #[test]
    fn values_fill_gaps_and_add_no_words() {
        assert_eq!(words(&[("topic", "T"), ("count", "1")]), None);
        let body = "it's --tag=x";
        let words = words(&[("topic", "-T"), ("count", "2"), ("body", body), ("tag", "")]).unwrap();
        assert_eq!(words, ["produce", "--count=2", "--", "-T", body]);
        assert_eq!(typed(&words), r"rmq produce --count=2 -- -T 'it'\''s --tag=x'");
        assert_eq!(typed(&["topic".into(), "list".into()]), "rmq topic list");
    }

    #[test]
    fn flags_and_lists_follow_their_values() {
        let command = "x --on{a!} --off{!a} --id={ids+}";
        let with = |a: &str| BTreeMap::from([("a".into(), a.into()), ("ids".into(), "1 2".into())]);
        assert_eq!(filled(command, &with("1")).unwrap(), ["x", "--on", "--id=1", "--id=2"]);
        assert_eq!(filled(command, &with("")).unwrap(), ["x", "--off", "--id=1", "--id=2"]);
    }

    #[test]
    fn gaps_describe_the_fields_of_a_form() {
        let gaps: Vec<_> = gaps(COMMAND).map(|g| (g.name, g.proposal, g.is_optional)).collect();
        let expected = [
            ("tag", None, true),
            ("count", Some("1"), false),
            ("topic", None, false),
            ("body", None, false),
        ];
        assert_eq!(gaps, expected);
    }
}
