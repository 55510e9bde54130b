//! Completes names of topics, consumer groups, brokers, clusters, nodes and contexts in the shell.
//!
//! The shell runs `rmq` for each completion. `rmq` therefore waits at most [`CLUSTER_TIMEOUT`] for the
//! cluster, and caches the names in a file for [`CACHE_LIFETIME`]. If the cluster does not respond in time,
//! there are no completions. The cache can be deleted at any time.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use clap::FromArgMatches;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use clap_complete::env::Shells;

use super::choices;
use crate::local::nodes::Which;
use crate::local::nodes::selection::Effect;
use rmq_admin::Admin;
use rmq_admin::topics::kind::TopicKind;
use rmq_admin::topics::tables::is_user_group;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::contexts::Contexts;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cluster::Clusters;
use rmq_util::platform::{self, UserFolder};
use rmq_util::text_file;

/// Environment variable with which a completion script asks for completions.
pub const VARIABLE: &str = "RMQ_COMPLETE";
/// Maximum time to wait for the cluster.
const CLUSTER_TIMEOUT: Duration = Duration::from_millis(200);
/// Time for which names are cached.
const CACHE_LIFETIME: Duration = Duration::from_secs(5);

/// Kind of name that an argument expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Topic,
    /// A topic of users, not one that brokers create for themselves.
    UserTopic,
    Group,
    Broker,
    Cluster,
    Context,
    /// A cluster of `rmq up`.
    LocalCluster,
    /// A node of a local cluster.
    Node,
}

/// Prints completions if a completion script has asked for them. Returns whether it has. `parser`
/// creates the parser of the command line.
pub fn answer(arguments: &[OsString], parser: fn() -> clap::Command) -> bool {
    let parser = || with_completers("", parser());
    let here = std::env::current_dir().ok();
    let shells = Shells::builtins();
    let shell = std::env::var(VARIABLE).unwrap_or_default();
    if let (Some(shell), [_, dashes, words @ ..]) = (shells.completer(&shell), arguments)
        && dashes == "--"
        && !words.is_empty()
    {
        let mut parser = parser();
        let mut found = Vec::new();
        if words.get(1).is_some_and(|word| word == "help") {
            parser = with_commands_after_help(parser);
        }
        // An invalid request counts as handled, without completions.
        drop(shell.write_complete(&mut parser, words.to_vec(), here.as_deref(), &mut found));
        let found = without_unwanted_flags(&String::from_utf8_lossy(&found), words);
        drop(Cli::new(GlobalArgs::default()).out.bytes(&[found.as_bytes()]));
        return true;
    }

    // Without words, the variable asks for the script.
    let complete = clap_complete::CompleteEnv::with_factory(parser).var(VARIABLE);
    complete.try_complete(arguments.iter().cloned(), here.as_deref()).unwrap_or(true)
}

/// Adds completion to the arguments of `command` and of its subcommands. `path` has the words of `command`.
fn with_completers(path: &str, command: clap::Command) -> clap::Command {
    command.mut_args(|argument| completed(path, argument)).mut_subcommands(|inner| {
        let inner_path = format!("{path} {}", inner.get_name());
        with_completers(inner_path.trim_start(), inner)
    })
}

fn with_commands_after_help(root: clap::Command) -> clap::Command {
    let topics = ["connections", "output"].map(clap::Command::new);
    let commands = Vec::from_iter(root.get_subcommands().cloned().chain(topics));
    root.mut_subcommand("help", |help| help.subcommands(commands))
}

/// Removes the flags from `found`, unless the user has begun to type the current word.
fn without_unwanted_flags(found: &str, words: &[OsString]) -> String {
    let index = std::env::var("_CLAP_COMPLETE_INDEX").ok().and_then(|index| index.parse().ok());
    let current: Option<&OsString> = words.get(index.unwrap_or(words.len() - 1));
    let is_begun = current.is_some_and(|word| !word.is_empty());

    let separator = std::env::var("_CLAP_IFS").unwrap_or_else(|_| "\n".to_owned());
    let candidates =
        found.split(&separator).filter(|candidate| is_begun || !candidate.starts_with('-'));
    Vec::from_iter(candidates).join(&separator)
}

/// Adds completion to `argument` if it expects a name. `path` is the command, for example
/// `topic list`.
pub fn completed(path: &str, argument: clap::Arg) -> clap::Arg {
    if let Some(choices) = choices::of(path, argument.get_id().as_str()) {
        return argument.add(ArgValueCompleter::new(move |typed: &OsStr| {
            let typed = typed.to_string_lossy();
            fitting(choices(&typed), &typed)
        }));
    }
    match kind(path, argument.get_id().as_str()) {
        Some(kind) => argument.add(ArgValueCompleter::new(move |typed: &OsStr| names(kind, typed))),
        None => argument,
    }
}

fn kind(path: &str, id: &str) -> Option<Kind> {
    const LOCAL: &str = "up down ps logs kill start stop restart freeze thaw broker shutdown";
    let is_local = LOCAL.split(' ').any(|local| local == path);
    match id {
        "from" | "to" if path == "mirror" => Some(Kind::Context),
        "context" => Some(Kind::Context),
        "name" if path.starts_with("context ") && path != "context add" => Some(Kind::Context),
        "name" if is_local => Some(Kind::LocalCluster),
        "node" if is_local => Some(Kind::Node),
        _ if is_local => None,
        // A failover group has the name of its brokers.
        "group" if path.starts_with("cluster ") => Some(Kind::Broker),
        "topics" if path == "topic delete" || path == "topic update" => Some(Kind::UserTopic),
        "topic" | "topics" if path != "topic create" => Some(Kind::Topic),
        "named" if path == "doctor route" => Some(Kind::Topic),
        "to" if path == "message resend" => Some(Kind::Topic),
        "group" if path != "group create" && path != "broker producers" => Some(Kind::Group),
        "from" | "to" if path == "offset clone" => Some(Kind::Group),
        "broker" => Some(Kind::Broker),
        "cluster" => Some(Kind::Cluster),
        _ => None,
    }
}

fn names(kind: Kind, typed: &OsStr) -> Vec<CompletionCandidate> {
    let typed = typed.to_string_lossy();
    let names = match kind {
        Kind::Context => Contexts::load().map(|c| c.contexts.into_keys().collect()),
        Kind::LocalCluster => Clusters::from_env().names().map_err(Into::into),
        Kind::Node => nodes(),
        kind => of_cluster(kind),
    };
    let names = names.unwrap_or_default();

    // An empty name separates the names of users from internal names. Internal names are offered only
    // after the user has typed something.
    let parts = names.split(String::is_empty).take(if typed.is_empty() { 1 } else { 2 });
    fitting(parts.flatten().cloned().collect(), &typed)
}

fn fitting(names: Vec<String>, typed: &str) -> Vec<CompletionCandidate> {
    let is_fitting = |name: &String| name.starts_with(typed) && !name.contains(char::is_control);
    names.into_iter().filter(is_fitting).map(CompletionCandidate::new).collect()
}

/// Returns the nodes of the local cluster that the command line selects.
fn nodes() -> CommandResult<Vec<String>> {
    let which = Which::of_options(typed_value("--name"), typed_value("--dir").map(PathBuf::from));
    let local = which.select(&typed_options(), Effect::Harmless)?;
    Ok(local.view.nodes.into_iter().map(|node| node.node).collect())
}

/// Returns the names in the cluster, from the cache or from the name server.
fn of_cluster(kind: Kind) -> CommandResult<Vec<String>> {
    let cli = Cli::new(typed_options());
    let servers = cli.name_servers()?;
    let cache_file = cache_file_of(&format!("{kind:?}-{servers}"));
    if let Some(names) = cache_file.as_ref().and_then(read_cache) {
        return Ok(names);
    }

    let names = cli.look(async |admin| {
        Ok(tokio::time::timeout(CLUSTER_TIMEOUT, fetch_names(&admin, kind))
            .await
            .ok()
            .transpose()?)
    })?;
    // The response did not arrive in time. The next completion tries again.
    let Some(names) = names else { return Ok(Vec::new()) };

    if let Some(path) = cache_file
        && path.parent().is_some_and(|parent| std::fs::create_dir_all(parent).is_ok())
    {
        // Without a cache file, the next completion asks again.
        drop(text_file::replace(&path, &names.join("\n")));
    }
    Ok(names)
}

/// Fetches the names of this `kind`: first the names that users have created, then an empty name as
/// a separator, then the internal names.
async fn fetch_names(
    admin: &Admin,
    kind: Kind,
) -> Result<Vec<String>, rmq_client::error::ClientError> {
    let parted = |all: Vec<String>, is_of_user: &dyn Fn(&str) -> bool| {
        let (of_users, internal): (Vec<_>, _) = all.into_iter().partition(|name| is_of_user(name));
        if kind == Kind::UserTopic { of_users } else { [of_users, internal].join(&String::new()) }
    };
    Ok(match kind {
        Kind::Topic | Kind::UserTopic => {
            let (topics, view) = tokio::try_join!(admin.topic_names(), admin.view())?;
            let brokers = view.present();
            parted(topics.iter().map(ToString::to_string).collect(), &|topic| {
                TopicKind::of(topic, &brokers) == TopicKind::User
            })
        }
        Kind::Group => parted(
            admin.group_names().await?.iter().map(ToString::to_string).collect(),
            &is_user_group,
        ),
        Kind::Broker => {
            let brokers = admin.view().await?.present_by_name();
            brokers.iter().map(|broker| broker.broker_name.to_string()).collect()
        }
        Kind::Cluster => admin.view().await?.clusters().iter().map(ToString::to_string).collect(),
        Kind::Context | Kind::LocalCluster | Kind::Node => Vec::new(),
    })
}

/// Returns the value of `option` on the command line that is being completed. A completion script
/// passes this command line after `--`.
fn typed_value(option: &str) -> Option<String> {
    let words: Vec<String> = std::env::args().skip_while(|word| word != "--").skip(2).collect();
    let value =
        words.iter().enumerate().rev().find_map(|(at, word)| match word.strip_prefix(option)? {
            "" => words.get(at + 1).map(String::as_str),
            joined => joined.strip_prefix('='),
        });
    // zsh and fish pass words with their quotes.
    value.map(|value| value.trim_matches(['\'', '"']).to_owned())
}

/// Parses the global options on the command line that is being completed.
fn typed_options() -> GlobalArgs {
    let mut given = vec!["rmq".to_owned()];
    for name in ["-n", "--namesrv", "--context", "--access-key", "--secret-key"] {
        if let Some(value) = typed_value(name) {
            given.extend([name.to_owned(), value]);
        }
    }

    let parser = <GlobalArgs as clap::Args>::augment_args(clap::Command::new("rmq"));
    let parse = |words: Vec<String>| {
        let matches = parser.clone().try_get_matches_from(words)?;
        GlobalArgs::from_arg_matches(&matches)
    };
    parse(given).unwrap_or_else(|_| GlobalArgs::default())
}

/// Returns the path of the cache file for `key`.
fn cache_file_of(key: &str) -> Option<PathBuf> {
    let cache = platform::user_folder(UserFolder::Cache)?;
    let plain = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    Some(cache.join(key.chars().map(plain).collect::<String>()))
}

/// Reads the cached names, unless they are too old.
fn read_cache(path: &PathBuf) -> Option<Vec<String>> {
    let age = std::fs::metadata(path).ok()?.modified().ok()?.elapsed().ok()?;
    if age > CACHE_LIFETIME {
        return None;
    }
    Some(std::fs::read_to_string(path).ok()?.lines().map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::{Kind, kind};

    #[test]
    fn names_that_do_not_exist_yet_are_not_completed() {
        assert_eq!(kind("topic route", "topic"), Some(Kind::Topic));
        assert_eq!(kind("topic delete", "topics"), Some(Kind::UserTopic));
        assert_eq!(kind("topic create", "topics"), None);
        assert_eq!(kind("topic create", "cluster"), Some(Kind::Cluster));
        assert_eq!(kind("context add", "name"), None);
        assert_eq!(kind("context use", "name"), Some(Kind::Context));
        assert_eq!(kind("up", "name"), Some(Kind::LocalCluster));
    }
}
