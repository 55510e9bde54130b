//! The two passwords of the consoles of one user of the machine. Only their digests are saved.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::output::show_secret;
use rmq_util::tasks::spawn_blocking;
use rmq_util::text::versioned;

/// The user names that belong to the two passwords.
pub const ADMIN: &str = "admin";
const VIEWER: &str = "viewer";
/// Characters of new passwords, without those that look alike.
const LETTERS: &[u8] = b"abcdefghijkmnpqrstuvwxyz23456789";

/// The SHA-256 digests of the passwords. The passwords are random and long, so a slow hash function is not
/// needed.
#[derive(Serialize, Deserialize)]
struct Digests {
    admin: String,
    viewer: String,
}

/// The file with the passwords. It may be missing, and is read for each check, so a change takes effect at once.
#[derive(Clone)]
pub struct Passwords(PathBuf);

impl Passwords {
    /// The passwords in the directory of the consoles.
    pub fn in_directory(directory: &Path) -> Self {
        Self(directory.join("passwords.json"))
    }

    /// Creates passwords if there are none or if `renew` is true. Returns the new passwords of `admin` and
    /// `viewer` in plain text, or `None` if the old passwords stay.
    pub fn create(&self, renew: bool) -> CommandResult<Option<[String; 2]>> {
        let path = &self.0;
        let failed =
            |action, error| CommandError::io(format!("{action} {}", path.display()), &error);
        let load = || versioned::load::<Digests>(path).map_err(|error| failed("reading", error));
        if !renew && load()?.is_some() {
            return Ok(None);
        }

        let created = [new_password(), new_password()];
        let [admin, viewer] = created.each_ref().map(|password| digest(password));
        versioned::save(path, &Digests { admin, viewer })
            .map_err(|error| failed("writing", error))?;
        Ok(Some(created))
    }

    /// Like [`Passwords::create`], and shows new passwords.
    pub fn create_and_show(&self, renew: bool) -> CommandResult {
        let Some([admin, viewer]) = self.create(renew)? else { return Ok(()) };
        let text = format!(
            "Sign in as admin with {admin}, or as viewer, who cannot change anything, with {viewer}\n\
             These passwords are not shown again; `rmq console --new-passwords` replaces them.\n"
        );
        show_secret(&text)
    }

    /// Whether `secret` is the password of `name`.
    pub async fn accept(&self, name: &str, secret: &str) -> bool {
        let path = self.0.clone();
        let Ok(loaded) = spawn_blocking(move || versioned::load(&path)).await else { return false };
        let loaded = loaded.inspect_err(|error| tracing::error!(%error, "reading the passwords"));
        let Ok(Some(Digests { admin, viewer })) = loaded else { return false };
        let stored = match name {
            ADMIN => admin,
            VIEWER => viewer,
            _ => return false,
        };
        stored == digest(secret.trim())
    }
}

/// A random password of 120 bits.
pub fn new_password() -> String {
    let letter = || char::from(LETTERS[rand::random_range(0..LETTERS.len())]);
    let groups: Vec<String> = (0..4).map(|_| (0..6).map(|_| letter()).collect()).collect();
    groups.join("-")
}

fn digest(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}
