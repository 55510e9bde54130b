//! Keeps the accounts of a member of a failover group equal to those that the group has confirmed.
//!
//! The member saves the confirmed account files as a table beside its Raft log, and uses only these. The
//! files in its home directory are a view that operators may edit. A change there is *offered* to the
//! leader, which accepts it:
//! - at once, if it was made while the member ran, and does not look like damage ([`Confirmed::is_doubtful`]).
//! - otherwise, when a majority offers the same files. Meanwhile, the member sets its changed files aside,
//!   and writes the confirmed files.
//!
//! An earlier version that looks like damage is never offered. Several members can have the same old copy,
//! for example in their container image, and would form a majority.

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::account::AclFile;
use super::{Acl, AclError, Rules, edit, read_files_with};
use crate::state::catalog::seal::History;
use crate::state::catalog::table_file::TableFile;
use rmq_protocol::request::signature::Credentials;
use rmq_util::platform;
use rmq_util::text::reading::{MAX_FILE_LEN, read_text};
use rmq_util::text::versioned;
use rmq_util::text_file::set_aside;

/// Time within which a tool such as `mqadmin` sends one request to all members.
const REPEAT_WINDOW: Duration = Duration::from_secs(30);

/// Paths in the home directory, with their texts.
type Files = Vec<(String, String)>;
/// Returns the number of voting members if this member leads.
pub type Leading = Box<dyn Fn() -> Option<usize> + Send + Sync>;

/// Account files of a member that differ from the confirmed ones.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Offer {
    /// Checksum of the confirmed files that these replace.
    base: u32,
    files: Files,
    needs_majority: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct SavedFiles {
    files: Files,
    /// Checksums of earlier confirmed versions.
    earlier: History,
}

/// The part of [`Acl`] that only members have.
pub(super) struct Confirmed {
    home: PathBuf,
    file: TableFile,
    leading: OnceLock<Leading>,
    /// The broker's account in the files found at startup, if this member has never confirmed these files.
    account_at_start: Option<Credentials>,
}

/// The state under the lock [`Acl::editing`].
#[derive(Default)]
pub(super) struct Editing {
    saved: SavedFiles,
    /// Checksum of the files in the home directory at the last check.
    seen: u32,
    offer: Option<Offer>,
    /// On the leader: the checksum of the files that each member offers. `None` is this member.
    votes: BTreeMap<Option<u64>, u32>,
    /// The accounts that were deleted recently, with the time of deletion.
    deleted: BTreeMap<String, Instant>,
}

impl Acl {
    /// Like [`Acl::open`] for a member of a group. A new member begins with the files in `home`.
    pub(crate) fn open_confirmed(home: &Path, mut file: TableFile) -> Result<Self, AclError> {
        // The decoder's error is dropped, because it could quote a secret.
        let saved =
            file.load(|text| versioned::from_text::<SavedFiles>(text).or(Err("it is invalid")));
        let saved = saved.map_err(|source| AclError::Read { path: file.path().into(), source })?;

        let mut editing = Editing::default();
        let mut account_at_start = None;
        let acl = match saved.filter(|saved| !saved.files.is_empty()) {
            Some(saved) => {
                let found = found_in(home)?;
                let base = checksum(&saved.files);
                editing.seen = checksum(&found);

                if editing.seen != base {
                    tracing::warn!(
                        "the account files differ from the confirmed ones, which stay in use"
                    );
                }
                // An earlier version is not offered, and neither are invalid files.
                if editing.seen != base
                    && !saved.earlier.contains(editing.seen)
                    && let Ok(rules) = edited_rules(home, &found, &saved.files)
                {
                    account_at_start = rules.own_account();
                    // The files were changed while this member was not running, so a majority must
                    // offer them.
                    editing.offer = Some(Offer { base, files: found, needs_majority: true });
                }

                editing.saved = saved;
                Self::with_rules(Some(home.into()), rules_of(home, &editing.saved.files)?)
            }
            None => {
                // No files are confirmed yet. `save_if_failed` writes the first table later.
                file.mark_unsaved();
                let acl = Self::open(home)?;
                editing.saved.files = acl.files();
                acl
            }
        };

        let home = home.into();
        let leading = OnceLock::new();
        let confirmed = Some(Confirmed { home, file, leading, account_at_start });
        Ok(Self { confirmed, editing: editing.into(), ..acl })
    }

    pub(crate) fn follow_role(&self, leading: Leading) {
        if let Some(member) = &self.confirmed {
            drop(member.leading.set(leading));
        }
    }

    /// The broker's account according to the files found at startup. A member that has missed a change of this
    /// account can reach its failover group only with the files that an operator has copied to it.
    pub(crate) fn credentials_at_start(&self) -> Option<Credentials> {
        if self.user_auth.is_none()
            && let Some(member) = &self.confirmed
            && let Some(account) = &member.account_at_start
        {
            return Some(account.clone());
        }
        self.own_credentials()
    }

    pub(crate) fn confirmed_file(&self) -> Option<&TableFile> {
        Some(&self.confirmed.as_ref()?.file)
    }

    pub(crate) fn save_if_failed(&self) {
        if let Some(member) = self.confirmed.as_ref().filter(|member| !member.file.is_saved()) {
            member.save(&self.editing.lock().saved);
        }
    }

    /// Whether a request to delete `account` repeats a deletion that the failover group has just applied.
    pub(crate) fn has_just_deleted(&self, account: &str) -> bool {
        self.editing.lock().deleted.get(account).is_some_and(|at| at.elapsed() < REPEAT_WINDOW)
    }

    /// The offer that the leader has not accepted yet. Blocks.
    pub(crate) fn offer(&self) -> Option<Offer> {
        self.editing.lock().offer.clone()
    }

    /// The checksum of the confirmed files. Blocks.
    pub(crate) fn confirmed_version(&self) -> u32 {
        checksum(&self.editing.lock().saved.files)
    }

    /// On the leader: replicates the accounts again if a follower has confirmed another `version`. The follower
    /// cannot tell an old copy of its table from an operator's edit of its files. Blocks.
    pub(crate) fn compare_with_follower(&self, version: u32) {
        if self.confirmed.is_some()
            && version != self.confirmed_version()
            && let Some(listener) = self.changed.get()
        {
            listener();
        }
    }

    /// On the leader: counts the offer of the member `from` as a vote, and applies the offer if it has enough
    /// votes. Blocks.
    pub(crate) fn consider(&self, from: Option<u64>, offer: &Offer) {
        let Some(voters) = self.confirmed.as_ref().and_then(Confirmed::voters) else { return };
        let mut editing = self.editing.lock();

        let offered = checksum(&offer.files);
        if offer.base != checksum(&editing.saved.files) {
            return;
        }

        editing.votes.insert(from, offered);
        let votes = editing.votes.values().filter(|vote| **vote == offered).count();
        if !offer.needs_majority || votes > voters / 2 {
            match self.replace_files(&mut editing, &offer.files) {
                Ok(()) => tracing::info!(from, "account files reloaded"),
                Err(error) => tracing::error!(from, %error, "changed account files are refused"),
            }
        }
    }

    /// Uses `files`, even if the home directory cannot be written.
    pub(super) fn replace_files(
        &self,
        editing: &mut Editing,
        files: &[(String, String)],
    ) -> Result<(), AclError> {
        let Some(home) = &self.home else { return Ok(()) };
        let before = self.files();
        if before != files {
            self.use_rules(editing, rules_of(home, files)?);
            match write_files(home, files, &before) {
                Ok(()) => editing.seen = checksum(files),
                Err(error) => {
                    tracing::warn!(%error, "the account files do not show the new accounts")
                }
            }
        }
        Ok(())
    }

    pub(super) fn use_rules(&self, editing: &mut Editing, rules: Rules) {
        let rules = Arc::new(rules);
        let old = std::mem::replace(&mut *self.rules.write(), rules.clone());
        *self.replaced_at.lock() = Some(Instant::now());
        if let Some(member) = &self.confirmed {
            let deleted = old.accounts.keys().filter(|name| !rules.accounts.contains_key(*name));
            editing.deleted.retain(|_, at| at.elapsed() < REPEAT_WINDOW);
            editing.deleted.extend(deleted.map(|name| (name.clone(), Instant::now())));

            let before = std::mem::replace(&mut editing.saved.files, self.files());
            editing.saved.earlier.add(checksum(&before));
            editing.offer = None;
            editing.votes.clear();
            member.save(&editing.saved);
        }

        if let Some(listener) = self.changed.get() {
            listener();
        }
    }
}

impl Confirmed {
    fn voters(&self) -> Option<usize> {
        self.leading.get()?()
    }

    fn save(&self, saved: &SavedFiles) {
        let text = versioned::to_value(saved).map(|value| value.to_string());
        if text.and_then(|text| self.file.save(text.as_bytes())).is_err() {
            self.file.mark_unsaved();
        }
    }

    /// Compares the home directory with the confirmed files. Offers a change when it is first seen, and
    /// undoes it at the next check, when no editor is in the middle of a write.
    pub(super) fn check(&self, editing: &mut Editing) -> Result<(), AclError> {
        let Editing { saved: SavedFiles { files, earlier }, seen, offer, .. } = editing;
        let found = found_in(&self.home)?;
        let current = checksum(&found);
        let base = checksum(files);

        let is_new = std::mem::replace(seen, current) != current;
        // A further edit supersedes an offer that needs no majority.
        offer.take_if(|offer| is_new && !offer.needs_majority);
        if current == base || offer.as_ref().is_some_and(|offer| !offer.needs_majority) {
            return Ok(());
        }

        // The files have not changed since the last check: restore the confirmed files.
        if !is_new {
            // A read-only folder stays as it is.
            if write_files(&self.home, files, &[]).is_ok() {
                self.file.mark_repaired(&self.home.join("conf"));
                *seen = base;
            }
            return Ok(());
        }

        // A new edit is offered only if it is valid.
        edited_rules(&self.home, &found, files)?;
        let needs_majority = files.iter().any(|(path, old)| {
            text_in(&found, path).is_none_or(|new| {
                new != old && self.is_doubtful(path, old, new, earlier.contains(current))
            })
        });

        // The removal of the newest file also leaves an earlier version.
        if !needs_majority || !earlier.contains(current) || found.len() < files.len() {
            *offer = Some(Offer { base, files: found, needs_majority });
        }
        Ok(())
    }

    /// Whether the change of a file from `old` to `new` looks like damage.
    ///
    /// On a follower, that is every change that a faulty disk can cause: truncation, an earlier version, or
    /// other content of the same size. On the leader, operators must be able to make such changes, so only a
    /// truncation inside a line and a return to a lower version counter count as damage.
    fn is_doubtful(&self, path: &str, old: &str, new: &str, is_earlier: bool) -> bool {
        // The decoded text can have longer characters than the file, and always has a last line end.
        let size = self.home.join(path).metadata().map_or(0, |file| file.len() as usize);
        let is_truncated = old.starts_with(new.trim_end());
        let version = |text: &str| {
            AclFile::parse(path.into(), text.to_owned()).map_or(0, |file| file.version.counter)
        };

        let is_leader = self.voters().is_some();
        if is_leader {
            let ends_inside_line = is_truncated && !old.starts_with(new) && size < new.len();
            ends_inside_line || (is_earlier && version(new) < version(old))
        } else {
            is_truncated || is_earlier || size == old.len() || new.len() == old.len()
        }
    }
}

/// Makes the files in `home` equal to `files`. A file that is removed, or whose text is not in `known`,
/// is kept as `NAME.damaged`.
fn write_files(
    home: &Path,
    files: &[(String, String)],
    known: &[(String, String)],
) -> io::Result<()> {
    let found = found_in(home).map_err(io::Error::other)?;

    for file in found.iter().filter(|file| !files.contains(file)) {
        let (path, _) = file;
        if !known.contains(file) || text_in(files, path).is_none() {
            set_aside(&home.join(path))?;
            tracing::warn!(
                path,
                "the group has not confirmed this account file, so it is \
                renamed to *.damaged. Edit the file of the leader, or use `rmq acl`"
            );
        }
    }

    let mut missing = files.iter().filter(|file| !found.contains(file));
    missing.try_for_each(|(path, text)| edit::write(&home.join(path), text))
}

/// Reads the account files in `home`. A file that is not text, or is on a bad sector, counts as empty.
fn found_in(home: &Path) -> Result<Files, AclError> {
    let relative = |path: &Path| path.strip_prefix(home).unwrap_or(path).display().to_string();
    let files = read_files_with(home, |path| match read_text(path, MAX_FILE_LEN) {
        Err(error)
            if error.kind() == io::ErrorKind::InvalidData || platform::is_device_error(&error) =>
        {
            Ok(String::new())
        }
        text => text,
    });
    Ok(files?.into_iter().map(|(path, text)| (relative(&path), text)).collect())
}

fn text_in<'f>(files: &'f [(String, String)], path: &str) -> Option<&'f str> {
    files.iter().find(|(file_path, _)| file_path == path).map(|(_, text)| text.as_str())
}

fn rules_of(home: &Path, files: &[(String, String)]) -> Result<Rules, AclError> {
    let files = files.iter().map(|(path, text)| {
        let path = Path::new(path);
        let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
        let is_yaml = path.extension().is_some_and(|end| end == "yml" || end == "yaml");
        if is_inside && is_yaml && path.starts_with("conf") {
            Ok((home.join(path), text.clone()))
        } else {
            Err(AclError::File { path: path.into(), problem: "no account file".into() })
        }
    });
    Rules::new(files.collect::<Result<_, _>>()?)
}

/// Parses the rules in `found`. Fails if a file of `before` was emptied, or if no account and no white list
/// remains, because the members could no longer authenticate to each other.
fn edited_rules(home: &Path, found: &Files, before: &Files) -> Result<Rules, AclError> {
    let rules = rules_of(home, found)?;
    let is_emptied =
        |(path, old): &(String, String)| !old.is_empty() && text_in(found, path) == Some("");
    if before.iter().any(is_emptied) || (rules.accounts.is_empty() && rules.white_list.is_empty()) {
        let problem = "an account file is empty or missing".to_owned();
        return Err(AclError::File { path: home.join("conf"), problem });
    }
    Ok(rules)
}

fn checksum(files: &[(String, String)]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    files.iter().for_each(|(path, text)| hasher.update(format!("{path}\0{text}\0").as_bytes()));
    hasher.finalize()
}
