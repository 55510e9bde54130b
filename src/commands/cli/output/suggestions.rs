//! Makes the commands in a hint use the cluster for which the hint is printed.
//!
//! A hint is either one command, or a sentence with commands in backticks.

use crate::common_args::GlobalArgs;
use rmq_util::text::escaping::quoted;

/// First words of the suggested commands that connect to one cluster.
const CONNECTING: &str = "acl apply bench broker client cluster consume dlq doctor events export \
    fast-forward fault find group kv limit message namesrv-config offset produce replay stats topic \
    transaction";

/// Adds the options of `global` that choose the cluster to each command in `text`.
pub(crate) fn for_same_cluster(text: &str, global: &GlobalArgs) -> String {
    let mut options = String::new();
    for (name, value) in [("-n", &global.namesrv), ("--context", &global.context)] {
        options.extend(value.iter().map(|value| format!(" {name} {}", quoted(value))));
    }
    let parts = text.split('`').map(|part| {
        if needs_cluster(part) {
            let (command, arguments) = part.split_at(end_of_options(part));
            format!("{command}{options}{arguments}")
        } else {
            part.to_owned()
        }
    });
    Vec::from_iter(parts).join("`")
}

/// The position of the word `--` in a command, or its end.
fn end_of_options(command: &str) -> usize {
    let is_unquoted = |at: &usize| {
        let before = &command[..*at];
        (before.matches('\'').count() - before.matches(r"\'").count()).is_multiple_of(2)
    };
    command.match_indices(" -- ").map(|(at, _)| at).find(is_unquoted).unwrap_or(command.len())
}

fn needs_cluster(command: &str) -> bool {
    match Vec::from_iter(command.split(' ')).as_slice() {
        // These start a server.
        ["rmq", "broker"] => false,
        ["rmq", "broker", option, ..] if option.starts_with('-') => false,
        ["rmq", first, rest @ ..] => {
            let names_one = rest.iter().any(|word| matches!(*word, "-n" | "--context"));
            !names_one && CONNECTING.split(' ').any(|word| word == *first)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{GlobalArgs, for_same_cluster};

    #[test]
    fn only_commands_that_connect_get_the_cluster() {
        let global = GlobalArgs { namesrv: Some("a:1;b:1".into()), ..GlobalArgs::default() };
        for (hint, expected) in [
            ("rmq topic list", "rmq topic list -n 'a:1;b:1'"),
            ("`rmq up`, or `rmq doctor`", "`rmq up`, or `rmq doctor -n 'a:1;b:1'`"),
            ("rmq group delete -- -g", "rmq group delete -n 'a:1;b:1' -- -g"),
            ("rmq find 'a -- b'", "rmq find 'a -- b' -n 'a:1;b:1'"),
            ("rmq transaction list", "rmq transaction list -n 'a:1;b:1'"),
            ("rmq broker --set a=b", "rmq broker --set a=b"),
            ("rmq doctor --context own", "rmq doctor --context own"),
        ] {
            assert_eq!(for_same_cluster(hint, &global), expected);
        }
    }
}
