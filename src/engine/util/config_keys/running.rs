//! Holds the configuration of a running server, and changes it while the server runs.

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
pub struct Change<'c, C> {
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
    ) -> Result<Change<'_, C>, SetError> {
        let locked = self.next_start.lock();
        let mut change = Change {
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

impl<C> Change<'_, C> {
    /// The configuration at the next start without this change.
    #[doc(hidden)]
    pub fn earlier_next_start(&self) -> &C {
        &self.locked
    }

    /// Also saves the settings in `given` that only Apache uses.
    #[doc(hidden)]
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
        for (effect, keys) in [
            ("in force", &self.live),
            ("at the next start", &self.at_start),
            ("not used by rmq", &self.unused),
        ] {
            if !keys.is_empty() {
                parts.push(format!("{effect}: {}", keys.join(", ")));
            }
        }
        for (key, meant) in &self.unknown {
            parts.push(match meant {
                Some(meant) => format!("unknown key: {key} (did you mean {meant}?)"),
                None => format!("unknown key: {key}"),
            });
        }
        f.write_str(&parts.join("; "))
    }
}
