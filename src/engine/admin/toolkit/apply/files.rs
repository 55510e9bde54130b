//! Reads and checks cluster files, and the JSON of `rmq export metadata`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde::Deserialize;

use super::{ClusterFile, Group, Topic, VERSION};
use crate::topics::tables::is_user_group;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::policy::OwnerKind;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::name_rules::{check_group, check_topic, is_system_topic};
use rmq_util::text::reading::{MAX_FILE_LEN, Text, read_text};
use rmq_util::yaml::tree::Node;

/// Extensions of the files that are read from a folder.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("reading {} failed: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{}: {problem}", path.display())]
    Invalid { path: PathBuf, problem: String },
}

/// The content of all given files.
#[derive(Default)]
pub struct Wanted {
    pub(super) file: ClusterFile,
    /// Topics and groups from `export metadata`, whose numbers of queues are sums over all brokers.
    pub(super) summed_topics: Vec<String>,
    pub(super) summed_groups: Vec<String>,
    /// Topics that are created if they are missing, and otherwise left as they are.
    pub(super) required_topics: Vec<String>,
    /// Masters that have just joined. They get the required topics with the settings of another master.
    pub new_masters: Vec<String>,
    /// Whether marks, retentions and limits stay unless the files name them. This is for the start
    /// of a server, when nobody can confirm their removal.
    pub keeps_policies: bool,
    /// Subfolders with files that were not given.
    pub unread: Vec<PathBuf>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    topic_config_table: Option<BTreeMap<String, TopicConfig>>,
    subscription_group_table: Option<BTreeMap<String, SubscriptionGroupConfig>>,
}

impl Wanted {
    /// Reads files, the files in folders, and standard input for `-`.
    pub fn read(paths: &[PathBuf]) -> Result<Self, FileError> {
        let mut wanted = Self::default();
        let mut seen = BTreeSet::new();
        let unreadable = |path: &Path, source| FileError::Read { path: path.to_owned(), source };
        for given in paths {
            for path in files_of(given).map_err(|error| unreadable(given, error))? {
                let text = text_of(&path).map_err(|error| unreadable(&path, error))?;
                seen.extend(path.canonicalize());
                wanted.add(&text, &path).map_err(|problem| FileError::Invalid { path, problem })?;
            }
        }

        // Find the subfolders with cluster files that were not read.
        let mut folders: Vec<PathBuf> =
            paths.iter().filter(|path| path.is_dir()).cloned().collect();
        // Links can lead to a file or a folder twice.
        let mut is_new = |path: &PathBuf| path.canonicalize().is_ok_and(|path| seen.insert(path));
        while let Some(folder) = folders.pop() {
            let Ok((subfolders, files)) = entries_of(&folder) else {
                wanted.unread.push(folder);
                continue;
            };
            if files.iter().any(&mut is_new) {
                wanted.unread.push(folder);
            }
            folders.extend(subfolders.into_iter().filter(&mut is_new));
        }
        Ok(wanted)
    }

    /// Adds a topic with the default settings, unless it is in a file or in the cluster.
    pub fn require_topic(&mut self, name: &str) -> Result<(), String> {
        check_topic_name(name)?;
        let topics = self.file.topics.get_or_insert_default();
        if !topics.contains_key(name) {
            topics.insert(name.to_owned(), Topic::default());
            self.required_topics.push(name.to_owned());
        }
        Ok(())
    }

    /// Parses and checks one cluster file or metadata export, and merges it with the earlier files.
    /// The error describes the first problem.
    fn add(&mut self, text: &str, path: &Path) -> Result<(), String> {
        // A failed command before `| rmq apply -f - --check` must not pass the check.
        if text.trim().is_empty() {
            return Err("it is empty".to_owned());
        }

        let root = Node::parse_file(text, path)?;
        if let Some(version) =
            root.get("version").filter(|v| v.text() != Some(&VERSION.to_string()))
        {
            return Err(version.problem(format!("version: this rmq reads only version {VERSION}")));
        }

        let is_metadata = ["topicConfigTable", "subscriptionGroupTable"]
            .iter()
            .any(|key| root.get(key).is_some());
        let mut new: ClusterFile =
            if is_metadata { self.of_metadata(root.to_typed()?) } else { root.to_typed()? };

        let file = &mut self.file;
        merge(&root, "topics", &mut file.topics, new.topics, |name, topic| {
            check_topic_name(name).map_err(|problem| ("", problem))?;
            topic.check()
        })?;
        merge(&root, "groups", &mut file.groups, new.groups, |name, group| {
            check_group(name).map_err(|error| ("", error.to_string()))?;
            if !is_user_group(name) {
                return Err(("", "this group belongs to the system".into()));
            }
            group.check()
        })?;
        merge(&root, "accounts", &mut file.accounts, new.accounts, |_, account| {
            resolve(&mut account.secret, &mut account.secret_env)?;
            account.check()
        })?;
        merge(&root, "users", &mut file.users, new.users, |_, user| {
            resolve(&mut user.secret, &mut user.secret_env)?;
            user.check()
        })?;
        merge(
            &root,
            "accountLimits",
            &mut file.account_limits,
            new.account_limits,
            |_, limits| limits.check(OwnerKind::Account),
        )?;
        merge(&root, "kv", &mut file.kv, new.kv, |_, _| Ok(()))?;
        if let Some(addresses) = &mut new.white_list {
            file.white_list.get_or_insert_default().append(addresses);
        }
        Ok(())
    }

    fn of_metadata(&mut self, metadata: Metadata) -> ClusterFile {
        let mut file = ClusterFile::default();
        if let Some(table) = metadata.topic_config_table {
            let user_topics = table.iter().filter(|(name, _)| !is_system_topic(name));
            let topics = file.topics.insert(BTreeMap::new());
            topics.extend(user_topics.map(|(name, topic)| (name.clone(), Topic::of(topic))));
            self.summed_topics.extend(topics.keys().cloned());
        }
        if let Some(table) = metadata.subscription_group_table {
            let user_groups = table.iter().filter(|(name, _)| is_user_group(name));
            let groups = file.groups.insert(BTreeMap::new());
            groups.extend(user_groups.map(|(name, group)| (name.clone(), Group::of(group))));
            self.summed_groups.extend(groups.keys().cloned());
        }
        file
    }
}

fn files_of(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let (_, files) = entries_of(path)?;
    if files.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "it has no .yaml, .yml or .json file"));
    }
    Ok(files)
}

/// The subfolders and the cluster files in `folder`, without hidden ones.
fn entries_of(folder: &Path) -> io::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let mut paths = Vec::new();
    for entry in folder.read_dir()? {
        let path = entry?.path();
        let is_hidden =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        let extension = path.extension().unwrap_or_default();
        if !is_hidden
            && (path.is_dir()
                || EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)))
        {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths.into_iter().partition(|path| path.is_dir()))
}

fn text_of(path: &Path) -> io::Result<String> {
    if path != Path::new("-") {
        return read_text(path, MAX_FILE_LEN);
    }
    let mut bytes = Vec::new();
    if io::stdin().take(MAX_FILE_LEN + 1).read_to_end(&mut bytes)? as u64 > MAX_FILE_LEN {
        return Err(io::Error::other(format!("it is larger than {} MiB", MAX_FILE_LEN >> 20)));
    }
    Ok(Text::decode(bytes, path)?.as_str().to_owned())
}

fn check_topic_name(name: &str) -> Result<(), String> {
    check_topic(name).map_err(|error| error.to_string())?;
    if is_system_topic(name) { Err("this topic belongs to the system".to_owned()) } else { Ok(()) }
}

/// Replaces the name of an environment variable by its value.
fn resolve(
    secret: &mut Option<String>,
    variable: &mut Option<String>,
) -> Result<(), (&'static str, String)> {
    let Some(name) = variable.take() else { return Ok(()) };
    if secret.is_some() {
        return Err(("secretEnv", "remove either this key or `secret`".to_owned()));
    }
    let value = std::env::var(&name).ok().filter(|value| !value.is_empty());
    *secret = Some(value.ok_or(("secretEnv", format!("the variable `{name}` is not set")))?);
    Ok(())
}

/// Checks the entries of a section, and adds them to those of the earlier files.
fn merge<T>(
    root: &Node,
    section: &str,
    all: &mut Option<BTreeMap<String, T>>,
    new: Option<BTreeMap<String, T>>,
    check: impl Fn(&str, &mut T) -> Result<(), (&'static str, String)>,
) -> Result<(), String> {
    let Some(new) = new else { return Ok(()) };
    let all = all.get_or_insert_default();
    for (name, mut entry) in new {
        let checked = if all.contains_key(&name) {
            Err(("", "an earlier file has this name too".to_owned()))
        } else {
            check(&name, &mut entry)
        };
        checked.map_err(|(key, problem)| placed(root, [section, &name, key], &problem))?;
        all.insert(name, entry);
    }
    Ok(())
}

/// Prefixes `problem` with the innermost key of `path` that the file has, and its line.
fn placed(root: &Node, path: [&str; 3], problem: &str) -> String {
    let mut node = root;
    let mut text = format!("{}: {problem}", path[1]);
    for name in path {
        let Some((key, value)) = node.entries().iter().find(|(key, _)| key.text() == Some(name))
        else {
            break;
        };
        node = value;
        text = key.problem(format!("{name}: {problem}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::Wanted;

    fn error(text: &str) -> String {
        Wanted::default().add(text, "a.yaml".as_ref()).expect_err(text)
    }

    #[test]
    fn mistakes_are_named_with_line_and_key() {
        for (text, expected) in [
            (
                "topics:\n  A:\n    queus: 4",
                "line 3: A: unknown key `queus`; did you mean `queues`?",
            ),
            ("topic:\n  A:", "line 1: unknown key `topic`; did you mean `topics`?"),
            ("topics:\n  A:\n    queues: many", "line 3: queues: expected a whole number"),
            (
                "topics:\n  A:\n    queues: -1",
                "line 3: queues: expected 0 to 32768 queues, found -1",
            ),
            (
                "topics:\n  A: {type: fifi}",
                "line 2: type: unknown value `fifi`; did you mean `fifo`?",
            ),
            ("topics:\n  A:\n  A:", "line 3: A: expected this key only once"),
            ("topics: [A]", "line 1: topics: expected keys and values, such as `name: value`"),
            (
                "groups:\n  TOOLS_CONSUMER:",
                "line 2: TOOLS_CONSUMER: this group belongs to the system",
            ),
            ("version: 2", "line 1: version: this rmq reads only version 1"),
            ("users:\n  u: {secret: [hidden]}", "line 2: secret: expected a text"),
        ] {
            assert_eq!(error(text), expected);
        }
    }

    #[test]
    fn text_that_looks_like_a_number_stays_text() {
        let mut wanted = Wanted::default();
        wanted
            .add("accounts:\n  0042: {secret: 0123e4}\nkv:\n  n: {k: 1.10}", "a.yaml".as_ref())
            .expect("valid");
        assert_eq!(
            wanted.file.accounts.expect("accounts")["0042"].secret.as_deref(),
            Some("0123e4")
        );
        assert_eq!(wanted.file.kv.expect("kv")["n"]["k"], "1.10");
    }
}
