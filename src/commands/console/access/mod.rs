//! Decides who may use the console, and with which rights.
//!
//! A request needs no login if it comes from this machine, not through a proxy, and the console has no
//! account of its own: the sender could reach the cluster directly with the same rights. All other users sign
//! in with a password of the console, or with an account of the cluster. With an account, the brokers decide
//! what the user may do. Sessions are kept in memory only.

mod attempts;

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::{COOKIE, FORWARDED};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use self::attempts::{Attempts, PAUSE};
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::{CommandError, CommandResult};
use rmq_cli::invocation::Cli;
use rmq_util::tasks::spawn_blocking;
use rmq_util::text::versioned;

/// A login ends after this time without a request.
const SESSION_TIMEOUT: Duration = Duration::from_secs(12 * 3600);
/// Maximum number of sessions.
const MAX_SESSIONS: usize = 1000;
/// Maximum number of sessions with one name. A further login ends the least recently used session.
const MAX_SESSIONS_PER_NAME: usize = 100;
/// Maximum number of logins that the brokers check at the same time.
const MAX_CHECKS: usize = 16;
/// The user names that belong to the two passwords of the console.
pub const ADMIN: &str = "admin";
const VIEWER: &str = "viewer";
/// Error text of a failed login.
const WRONG_LOGIN: &str = "name or password are wrong";
/// Header with the address for which a proxy sends a request, besides the standard one.
const FORWARDED_FOR: &str = "x-forwarded-for";
/// Characters of new passwords, without those that look alike.
const LETTERS: &[u8] = b"abcdefghijkmnpqrstuvwxyz23456789";

/// A user whose requests the console accepts.
#[derive(Clone)]
pub struct User {
    /// Name with which the user has signed in.
    pub name: Option<String>,
    /// Options of the commands that run for the user.
    pub global: GlobalArgs,
    pub may_change: bool,
    /// Whether `name` is an account of the cluster. Other users have the rights of the console itself.
    pub is_account: bool,
    /// For an account: the address of the current request, to which the brokers apply their rules.
    pub browser: Option<IpAddr>,
    /// Time of the last request of the login. The channel is closed when the login ends.
    session: Option<watch::Receiver<Instant>>,
}

impl User {
    /// A user who has not signed in.
    pub fn anonymous(global: GlobalArgs, may_change: bool) -> Self {
        Self { name: None, global, may_change, is_account: false, browser: None, session: None }
    }

    /// Completes when the user signs out or the session expires. Never completes for a user without a session.
    pub fn signed_out(&self) -> impl Future<Output = ()> + use<> {
        let session = self.session.clone();
        async move {
            let Some(mut last_used) = session else { return std::future::pending().await };
            loop {
                let expiry = *last_used.borrow_and_update() + SESSION_TIMEOUT;
                if !matches!(timeout_at(expiry, last_used.changed()).await, Ok(Ok(()))) {
                    return;
                }
            }
        }
    }

    /// Whether the console may still show something to a user who was admitted earlier.
    pub async fn is_admitted(&self) -> bool {
        if self.session.is_some() {
            return true;
        }
        // Commands look for the console's account each time, so it can appear while the console runs.
        let global = self.global.clone();
        spawn_blocking(move || !has_account(&global)).await.unwrap_or(false)
    }

    /// Whether the brokers reject all requests of the user. False if they cannot be reached.
    pub async fn is_refused_by_brokers(&self) -> bool {
        is_accepted(self.global.clone()).await == Ok(false)
    }
}

/// Whether commands with the options `global` sign their requests. True if that cannot be found out.
pub fn has_account(global: &GlobalArgs) -> bool {
    !Cli::new(global.clone()).client_config().is_ok_and(|config| config.credentials.is_none())
}

/// The SHA-256 digests of the console's passwords. The passwords are random and long, so a slow hash
/// function is not needed.
#[derive(Serialize, Deserialize)]
pub struct Passwords {
    admin: String,
    viewer: String,
}

impl Passwords {
    fn load(path: &Path) -> std::io::Result<Option<Self>> {
        versioned::load(path)
    }

    /// Creates passwords if there is no file at `path` or if `renew` is true. Returns the new passwords of
    /// `admin` and `viewer` in plain text, or `None` if the old passwords stay.
    pub fn create(path: &Path, renew: bool) -> CommandResult<Option<[String; 2]>> {
        let failed =
            |action, error| CommandError::io(format!("{action} {}", path.display()), &error);
        if !renew && Self::load(path).map_err(|error| failed("reading", error))?.is_some() {
            return Ok(None);
        }

        let created = [new_password(), new_password()];
        let [admin, viewer] = created.each_ref().map(|password| digest(password));
        versioned::save(path, &Self { admin, viewer }).map_err(|error| failed("writing", error))?;
        Ok(Some(created))
    }

    /// Whether `secret` is the password of `name`.
    fn has(&self, name: &str, secret: &str) -> bool {
        let stored = match name {
            ADMIN => &self.admin,
            VIEWER => &self.viewer,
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
    hex::encode(Sha256::digest(text))
}

struct Session {
    user: User,
    last_used: watch::Sender<Instant>,
}

impl Session {
    fn unused_for(&self) -> Duration {
        self.last_used.borrow().elapsed()
    }
}

/// The access rules and the sessions of one console.
pub struct Access {
    /// The file with the passwords. It is read at each login, and may be missing.
    passwords: PathBuf,
    /// Whether requests from this machine always need a login too.
    is_strict: bool,
    /// The rights and options of `admin` and of cluster accounts. Other users are derived from this value.
    user: User,
    /// Name of the cookie. Browsers send cookies to all ports of a host.
    cookie: String,
    sessions: Mutex<HashMap<String, Session>>,
    attempts: Attempts,
    checks: Semaphore,
}

impl Access {
    /// Rules for the console on `port`, with the passwords in the file `passwords`.
    pub fn new(global: GlobalArgs, port: u16, passwords: PathBuf) -> Self {
        Self {
            passwords,
            is_strict: false,
            user: User::anonymous(global, true),
            cookie: format!("rmq-{port}"),
            sessions: Mutex::default(),
            attempts: Attempts::default(),
            checks: Semaphore::new(MAX_CHECKS),
        }
    }

    /// With `is_strict`, everybody has to sign in. With `is_read_only`, nobody may change anything.
    pub fn restricted(mut self, is_strict: bool, is_read_only: bool) -> Self {
        self.is_strict = is_strict;
        self.user.may_change = !is_read_only;
        self
    }

    /// Returns the user who sent a request with these `headers` from the address `peer`. `None` if a login is
    /// necessary.
    pub async fn user(&self, headers: &HeaderMap, peer: Option<IpAddr>) -> Option<User> {
        if let Some(token) = cookie(headers, &self.cookie)
            && let Some(session) = self.sessions.lock().get(token)
            && session.unused_for() < SESSION_TIMEOUT
        {
            session.last_used.send_replace(Instant::now());
            // If the browser's address is unknown, the brokers get 0.0.0.0 instead of the console's address.
            let browser = if session.user.is_account {
                Some(browser(headers, peer).unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
            } else {
                None
            };
            return Some(User { browser, ..session.user.clone() });
        }

        // A proxy on this machine forwards requests from other machines, so those do not count as local.
        let is_forwarded = headers.contains_key(FORWARDED) || headers.contains_key(FORWARDED_FOR);
        let is_local = peer.is_some_and(|peer| peer.to_canonical().is_loopback()) && !is_forwarded;
        if is_local && !self.is_strict && self.user.is_admitted().await {
            return Some(self.user.clone());
        }
        None
    }

    /// Checks a login from the address `peer`, and returns the cookie for it.
    ///
    /// # Errors
    /// The text for the user if the login is refused.
    pub async fn sign_in(
        &self,
        peer: Option<IpAddr>,
        name: &str,
        secret: &str,
    ) -> Result<String, String> {
        let named = User { name: Some(name.to_owned()), ..self.user.clone() };
        // Passwords are too long to be guessed. A correct password never waits, so nobody can lock out `admin`.
        if self.has_password(name, secret).await {
            return self
                .start_session(User { may_change: named.may_change && name == ADMIN, ..named });
        }

        // Otherwise the name must be an account of the cluster. These attempts are rate-limited.
        let too_many = "too many failed logins with this name; try again in a minute";
        let start = self.attempts.reserve(peer, name).ok_or(too_many)?;
        sleep_until(start).await;

        let access_key = Some(name.to_owned());
        let secret_key = Some(secret.to_owned());
        let global = GlobalArgs { access_key, secret_key, ..self.user.global.clone() };
        let permit = self.checks.acquire().await;
        let checked = verify_account(&global).await;
        drop(permit);
        if let Err(reason) = checked {
            // A failed attempt gets its response only after the pause, which slows down guessing.
            sleep_until(start + PAUSE).await;
            return Err(reason);
        }

        self.attempts.release(peer, name, start);
        self.start_session(User { global, is_account: true, ..named })
    }

    async fn has_password(&self, name: &str, secret: &str) -> bool {
        let path = self.passwords.clone();
        let Ok(loaded) = spawn_blocking(move || Passwords::load(&path)).await else { return false };
        let loaded = loaded.inspect_err(|error| tracing::error!(%error, "reading the passwords"));
        matches!(loaded, Ok(Some(passwords)) if passwords.has(name, secret))
    }

    /// Starts a session for `user`, and returns its cookie.
    fn start_session(&self, user: User) -> Result<String, String> {
        let mut sessions = self.sessions.lock();
        sessions.retain(|_, session| session.unused_for() < SESSION_TIMEOUT);

        let of_user = || sessions.iter().filter(|(_, session)| session.user.name == user.name);
        if of_user().count() >= MAX_SESSIONS_PER_NAME {
            let oldest = of_user().max_by_key(|(_, session)| session.unused_for());
            if let Some(token) = oldest.map(|(token, _)| token.clone()) {
                sessions.remove(&token);
            }
        }
        if sessions.len() >= MAX_SESSIONS {
            return Err("too many people are signed in".to_owned());
        }

        let token = new_password();
        let (last_used, session) = watch::channel(Instant::now());
        let user = User { session: Some(session), ..user };
        sessions.insert(token.clone(), Session { user, last_used });
        Ok(format!("{}={token}; Path=/; HttpOnly; SameSite=Lax", self.cookie))
    }

    /// Ends the login of a request with these `headers`.
    pub fn sign_out(&self, headers: &HeaderMap) {
        if let Some(token) = cookie(headers, &self.cookie) {
            self.sessions.lock().remove(token);
        }
    }
}

/// Returns the address of the browser, if it is known. Only a proxy on this machine is trusted to report it.
fn browser(headers: &HeaderMap, peer: Option<IpAddr>) -> Option<IpAddr> {
    let peer = peer?.to_canonical();
    if !peer.is_loopback() {
        return Some(peer);
    }

    match headers.get_all(FORWARDED_FOR).iter().next_back() {
        // Only the last address comes from the proxy. The browser can forge the others.
        Some(list) => list.to_str().ok()?.rsplit(',').next()?.trim().parse().ok(),
        // The `Forwarded` header is not parsed, so the address is unknown.
        None if headers.contains_key(FORWARDED) => None,
        None => Some(peer),
    }
}

/// The value of the cookie `name`.
pub fn cookie<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|text| text.split(';')).filter_map(|c| c.trim().split_once('='));
    pairs.find(|(found, _)| *found == name).map(|(_, value)| value)
}

/// Whether the brokers accept requests with the options `global`.
async fn is_accepted(global: GlobalArgs) -> Result<bool, String> {
    let cli = Cli::new(global);
    let admin = cli.client_config().map(|config| cli.side_admin(config));
    let admin = admin.map_err(|error| error.to_string())?;
    let accepted = admin.is_account_accepted().await;
    admin.shutdown().await;
    accepted.map_err(|error| error.to_string())
}

/// Checks that the brokers accept the account in `global`, and that they reject it with a wrong secret.
async fn verify_account(global: &GlobalArgs) -> Result<(), String> {
    if is_accepted(GlobalArgs { secret_key: Some(new_password()), ..global.clone() }).await? {
        // The cluster has no access control, or requires no signatures from this machine.
        return Err(WRONG_LOGIN.to_owned());
    }
    if is_accepted(global.clone()).await? { Ok(()) } else { Err(WRONG_LOGIN.to_owned()) }
}

/// The file with the passwords in the directory of the consoles.
pub fn password_file(directory: &Path) -> PathBuf {
    directory.join("passwords.json")
}

#[cfg(test)]
mod tests {
    use super::{
        ADMIN, Access, COOKIE, GlobalArgs, HeaderMap, Instant, Passwords, SESSION_TIMEOUT,
        password_file,
    };

    fn with_cookie(cookie: &str) -> HeaderMap {
        HeaderMap::from_iter([(COOKIE, format!("x=1; {cookie}").parse().unwrap())])
    }

    #[tokio::test(start_paused = true)]
    async fn passwords_are_shown_once_and_open_the_console() {
        let directory = tempfile::tempdir().unwrap();
        let file = password_file(directory.path());
        let [admin, viewer] = Passwords::create(&file, false).unwrap().unwrap();
        let created = Passwords::create(&file, false).unwrap();
        assert!(created.is_none() && !std::fs::read_to_string(&file).unwrap().contains(&admin));

        let access = Access::new(GlobalArgs::without_options(), 1, file);
        let here = Some([127, 0, 0, 1].into());
        let elsewhere = Some([10, 0, 0, 1].into());
        assert!(access.user(&HeaderMap::new(), elsewhere).await.is_none());
        let passed_on = [("x-forwarded-for".parse().unwrap(), "10.0.0.1".parse().unwrap())];
        assert!(access.user(&HeaderMap::from_iter(passed_on), here).await.is_none());
        for (name, password, may_change) in [("admin", &admin, true), ("viewer", &viewer, false)] {
            let headers = with_cookie(&access.sign_in(elsewhere, name, password).await.unwrap());
            let user = access.user(&headers, elsewhere).await.unwrap();
            assert_eq!((user.name.as_deref(), user.may_change), (Some(name), may_change));
            access.sign_out(&headers);
            assert!(access.user(&headers, elsewhere).await.is_none());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_expires_after_its_last_request() {
        let directory = tempfile::tempdir().unwrap();
        let file = password_file(directory.path());
        let [admin, _] = Passwords::create(&file, false).unwrap().unwrap();
        let access = Access::new(GlobalArgs::without_options(), 1, file);
        let headers = with_cookie(&access.sign_in(None, ADMIN, &admin).await.unwrap());
        let signed_out = access.user(&headers, None).await.unwrap().signed_out();
        tokio::time::advance(SESSION_TIMEOUT / 2).await;
        let last_request = Instant::now();
        assert!(access.user(&headers, None).await.is_some());
        signed_out.await;
        assert_eq!(last_request.elapsed().as_secs(), SESSION_TIMEOUT.as_secs());
        assert!(access.user(&headers, None).await.is_none());
    }
}
