//! Declares the options of Apache's commands, and parses them like `PosixParser` of Apache Commons
//! CLI 1.2.
//!
//! The parser accepts values joined to their letter (`-bHOST`), joined letters (`-lm`), long names
//! with one or two hyphens, and `--name=value`. It removes quotes around values. If an option is
//! repeated, its first value applies.

use std::collections::HashMap;
use std::str::FromStr;

use crate::commands::cli::error::{CommandError, CommandResult};
use crate::engine::util::generics::SortIndirect;

/// An option of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opt {
    /// The letter of the option.
    pub short: char,
    /// The long name. Some of Apache's long names end with a blank.
    pub long: &'static str,
    /// Whether the option has a value.
    pub takes_value: bool,
    /// Whether the option is required.
    pub need: Need,
    /// Description for the help text.
    pub about: &'static str,
}

/// Whether an option is required.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The option can be omitted.
    Optional,
    /// The option is required.
    Required,
    /// Exactly one of the command's options with this mark is required.
    OneOf,
}

/// Creates an option with a value.
pub const fn value(short: char, long: &'static str, about: &'static str) -> Opt {
    Opt { short, long, takes_value: true, need: Need::Optional, about }
}

/// Creates an option without a value.
pub const fn flag(short: char, long: &'static str, about: &'static str) -> Opt {
    Opt { short, long, takes_value: false, need: Need::Optional, about }
}

impl Opt {
    /// Makes the option required.
    pub const fn required(mut self) -> Self {
        self.need = Need::Required;
        self
    }

    /// Adds the option to the group from which exactly one is required.
    pub const fn one_of(mut self) -> Self {
        self.need = Need::OneOf;
        self
    }
}

/// Options of every command.
const COMMON: [Opt; 2] = [
    flag('h', "help", "Show this help"),
    value('n', "namesrvAddr", "Name servers, for example 'localhost:9876;192.168.0.2:9876'"),
];

/// Returns the options `own` of a command and the common ones, in the order of the help text.
pub fn with_common_options(own: &[Opt]) -> Vec<Opt> {
    let mut options: Vec<Opt> = own.to_vec();
    options.extend(COMMON.iter().filter(|common| own.iter().all(|o| o.short != common.short)));
    options.order_by_key(|option| option.short.to_ascii_lowercase());
    options
}

/// A parsed command line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParsedOptions {
    values: HashMap<char, Vec<String>>,
    words: Vec<String>,
}

/// Error in a command line, with the text of Commons CLI.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The command has no such option.
    #[error("Unrecognized option: {0}")]
    Unrecognized(String),
    /// The value of an option is missing.
    #[error("Missing argument for option: {0}")]
    MissingValue(char),
    /// Required options are missing.
    #[error("Missing required option{}: {}", if .0.len() == 1 { "" } else { "s" }, .0.join(", "))]
    MissingOptions(Vec<String>),
    /// Two options exclude each other.
    #[error(
        "The option '{second}' was specified but an option from this group has already been selected: '{first}'"
    )]
    Both {
        /// The option that came first.
        first: char,
        /// The option that came second.
        second: char,
    },
}

impl ParsedOptions {
    /// Parses `words`, the arguments of a command with these `options` (see
    /// [`with_common_options`]).
    pub fn parse(options: &[Opt], words: &[String]) -> Result<Self, ParseError> {
        let tokens = flatten(options, words);
        let mut parsed = Self::default();
        let mut at = 0;
        while let Some(token) = tokens.get(at) {
            at += 1;
            match token.as_str() {
                "--" => break,
                // Words that do not belong to an option are no error. Apache's commands ignore
                // them.
                word if !word.starts_with('-') || word == "-" => {
                    parsed.words.push(token.clone());
                    continue;
                }
                _ => {}
            }
            let option =
                find(options, token).ok_or_else(|| ParseError::Unrecognized(token.clone()))?;
            parsed.check_one_of(options, option)?;
            let values = parsed.values.entry(option.short).or_default();
            if !option.takes_value {
                continue;
            }
            match tokens.get(at).filter(|next| !is_option(options, next)) {
                Some(next) => values.push(unquoted(next).to_owned()),
                None => return Err(ParseError::MissingValue(option.short)),
            }
            at += 1;
        }
        Ok(parsed)
    }

    /// Returns an error if a required option is missing.
    pub fn check_required(&self, options: &[Opt]) -> Result<(), ParseError> {
        let mut missing: Vec<String> = options
            .iter()
            .filter(|option| option.need == Need::Required && !self.has(option.short))
            .map(|option| option.short.to_string())
            .collect();
        let group: Vec<&Opt> = options.iter().filter(|o| o.need == Need::OneOf).collect();
        if !group.is_empty() && !group.iter().any(|option| self.has(option.short)) {
            let letters: Vec<String> = group.iter().map(|o| format!("-{}", o.short)).collect();
            missing.push(format!("[{}]", letters.join(" | ")));
        }
        if missing.is_empty() { Ok(()) } else { Err(ParseError::MissingOptions(missing)) }
    }

    /// Returns the words that do not belong to an option.
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Whether the option is given.
    pub fn has(&self, short: char) -> bool {
        self.values.contains_key(&short)
    }

    /// Parses the value of the option. `expected` describes valid values for the error message, for
    /// example "a number of seconds".
    pub fn parsed<T: FromStr>(&self, short: char, expected: &str) -> CommandResult<Option<T>> {
        let Some(text) = self.get(short) else { return Ok(None) };
        let invalid = || format!("-{short} must be {expected}, found `{text}`");
        text.parse().map(Some).map_err(|_| CommandError::usage(invalid()))
    }

    /// Returns the value of the option as a boolean. Like Java's `Boolean.parseBoolean`, treats
    /// every text except `true` as false.
    pub fn boolean(&self, short: char) -> Option<bool> {
        self.get(short).map(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Returns the first value of the option, without surrounding blanks.
    pub fn get(&self, short: char) -> Option<&str> {
        self.values.get(&short)?.first().map(|value| value.trim())
    }

    fn check_one_of(&self, options: &[Opt], option: &Opt) -> Result<(), ParseError> {
        if option.need != Need::OneOf {
            return Ok(());
        }
        let other = options
            .iter()
            .find(|o| o.need == Need::OneOf && o.short != option.short && self.has(o.short));
        match other {
            Some(first) => Err(ParseError::Both { first: first.short, second: option.short }),
            None => Ok(()),
        }
    }
}

/// Finds the option that `token` names: by letter or long name, with up to two hyphens.
fn find<'o>(options: &'o [Opt], token: &str) -> Option<&'o Opt> {
    let name = token.strip_prefix("--").or_else(|| token.strip_prefix('-')).unwrap_or(token);
    let mut letters = name.chars();
    let letter = letters.next().filter(|_| letters.as_str().is_empty());
    options.iter().find(|option| {
        letter == Some(option.short) || option.long == name || option.long.trim_end() == name
    })
}

fn is_option(options: &[Opt], token: &str) -> bool {
    token.starts_with('-') && find(options, token).is_some()
}

fn unquoted(text: &str) -> &str {
    let text = text.strip_prefix('"').unwrap_or(text);
    text.strip_suffix('"').unwrap_or(text)
}

/// Separates joined options and values, like `PosixParser.flatten`.
fn flatten(options: &[Opt], words: &[String]) -> Vec<String> {
    let mut tokens = Vec::new();
    for word in words {
        if let Some(long) = word.strip_prefix("--").filter(|long| !long.is_empty()) {
            match long.split_once('=') {
                Some((name, value)) if find(options, name).is_some() => {
                    tokens.extend([format!("--{name}"), value.to_owned()]);
                }
                _ => tokens.push(word.clone()),
            }
        } else if word.starts_with('-') && word.chars().count() > 2 && find(options, word).is_none()
        {
            burst(options, word, &mut tokens);
        } else {
            tokens.push(word.clone());
        }
    }
    tokens
}

/// Separates `-lm` into `-l -m`, and `-tTopic` into `-t Topic`.
fn burst(options: &[Opt], word: &str, tokens: &mut Vec<String>) {
    for (at, letter) in word.char_indices().skip(1) {
        let Some(option) = options.iter().find(|option| option.short == letter) else {
            tokens.push(word.to_owned());
            return;
        };
        tokens.push(format!("-{letter}"));
        let rest = &word[at + letter.len_utf8()..];
        if option.takes_value && !rest.is_empty() {
            tokens.push(rest.to_owned());
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Opt, ParseError, ParsedOptions, flag, value, with_common_options};

    fn options() -> Vec<Opt> {
        with_common_options(&[
            value('b', "brokerAddr", "").one_of(),
            value('c', "clusterName", "").one_of(),
            value('t', "topic", "").required(),
            value('s', "beginTimestamp ", ""),
            flag('l', "list", ""),
            flag('m', "more", ""),
        ])
    }

    fn parse(line: &str) -> Result<ParsedOptions, ParseError> {
        let words: Vec<String> = line.split('|').map(str::to_owned).collect();
        let parsed = ParsedOptions::parse(&options(), &words)?;
        parsed.check_required(&options()).map(|()| parsed)
    }

    #[test]
    fn joined_split_and_long_forms_are_the_same() -> Result<(), ParseError> {
        for line in [
            "-b|host:1|-t|T|-l|-m",
            "-bhost:1|-tT|-lm",
            "--brokerAddr|host:1|--topic=T|-ml",
            "-brokerAddr|host:1|-topic|T|-list|-more",
            "-b|\"host:1\"|-t| T |-lm|-t|ignored|word",
        ] {
            let parsed = parse(line)?;
            assert_eq!((parsed.get('b'), parsed.get('t')), (Some("host:1"), Some("T")), "{line}");
            assert!(parsed.has('l') && parsed.has('m') && !parsed.has('c'), "{line}");
        }
        Ok(())
    }

    #[test]
    fn a_value_may_look_like_an_option_that_there_is_not() -> Result<(), ParseError> {
        let parsed = parse("-b|x|-t|T|-s|-1")?;
        assert_eq!(parsed.get('s'), Some("-1"));
        let parsed = parse("-b|x|-t|T|--beginTimestamp|5")?;
        assert_eq!(parsed.get('s'), Some("5"));
        Ok(())
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (line, words) in [
            ("-b|x", "Missing required option: t"),
            ("-l", "Missing required options: t, [-b | -c]"),
            ("-t|T|-b|x|-z", "Unrecognized option: -z"),
            ("-t|T|-b|x|-lz", "Unrecognized option: -lz"),
            ("-b|x|-t", "Missing argument for option: t"),
            ("-b|x|-t|-l", "Missing argument for option: t"),
            (
                "-t|T|-b|x|-c|y",
                "The option 'c' was specified but an option from this group has already been selected: 'b'",
            ),
        ] {
            let error = parse(line).map(|_| ()).unwrap_err();
            assert_eq!(error.to_string(), words, "{line}");
        }
    }
}
