//! Holds the configuration of a running server, and changes it while the server runs.

use std::borrow::Borrow;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::{Mutex, MutexGuard};

use super::apache::Keys;
use super::{Key, SetError, When};
use crate::nearest::nearest;
use crate::properties::{self, Property};
use crate::text_file::Replacement;

/// The configuration in use and the one for the next start. They differ in changed keys that are
/// only read at startup, so that the configuration in use is always the one that is shown.
#[derive(Debug)]
pub struct RunningConfig<C> {
    current: ArcSwap<C>,
    /// The configuration of the last start with all changes since then. Locked during a change.
    next_start: Mutex<C>,
}

/// The configuration at one moment. Keep it while a request is handled. Getting it is as cheap as
/// reading a pointer, because every message does so.
pub type Current<C> = Guard<Arc<C>>;

/// A change that is prepared, but not yet in use. Other changes wait until it is dropped.
pub struct PendingConfig<'c, C> {
    /// The configuration in use after the change.
    pub current: C,
    /// The configuration at the next start.
    pub next_start: C,
    /// The changed keys.
    pub keys: ChangedKeys,
    /// The changed keys with their new values.
    pub entries: Vec<(String, String)>,
    running: &'c ArcSwap<C>,
    locked: MutexGuard<'c, C>,
}

/// The keys of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangedKeys {
    /// Keys whose new values take effect at once.
    pub live: Vec<String>,
    /// Keys whose new values take effect at the next start.
    pub at_start: Vec<String>,
    /// Keys whose new values are stored, but which rmq does not use.
    pub unused: Vec<String>,
    /// Unknown keys, each with the most similar known key, if there is one.
    pub unknown: Vec<(String, Option<&'static str>)>,
}

/// A list of keys in the remark with which a server responds to a change of its configuration.
///
/// A list is written as `LABEL: KEY, KEY`, and lists are separated by `; `. Tools parse the remark
/// to decide which values they can read back, so this text is part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyList {
    /// See [`ChangedKeys::live`].
    Live,
    /// See [`ChangedKeys::at_start`].
    AtStart,
    /// See [`ChangedKeys::unused`].
    Unused,
    /// Keys of a broker's address that only change the address that the broker registers.
    Announced,
}

const LIST_SEPARATOR: &str = "; ";
const KEY_SEPARATOR: &str = ", ";

impl KeyList {
    fn prefix(self) -> &'static str {
        match self {
            Self::Live => "in force: ",
            Self::AtStart => "at the next start: ",
            Self::Unused => "not used by rmq: ",
            Self::Announced => "only announced: ",
        }
    }

    fn format(self, keys: &[impl Borrow<str>]) -> String {
        format!("{}{}", self.prefix(), keys.join(KEY_SEPARATOR))
    }

    /// Returns `remark` with this list of `keys` in front of it.
    pub fn prepend(self, keys: &[impl Borrow<str>], remark: &str) -> String {
        format!("{}{LIST_SEPARATOR}{remark}", self.format(keys))
    }

    /// The keys that `remark` has in this list.
    pub fn keys_in(self, remark: &str) -> impl Iterator<Item = &str> {
        remark
            .split(LIST_SEPARATOR)
            .filter_map(move |list| list.strip_prefix(self.prefix()))
            .flat_map(|keys| keys.split(KEY_SEPARATOR))
    }
}

impl<C: Clone> RunningConfig<C> {
    /// Starts with `config`.
    pub fn new(config: C) -> Self {
        Self { next_start: Mutex::new(config.clone()), current: ArcSwap::from_pointee(config) }
    }

    /// The configuration in use.
    pub fn current(&self) -> Current<C> {
        self.current.load()
    }

    /// Changes the configuration in use, but not the one for the next start.
    pub fn set_now(&self, change: impl FnOnce(&mut C)) {
        let _locked = self.next_start.lock();
        let mut current = C::clone(&self.current());
        change(&mut current);
        self.current.store(Arc::new(current));
    }

    /// Prepares a change of all known keys in `given`. `keys` is the table of the configuration,
    /// and `set` its function that sets a key.
    pub fn change(
        &self,
        given: &[Property],
        keys: &'static [Key],
        set: fn(&mut C, &str, &str) -> Result<(), SetError>,
    ) -> Result<PendingConfig<'_, C>, SetError> {
        let locked = self.next_start.lock();
        let mut change = PendingConfig {
            current: C::clone(&self.current()),
            next_start: locked.clone(),
            keys: ChangedKeys::default(),
            entries: Vec::new(),
            running: &self.current,
            locked,
        };

        for Property { key: name, value, .. } in given {
            let Some(key) = keys.iter().find(|key| key.name == name) else {
                let meant = nearest(name, keys.iter().map(|key| key.name));
                change.keys.unknown.push((name.clone(), meant));
                continue;
            };

            set(&mut change.next_start, name, value)?;
            if key.when != When::Start {
                set(&mut change.current, name, value)?;
            }

            let names = match key.when {
                When::Live => &mut change.keys.live,
                When::Start => &mut change.keys.at_start,
                When::Never => &mut change.keys.unused,
            };
            names.push(name.clone());
            change.entries.push((name.clone(), value.clone()));
        }
        Ok(change)
    }
}

impl<C> PendingConfig<'_, C> {
    /// The configuration at the next start without this change.
    pub fn earlier_next_start(&self) -> &C {
        &self.locked
    }

    /// Also saves the settings in `given` that only Apache uses.
    pub fn accept_unused(&mut self, given: &[Property], apache: &Keys) {
        for (name, _) in self.keys.unknown.extract_if(.., |(name, _)| apache.has(name)) {
            self.entries.extend(
                properties::value(given, &name).map(|value| (name.clone(), value.to_owned())),
            );
            self.keys.unused.push(name);
        }
    }

    /// Writes the new values to the configuration file. Its other lines keep their bytes.
    pub fn save(&self, file: &Path) -> io::Result<()> {
        properties::set_in_file(file, Replacement::begin, &self.entries)
    }

    /// Puts the change into use.
    pub fn apply(mut self) {
        *self.locked = self.next_start;
        self.running.store(Arc::new(self.current));
    }
}

impl fmt::Display for ChangedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (list, keys) in [
            (KeyList::Live, &self.live),
            (KeyList::AtStart, &self.at_start),
            (KeyList::Unused, &self.unused),
        ] {
            if !keys.is_empty() {
                parts.push(list.format(keys));
            }
        }
        for (key, meant) in &self.unknown {
            parts.push(match meant {
                Some(meant) => format!("unknown key: {key} (did you mean {meant}?)"),
                None => format!("unknown key: {key}"),
            });
        }
        f.write_str(&parts.join(LIST_SEPARATOR))
    }
}

#[cfg(test)]
mod tests {
    use super::{ChangedKeys, KeyList};

    fn keys(list: KeyList, remark: &str) -> Vec<&str> {
        list.keys_in(remark).collect()
    }

    #[test]
    fn each_list_of_a_remark_is_parsed_as_it_was_written() {
        let changed = ChangedKeys {
            live: vec!["a".to_owned(), "b".to_owned()],
            at_start: vec!["c".to_owned()],
            unused: vec!["d".to_owned()],
            unknown: vec![("e".to_owned(), Some("a")), ("f".to_owned(), None)],
        };

        let remark = KeyList::Announced.prepend(&["g", "h"], &changed.to_string());

        assert_eq!(
            remark,
            "only announced: g, h; in force: a, b; at the next start: c; not used by rmq: d; \
             unknown key: e (did you mean a?); unknown key: f"
        );
        assert_eq!(keys(KeyList::Live, &remark), changed.live);
        assert_eq!(keys(KeyList::AtStart, &remark), changed.at_start);
        assert_eq!(keys(KeyList::Unused, &remark), changed.unused);
        assert_eq!(keys(KeyList::Announced, &remark), ["g", "h"]);
    }

    #[test]
    fn an_empty_list_is_left_out_and_has_no_keys() {
        let changed = ChangedKeys { at_start: vec!["c".to_owned()], ..ChangedKeys::default() };

        let remark = changed.to_string();

        assert_eq!(remark, "at the next start: c");
        assert!(keys(KeyList::Live, &remark).is_empty());
    }
}
