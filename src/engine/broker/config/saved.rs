//! Keeps the settings that were changed while the broker ran, and its default name, in the store.
//!
//! `config/settings.json` has the last change of each key, with the value that the file or the options had
//! for that key at the time. The change applies at each start until somebody writes another value there.
//! Slaves copy the changes that were made on a master, and for each key the latest change wins.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::start_error::StartError;
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE};
use rmq_util::clock::TimestampMs;
use rmq_util::config_keys::scope::{PERMISSION, is_saved_in_store};
use rmq_util::text_file::{self, Replacement};

const FILE: &str = "config/settings.json";
/// An empty file with which version 0.1 has saved a drain.
const DRAINED: &str = "config/drained";
const NAME: &str = "brokerName";

/// The values that users have written for the keys of a broker.
#[derive(Clone, Debug, Default)]
pub struct Written {
    /// The configuration file, to which the broker also writes changes.
    pub file: Option<PathBuf>,
    /// The values of the file and the options.
    pub values: BTreeMap<String, String>,
    /// The keys for which an option overrides the file.
    pub options: BTreeSet<String>,
}

/// A change that a slave copies from its master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedChange {
    pub value: String,
    pub time: TimestampMs,
}

/// Where a change comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changer {
    /// A request to this broker.
    Operator { is_master: bool },
    /// The master, which has made the change at this time.
    Master(TimestampMs),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SavedChange {
    /// `None` if a written value has replaced the change. The time then keeps a slave from copying it again.
    value: Option<String>,
    /// Later than each earlier change of the key that this broker knows.
    time: TimestampMs,
    /// The written value when the change was made.
    written: Option<String>,
    is_shared: bool,
}

impl SavedChange {
    fn applies_with(&self, written: Option<&String>) -> bool {
        match written {
            Some(_) => written == self.written.as_ref(),
            // A change that was written to the file ends with its line.
            None => self.written != self.value,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Content {
    #[serde(skip_serializing_if = "Option::is_none")]
    broker_name: Option<String>,
    changes: BTreeMap<String, SavedChange>,
}

/// The saved settings of a store, and the written ones that they are compared with.
#[derive(Clone, Debug, Default)]
pub struct SavedSettings {
    pub(super) written: Written,
    content: Content,
    /// Whether the file lacks what this start has changed.
    is_unsaved: bool,
    /// If this broker has started with an empty store: when. Its written values are newer than the earlier
    /// changes of its master.
    new_since: Option<TimestampMs>,
}

/// The file with the saved settings of the store in `root`.
pub fn path_in(root: &Path) -> PathBuf {
    root.join(FILE)
}

impl SavedSettings {
    /// For a broker that has no saved settings.
    pub fn none(written: Written) -> Self {
        Self { written, ..Self::default() }
    }

    /// Reads the settings of the store in `root`, and ends the changes that a `written` value replaces.
    /// `default_name` becomes the name of the broker if it has none.
    pub fn read(root: &Path, written: Written, default_name: &str) -> Result<Self, StartError> {
        let path = path_in(root);
        let parse = |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(io::Error::from);
        let content = match read_if_present(&path).and_then(|bytes| bytes.map(parse).transpose()) {
            Ok(content) => content.unwrap_or_default(),
            Err(source) => return Err(StartError::SavedSettings { path, source }),
        };
        let path = root.join(DRAINED);
        let drained =
            read_if_present(&path).map_err(|source| StartError::Table { path, source })?;

        let mut settings = Self::compared(content, written, default_name);
        if drained.is_some() {
            settings.adopt_drain();
        }
        Ok(settings)
    }

    fn compared(found: Content, written: Written, default_name: &str) -> Self {
        let mut content = found.clone();
        for (key, change) in &mut content.changes {
            if !change.applies_with(written.values.get(key)) {
                change.value = None;
            }
        }
        if !written.values.contains_key(NAME) {
            content.broker_name.get_or_insert_with(|| default_name.to_owned());
        }
        Self { is_unsaved: content != found, content, written, new_since: None }
    }

    fn adopt_drain(&mut self) {
        let written = self.written.values.get(PERMISSION).cloned();
        let permission = written.as_ref().and_then(|text| text.parse().ok()).unwrap_or(PERM_READ);
        let value = Some((permission & !PERM_WRITE).to_string());
        let change = SavedChange { value, time: TimestampMs::now(), written, is_shared: false };
        self.content.changes.insert(PERMISSION.to_owned(), change);
        self.is_unsaved = true;
    }

    /// The settings that apply after the written ones.
    pub fn in_force(&self) -> Vec<(&str, &str)> {
        let written = &self.written.values;
        let mut settings = Vec::new();
        if let Some(name) = &self.content.broker_name
            && !written.contains_key(NAME)
        {
            settings.push((NAME, name.as_str()));
        }
        for (key, change) in &self.content.changes {
            if let Some(value) = &change.value
                && written.get(key) != Some(value)
            {
                settings.push((key, value));
            }
        }
        settings
    }

    /// Saves what the start has changed. Call it when the store in `root` is locked.
    pub(super) fn begin(&mut self, root: &Path, is_new_store: bool) -> io::Result<()> {
        self.new_since = is_new_store.then(TimestampMs::now);
        if self.is_unsaved { self.save(root) } else { Ok(()) }
    }

    /// Whether a change of `key` survives a restart without the store.
    pub(super) fn is_kept_by_file(&self, key: &str) -> bool {
        self.written.file.is_some() && !self.written.options.contains(key)
    }

    /// Records a change that is about to take effect, and that goes to the file too unless it is copied.
    pub(super) fn record(&mut self, key: &str, value: &str, changer: Changer, now: TimestampMs) {
        let (time, is_shared) = match changer {
            Changer::Master(time) => (time, true),
            Changer::Operator { is_master } => {
                if self.is_kept_by_file(key) {
                    self.written.values.insert(key.to_owned(), value.to_owned());
                }
                let earlier = self.content.changes.get(key).map_or(0, |change| change.time.0);
                let time = TimestampMs(now.0.max(earlier.saturating_add(1)));
                (time, is_master && key != PERMISSION)
            }
        };
        if is_saved_in_store(key) {
            let written = self.written.values.get(key).cloned();
            let change = SavedChange { value: Some(value.to_owned()), time, written, is_shared };
            self.content.changes.insert(key.to_owned(), change);
            self.is_unsaved = true;
        }
    }

    /// The changes that slaves copy.
    pub(super) fn shared(&self) -> BTreeMap<String, SharedChange> {
        let shared = self.content.changes.iter().filter(|(_, change)| change.is_shared);
        let with_value = shared.filter_map(|(key, change)| {
            Some((key.clone(), SharedChange { value: change.value.clone()?, time: change.time }))
        });
        with_value.collect()
    }

    /// Whether the `change` of the master replaces the value of this broker. If a newer written value
    /// wins, remembers that for the next start.
    pub(super) fn weigh(&mut self, key: &str, change: &SharedChange) -> bool {
        if key == PERMISSION || !is_saved_in_store(key) {
            return false;
        }
        if let Some(known) = self.content.changes.get_mut(key)
            && known.time >= change.time
        {
            // A command has changed both brokers. After a promotion, new slaves need the value too.
            if !known.is_shared && known.value.as_ref() == Some(&change.value) {
                known.is_shared = true;
                self.is_unsaved = true;
            }
            return false;
        }
        let written = self.written.values.get(key).cloned();
        if written.is_none() || self.new_since.is_none_or(|since| since < change.time) {
            return true;
        }
        let replaced = SavedChange { value: None, time: change.time, written, is_shared: false };
        self.content.changes.insert(key.to_owned(), replaced);
        self.is_unsaved = true;
        false
    }

    /// Writes the file in the store in `root`, unless it is up to date.
    pub(super) fn save(&mut self, root: &Path) -> io::Result<()> {
        if !self.is_unsaved {
            return Ok(());
        }
        let text = serde_json::to_vec_pretty(&self.content)?;
        Replacement::begin(&path_in(root))?.finish_without_backup(&text)?;
        let drained = root.join(DRAINED);
        if drained.try_exists()? {
            fs::remove_file(&drained)?;
            text_file::sync_directory_of(&drained)?;
        }
        self.is_unsaved = false;
        Ok(())
    }
}

fn read_if_present(path: &Path) -> io::Result<Option<Vec<u8>>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::{Changer, Content, SavedSettings, SharedChange, TimestampMs, Written};

    const KEY: &str = "fileReservedTime";
    const ON_MASTER: Changer = Changer::Operator { is_master: true };

    /// The start after `earlier`, with this written value.
    fn start(earlier: &SavedSettings, value: Option<&str>) -> SavedSettings {
        let mut written = Written { values: [].into(), ..earlier.written.clone() };
        written.values.insert("brokerName".to_owned(), "a".to_owned());
        written.values.extend(value.map(|value| (KEY.to_owned(), value.to_owned())));
        SavedSettings::compared(earlier.content.clone(), written, "host")
    }

    fn changed(mut settings: SavedSettings, value: &str) -> SavedSettings {
        settings.record(KEY, value, ON_MASTER, TimestampMs(100));
        settings
    }

    #[test]
    fn a_change_applies_until_another_value_is_written() {
        let saved = changed(start(&SavedSettings::default(), Some("48")), "720");
        assert_eq!(start(&saved, Some("48")).in_force(), [(KEY, "720")]);
        assert_eq!(start(&saved, None).in_force(), [(KEY, "720")]);

        let replaced = start(&saved, Some("24"));
        assert_eq!(replaced.in_force(), []);
        assert_eq!(start(&replaced, Some("48")).in_force(), [], "the change does not return");
        assert!(replaced.shared().is_empty());
    }

    #[test]
    fn a_change_in_the_file_ends_with_its_line_and_outlasts_an_option() {
        let mut with_file = SavedSettings::default();
        with_file.written.file = Some("broker.conf".into());
        let saved = changed(start(&with_file, Some("48")), "720");
        assert_eq!(start(&saved, Some("720")).shared()[KEY].value, "720");
        assert_eq!(start(&saved, None).in_force(), []);

        with_file.written.options.insert(KEY.to_owned());
        let saved = changed(start(&with_file, Some("48")), "720");
        assert_eq!(start(&saved, Some("48")).in_force(), [(KEY, "720")]);
    }

    #[test]
    fn a_store_keeps_its_default_name_and_no_address() {
        let mut first = SavedSettings::compared(Content::default(), Written::default(), "old-host");
        first.record("namesrvAddr", "a:9876", ON_MASTER, TimestampMs(100));
        let second = SavedSettings::compared(first.content, Written::default(), "new-host");
        assert_eq!(second.in_force(), [("brokerName", "old-host")]);
        assert_eq!(start(&second, None).in_force(), []);
    }

    #[test]
    fn a_slave_copies_a_change_once_unless_its_own_value_is_newer() {
        let change = SharedChange { value: "720".to_owned(), time: TimestampMs(100) };
        let mut slave = start(&SavedSettings::default(), Some("48"));
        assert!(slave.weigh(KEY, &change));
        assert!(!slave.weigh("brokerPermission", &change));
        slave.record(KEY, "720", Changer::Master(change.time), TimestampMs(200));
        assert!(!start(&slave, Some("24")).weigh(KEY, &change));

        let mut new_slave = start(&SavedSettings::default(), Some("48"));
        new_slave.new_since = Some(TimestampMs(150));
        assert!(new_slave.weigh("deleteWhen", &change));
        assert!(!new_slave.weigh(KEY, &change));
        assert!(!start(&new_slave, Some("48")).weigh(KEY, &change));
    }
}
