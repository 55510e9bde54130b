//! Decides who may use the console, and with which rights.
//!
//! On this machine, a console without an account of its own needs no login: whoever reaches it can reach the
//! cluster in the same way. Otherwise people sign in with a password of the console, or with an account of the
//! cluster. In the second case, the brokers decide what the account may do.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::http::header::{COOKIE, FORWARDED};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::commands::cli::common_args::GlobalArgs;
use crate::commands::cli::error::{CommandError, CommandResult};
use crate::commands::cli::invocation::Cli;
use crate::engine::admin::Admin;
use crate::engine::util::text_file;

/// A login ends after this time without a request.
const LONGEST_PAUSE: Duration = Duration::from_secs(12 * 3600);
/// Most logins at the same time.
const MOST_SESSIONS: usize = 1000;
/// Time after which a failed login is answered. Only one login is checked at a time.
const AFTER_FAILURE: Duration = Duration::from_secs(1);
/// Header with the address for which a proxy sends a request, besides the standard one.
const FORWARDED_FOR: &str = "x-forwarded-for";
/// Characters of new passwords, without those that look alike.
const LETTERS: &[u8] = b"abcdefghijkmnpqrstuvwxyz23456789";

/// Somebody whose requests are answered.
#[derive(Clone)]
pub struct User {
    /// Name with which the user has signed in.
    pub name: Option<String>,
    /// Options of the commands that run for the user.
    pub global: GlobalArgs,
    pub may_change: bool,
}

/// The passwords of a console, as they are stored: the SHA-256 of each. They are random and long, so that
/// nothing slower is needed.
#[derive(Serialize, Deserialize)]
pub struct Passwords {
    admin: String,
    viewer: String,
}

impl Passwords {
    /// Loads the passwords from `path`. Creates them if there is no file or if `renew` is true, and then also
    /// returns the text of both: for `admin` and for `viewer`.
    pub fn open(path: &Path, renew: bool) -> CommandResult<(Self, Option<[String; 2]>)> {
        let failed = |what, error| CommandError::io(format!("{what} {}", path.display()), &error);
        let known = text_file::load(path, |text| serde_json::from_str::<Self>(text));
        if let Some(known) = known.map_err(|error| failed("reading", error))?
            && !renew
        {
            return Ok((known, None));
        }
        let created = [new_password(), new_password()];
        let [admin, viewer] = created.each_ref().map(|password| digest(password));
        let passwords = Self { admin, viewer };
        serde_json::to_string(&passwords)
            .map_err(std::io::Error::from)
            .and_then(|text| text_file::replace_private(path, &text))
            .map_err(|error| failed("writing", error))?;
        Ok((passwords, Some(created)))
    }

    /// Whether `secret` is the password of `name`.
    fn has(&self, name: &str, secret: &str) -> bool {
        let stored = match name {
            "admin" => &self.admin,
            "viewer" => &self.viewer,
            _ => return false,
        };
        *stored == digest(secret.trim())
    }
}

/// A random password of 120 bits.
fn new_password() -> String {
    let letter = || char::from(LETTERS[rand::random_range(0..LETTERS.len())]);
    let groups: Vec<String> = (0..4).map(|_| (0..6).map(|_| letter()).collect()).collect();
    groups.join("-")
}

fn digest(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

struct Session {
    user: User,
    last_used: Instant,
}

/// Who must sign in.
pub enum Login {
    /// Nobody: the console is open to all who can reach it.
    Nobody,
    /// Browsers on other machines.
    Others(Passwords),
    /// Everybody.
    Everybody(Passwords),
}

/// The rules of one console, and its logins.
pub struct Access {
    login: Login,
    /// What `admin` and accounts of the cluster may do.
    user: User,
    /// Name of the cookie. Browsers send cookies to all ports of a host.
    cookie: String,
    sessions: Mutex<HashMap<String, Session>>,
    checking: tokio::sync::Mutex<()>,
}

impl Access {
    /// Rules for the console on `port`.
    pub fn new(global: GlobalArgs, port: u16, login: Login, is_read_only: bool) -> Self {
        let user = User { name: None, global, may_change: !is_read_only };
        Self {
            login,
            user,
            cookie: format!("rmq-{port}"),
            sessions: Mutex::default(),
            checking: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the user who sent a request with these `headers` from the address `peer`. `None` if a login is
    /// necessary.
    pub fn user(&self, headers: &HeaderMap, peer: Option<IpAddr>) -> Option<User> {
        let mut sessions = self.sessions.lock();
        let session = cookie(headers, &self.cookie).and_then(|token| sessions.get_mut(token));
        if let Some(session) = session.filter(|s| s.last_used.elapsed() < LONGEST_PAUSE) {
            session.last_used = Instant::now();
            return Some(session.user.clone());
        }
        let is_here = || {
            // A proxy on this machine passes on requests from elsewhere.
            let is_passed_on =
                headers.contains_key(FORWARDED) || headers.contains_key(FORWARDED_FOR);
            peer.is_some_and(|peer| peer.to_canonical().is_loopback()) && !is_passed_on
        };
        let is_open = match self.login {
            Login::Nobody => true,
            Login::Others(_) => is_here(),
            Login::Everybody(_) => false,
        };
        is_open.then(|| self.user.clone())
    }

    /// Checks a login, and returns the cookie for it.
    ///
    /// # Errors
    /// The text for the user if the login is refused.
    pub async fn sign_in(&self, name: &str, secret: &str) -> Result<String, String> {
        let _alone = self.checking.lock().await;
        let named = || User { name: Some(name.to_owned()), ..self.user.clone() };
        let has_password = match &self.login {
            Login::Nobody => false,
            Login::Others(passwords) | Login::Everybody(passwords) => passwords.has(name, secret),
        };
        let user = if has_password {
            let may_change = self.user.may_change && name == "admin";
            User { may_change, ..named() }
        } else {
            let (access_key, secret_key) = (Some(name.to_owned()), Some(secret.to_owned()));
            let global = GlobalArgs { access_key, secret_key, ..self.user.global.clone() };
            if let Err(reason) = proven(&global).await {
                tokio::time::sleep(AFTER_FAILURE).await;
                return Err(reason);
            }
            User { global, ..named() }
        };
        let token = new_password();
        let mut sessions = self.sessions.lock();
        sessions.retain(|_, session| session.last_used.elapsed() < LONGEST_PAUSE);
        if sessions.len() >= MOST_SESSIONS {
            return Err("too many people are signed in".to_owned());
        }
        sessions.insert(token.clone(), Session { user, last_used: Instant::now() });
        Ok(format!("{}={token}; Path=/; HttpOnly; SameSite=Lax", self.cookie))
    }

    /// Ends the login of a request with these `headers`.
    pub fn sign_out(&self, headers: &HeaderMap) {
        if let Some(token) = cookie(headers, &self.cookie) {
            self.sessions.lock().remove(token);
        }
    }
}

/// The value of the cookie `name`.
pub fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|text| text.split(';')).filter_map(|c| c.trim().split_once('='));
    pairs.find(|(found, _)| *found == name).map(|(_, value)| value)
}

/// Checks that the account in `global` exists. A cluster that accepts a wrong secret too proves nothing.
async fn proven(global: &GlobalArgs) -> Result<(), String> {
    let is_accepted = async |secret_key| {
        let cli = Cli::new(GlobalArgs { secret_key, ..global.clone() });
        let admin = Admin::with_config(cli.client_config().map_err(|error| error.to_string())?);
        let accepted = admin.is_account_accepted().await;
        admin.shutdown().await;
        accepted.map_err(|error| error.to_string())
    };
    let wrong = "name or password are wrong";
    if is_accepted(Some(new_password())).await? {
        // The cluster has no access control, or does not ask this machine for signatures.
        return Err(wrong.to_owned());
    }
    if is_accepted(global.secret_key.clone()).await? { Ok(()) } else { Err(wrong.to_owned()) }
}

/// The file with the passwords in the directory of the consoles.
pub fn password_file(directory: &Path) -> PathBuf {
    directory.join("passwords.json")
}

#[cfg(test)]
mod tests {
    use super::{Access, COOKIE, GlobalArgs, HeaderMap, Login, Passwords, password_file};

    #[tokio::test(start_paused = true)]
    async fn passwords_are_told_once_and_open_the_console() {
        let directory = tempfile::tempdir().unwrap();
        let file = password_file(directory.path());
        let (_, created) = Passwords::open(&file, false).unwrap();
        let [admin, viewer] = created.unwrap();
        let (passwords, created) = Passwords::open(&file, false).unwrap();
        assert!(created.is_none() && !std::fs::read_to_string(&file).unwrap().contains(&admin));

        let none = GlobalArgs::without_options();
        let access = Access::new(none, 1, Login::Others(passwords), false);
        let (here, elsewhere) = (Some([127, 0, 0, 1].into()), Some([10, 0, 0, 1].into()));
        assert!(access.user(&HeaderMap::new(), here).is_some());
        assert!(access.user(&HeaderMap::new(), elsewhere).is_none());
        let passed_on = [("x-forwarded-for".parse().unwrap(), "10.0.0.1".parse().unwrap())];
        assert!(access.user(&HeaderMap::from_iter(passed_on), here).is_none());
        for (name, password, may_change) in [("admin", &admin, true), ("viewer", &viewer, false)] {
            let cookie = access.sign_in(name, password).await.unwrap();
            let mut headers = HeaderMap::new();
            headers.insert(COOKIE, format!("x=1; {cookie}").parse().unwrap());
            let user = access.user(&headers, elsewhere).unwrap();
            assert_eq!((user.name.as_deref(), user.may_change), (Some(name), may_change));
            access.sign_out(&headers);
            assert!(access.user(&headers, elsewhere).is_none());
        }
    }
}
