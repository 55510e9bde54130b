//! Accepts the spellings of commands and options that kcat, rpk, nats and Kafka's scripts use.
//!
//! The tables apply only after the parser has refused a word, so they never change the meaning of a valid command
//! line. A spelling with an exact equivalent is replaced by it. Any other gets a hint.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ErrorKind};

use self::Equivalent::{Hint, Words};

#[derive(Clone, Copy)]
enum Equivalent {
    /// The words of rmq that replace the spelling. For an option, the row applies only to commands
    /// that have the first of these words. A final `@` goes before the value of the option.
    Words(&'static str),
    /// There is no exact equivalent. The user gets this hint.
    Hint(&'static str),
}

/// The other spellings of commands, separated by `, `.
#[rustfmt::skip]
const COMMANDS: &[(&str, Equivalent)] = &[
    ("status, health, cluster status, cluster check", Words("cluster health")),
    ("info, metadata, brokers, cluster info, cluster metadata, cluster describe", Words("cluster list")),
    ("lag", Words("group lag")),
    ("topics, stream", Words("topic")),
    ("groups, consumer, consumer-groups", Words("group")),
    ("messages", Words("message")),
    ("offsets", Words("offset")),
    ("profile, contexts", Words("context")),
    ("pub, publish, send, topic produce, message send", Words("produce")),
    ("sub, subscribe, read, topic consume", Words("consume")),
    ("seek, group seek, group reset, group reset-offsets, offset seek", Words("offset reset")),
    ("group offsets, offset get, offset list", Words("offset show")),
    ("group members", Words("group clients")),
    ("group info, group status", Words("group describe")),
    ("group report", Words("group lag")),
    ("group edit, group alter", Words("group update")),
    ("topic edit, topic alter, topic alter-config", Words("topic update")),
    ("topic info, topic get", Words("topic describe")),
    ("topic offsets, topic state", Words("topic status")),
    ("topic report", Words("topic list --usage")),
    ("topic view, message search, message view", Words("message list")),
    ("topic trim, topic trim-prefix, topic truncate", Words("topic purge")),
    ("dlq purge, dlq clear", Words("dlq discard")),
    ("dlq retry, dlq replay, dlq redrive", Words("dlq resend")),
    ("context select, context switch", Words("context use")),
    ("tail, topic tail", Hint("`rmq consume TOPIC --tail 10` prints the last messages, and --follow waits for more")),
    ("topic add-partitions", Hint("`rmq topic update TOPIC --queues N` sets the number of queues")),
    ("group pause, group resume", Hint("`rmq group update GROUP --consume false` pauses a group, and true resumes it")),
    ("group offset-delete, offset delete", Hint("`rmq group delete GROUP` deletes a group with its offsets")),
    ("offset save, offset export", Hint("`rmq offset show GROUP -o json` prints a file for `rmq offset reset --from-file`")),
    ("offset restore, offset import", Hint("`rmq offset reset GROUP --from-file FILE` restores saved offsets")),
    ("request, req", Hint("`rmq produce TOPIC BODY --request` waits for a reply")),
    ("reply", Hint("`rmq consume TOPIC --group GROUP --reply TEXT` answers requests")),
    ("message delete", Hint("single messages cannot be deleted; `rmq topic purge TOPIC --before PLACE` removes older ones")),
    ("config, cluster config", Hint("`rmq broker config get` shows the settings of brokers, and `rmq context` those of this command")),
];

/// The other spellings of options. The first row that fits the command applies.
#[rustfmt::skip]
const OPTIONS: &[(&str, Equivalent)] = &[
    ("--json, -J", Words("--output json")),
    ("--yaml", Words("--output yaml")),
    ("--format", Words("--output")),
    ("--partitions", Words("--queues")),
    ("--partition, --partitions", Words("--queue")),
    ("--header, --headers, -H", Words("--property")),
    ("--offset", Words("--from")),
    ("--from-beginning, --all", Words("--from first")),
    ("--last", Words("--tail")),
    ("--num, --max-messages, --tail, --last", Words("--count")),
    ("-e, --exit", Words("--exit-at-end")),
    ("--nak", Words("--reject retry")),
    ("--term", Words("--reject dead-letter")),
    ("--filter", Words("--where")),
    ("--max-age", Words("--retention")),
    ("--max-deliver, --max-retries", Words("--retries")),
    ("--to-file", Words("--from-file")),
    ("--to-datetime", Words("--to")),
    ("--to-earliest", Words("--to first")),
    ("--to-latest", Words("--to last")),
    ("--to-offset", Words("--to @")),
    ("--topics", Words("--topic")),
    ("--force, --no-confirm", Hint("--yes answers all questions")),
    ("--execute", Hint("changes need no option; --dry-run only shows them")),
    ("--brokers, --bootstrap-server, --server", Hint("-n ADDRS names the name servers, which know the brokers")),
    ("--socks, --socks5, --socks-proxy", Hint("a context saves the proxy: `rmq context add NAME -n ADDRS --socks HOST:PORT --use`")),
    ("--replicas, --replication-factor", Hint("all topics of a master are on its slaves; `rmq cluster list` shows these")),
    ("--regex", Hint("a name can be a pattern such as 'Order*'")),
    ("--if-not-exists", Hint("creating succeeds if the topic or group exists with the same settings")),
    ("--topic-config, --config", Hint("each setting has an option of its own, such as --retention; see --help")),
    ("--compression, -z", Hint("bodies from 4 KiB on are compressed automatically")),
    ("-K, --key-separator", Hint("a format string names the fields of a line, such as -f '%k:%v'")),
];

/// What to do about a command line that the parser has refused.
pub(crate) enum Remedy {
    /// Parse these arguments instead.
    Arguments(Vec<OsString>),
    /// Fail with this error.
    Hint { headline: String, hint: &'static str },
}

/// Looks up the word that `parser` has refused with `error`.
pub(crate) fn remedy(
    mut parser: Command,
    arguments: &[OsString],
    error: &clap::Error,
) -> Option<Remedy> {
    let refused = |kind| error.get(kind).map(ToString::to_string);
    // clap returns `--help` and `--version` as errors too.
    if !error.use_stderr() {
        return None;
    }

    parser.build();
    let typed = TypedCommand::find(&parser, arguments);
    let command = typed.parser;
    match error.kind() {
        ErrorKind::InvalidSubcommand => for_command(arguments, &typed),
        ErrorKind::UnknownArgument => {
            for_option(arguments, command, &refused(ContextKind::InvalidArg)?)
        }
        // In kcat and rpk, `-o` is the start position. In rmq, it is the output format.
        ErrorKind::InvalidValue if command.get_name() == "consume" => {
            let value = refused(ContextKind::InvalidValue)?;
            let is_position = refused(ContextKind::InvalidArg)?.starts_with("--output")
                && rmq_cli::values::start(&value).is_ok();
            if !is_position {
                return None;
            }
            let headline = format!("`{value}` is no output format");
            Some(Remedy::Hint { headline, hint: "--from sets the start position" })
        }
        _ => None,
    }
}

/// The words of a command line that name a command.
struct TypedCommand<'p> {
    parser: &'p Command,
    /// The positions of the words that the parser knows.
    known: Vec<usize>,
    /// The position of the next word that is neither an option nor its value.
    unknown: Option<usize>,
}

impl<'p> TypedCommand<'p> {
    fn find(parser: &'p Command, arguments: &[OsString]) -> Self {
        let mut typed = Self { parser, known: Vec::new(), unknown: None };
        let mut is_value = false;
        for (position, word) in arguments.iter().enumerate().skip(1) {
            let word = word.to_string_lossy();
            if std::mem::take(&mut is_value) {
                continue;
            }

            if word.starts_with('-') {
                let option = option_of(typed.parser, &word);
                is_value = option.is_some_and(|option| option.get_action().takes_values());
                continue;
            }
            let Some(inner) = typed.parser.find_subcommand(&*word) else {
                typed.unknown = Some(position);
                break;
            };
            typed.parser = inner;
            typed.known.push(position);
        }
        typed
    }
}

/// The option of `command` that is spelled `word`.
fn option_of<'c>(command: &'c Command, word: &str) -> Option<&'c clap::Arg> {
    command.get_arguments().find(|option| {
        option.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
            || option.get_short().is_some_and(|letter| word == format!("-{letter}"))
    })
}

fn equivalents(
    table: &'static [(&str, Equivalent)],
    spelling: &str,
) -> impl Iterator<Item = Equivalent> {
    let rows = table
        .iter()
        .filter(move |(spellings, _)| spellings.split(", ").any(|known| known == spelling));
    rows.map(|(_, equivalent)| *equivalent)
}

fn for_command(arguments: &[OsString], typed: &TypedCommand<'_>) -> Option<Remedy> {
    let position = typed.unknown?;
    let words = typed.known.iter().chain([&position]).map(|at| arguments[*at].to_string_lossy());
    let spelling = Vec::from_iter(words).join(" ");
    let equivalent = equivalents(COMMANDS, &spelling).next()?;
    match equivalent {
        Hint(hint) => {
            Some(Remedy::Hint { headline: format!("rmq has no command `{spelling}`"), hint })
        }
        Words(words) => {
            let mut arguments = arguments.to_vec();
            arguments.splice(position..=position, words.split(' ').map(OsString::from));
            for position in typed.known.iter().rev() {
                arguments.remove(*position);
            }
            Some(Remedy::Arguments(arguments))
        }
    }
}

/// Looks up the unknown `option` in [`OPTIONS`]. Returns `None` if no row fits `command`, or if the
/// option has `=VALUE` and its replacement has a value of its own.
fn for_option(arguments: &[OsString], command: &Command, option: &str) -> Option<Remedy> {
    let has = |word: &str| {
        // A topic that the command takes by position can also be given as `--topic`.
        let is_name = |name: &clap::Arg| word == "--topic" && name.get_id() == "topic";
        option_of(command, word).is_some() || command.get_positionals().any(is_name)
    };
    let fits = |equivalent: &Equivalent| match equivalent {
        Words(words) => words.split(' ').next().is_some_and(has),
        Hint(_) => true,
    };

    let words = match equivalents(OPTIONS, option).find(fits)? {
        Hint(hint) => {
            return Some(Remedy::Hint {
                headline: format!("this command has no option `{option}`"),
                hint,
            });
        }
        Words(words) => words,
    };

    let with_value = format!("{option}=");
    let position = arguments
        .iter()
        .position(|word| word == option || word.to_string_lossy().starts_with(&with_value))?;
    let value = arguments[position].to_str().and_then(|word| word.strip_prefix(&with_value));

    let mut end = position;
    let replacement = match (words.strip_suffix(" @"), value) {
        (Some(ours), Some(value)) => vec![format!("{ours}=@{value}")],
        (Some(ours), None) => {
            end += 1;
            vec![format!("{ours}=@{}", arguments.get(end)?.to_str()?)]
        }
        (None, Some(_)) if words.contains(' ') => return None,
        (None, Some(value)) => vec![format!("{words}={value}")],
        (None, None) => words.split(' ').map(str::to_owned).collect(),
    };

    let mut arguments = arguments.to_vec();
    arguments.splice(position..=end, replacement.into_iter().map(OsString::from));
    Some(Remedy::Arguments(arguments))
}

#[cfg(test)]
mod tests {
    use super::{COMMANDS, Words};
    use crate::{Refusal, parse, table};

    /// The command that `line` means, with the values that it gives to options.
    fn meaning(line: &str) -> Result<String, String> {
        let arguments = Vec::from_iter(format!("rmq {line}").split(' ').map(Into::into));
        let matches = parse(arguments).map_err(|refusal| match refusal {
            Refusal::OfParser(error) => error.to_string(),
            Refusal::WithHint(error) => error.hint.unwrap(),
        })?;
        let (row, inner) = table::COMMANDS.chosen(&matches).unwrap();
        let values = inner.ids().filter_map(|id| {
            Some(format!("{id}={:?}", Vec::from_iter(inner.try_get_raw(id.as_str()).ok()??)))
        });
        let mut values = Vec::from_iter(values);
        values.sort();
        Ok(format!("{} {values:?}", row.path))
    }

    #[test]
    fn the_spelling_of_a_peer_means_the_same_as_ours() {
        for (theirs, ours) in [
            ("status", "cluster health"),
            ("-n lag lag --json", "group lag -n lag -o json"),
            ("group -q seek G --topics T --to start", "offset reset -q G T --to start"),
            ("offset reset G T --to-earliest", "offset reset G T --to first"),
            ("offset reset G T --to-latest", "offset reset G T --to last"),
            ("offset reset G --to-offset 7 T", "offset reset G --to @7 T"),
            ("offset reset G T --to-offset=7", "offset reset G T --to @7"),
            ("dlq purge G --all", "dlq discard G --all"),
            ("topics add T --partitions=3", "topic create T --queues 3"),
            ("stream edit T --max-age 1h", "topic update T --retention 1h"),
            (
                "topic produce T --header a=1 -H b=2 --partition 1",
                "produce T --property a=1 --property b=2 --queue 1",
            ),
            ("sub T --offset=-5 --num 2 -e", "consume T --from -5 --count 2 --exit-at-end"),
            ("message list T --tail 5 --format yaml", "message list T --count 5 -o yaml"),
            ("pub T -- --json", "produce T -- --json"),
        ] {
            assert_eq!(meaning(theirs), Ok(meaning(ours).unwrap()), "{theirs}");
        }
    }

    #[test]
    fn a_spelling_without_an_equivalent_leads_to_ours() {
        for (theirs, hint) in [
            ("topic add-partitions T", "--queues"),
            ("topic create T --replicas 3", "slaves"),
            ("consume T -o beginning", "--from"),
            ("group list --partitions 3", "unexpected argument"),
            ("offset reset G T --to-offset", "unexpected argument"),
        ] {
            let refusal = meaning(theirs).unwrap_err();
            assert!(refusal.contains(hint), "{refusal}");
        }
    }

    #[test]
    fn no_spelling_of_a_peer_is_a_command_of_ours() {
        for (spellings, equivalent) in COMMANDS {
            for spelling in spellings.split(", ") {
                let help = meaning(&format!("{spelling} -h")).unwrap_err();
                match equivalent {
                    Words(words) => {
                        assert_eq!(Err(help), meaning(&format!("{words} -h")), "{spelling}")
                    }
                    super::Hint(hint) => assert_eq!(help, *hint),
                }
            }
        }
    }
}
