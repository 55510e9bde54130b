//! Decides who may use the console, and with which rights.
//!
//! A request needs no login if it comes from this machine, not through a proxy, and neither the console nor
//! the cluster has accounts: the sender could reach the cluster directly with the same rights. All other users
//! sign in with a password of the console, or with an account of the cluster. With an account, the brokers
//! decide what the user may do. Sessions are kept in memory only, and end with their password or account.

mod attempts;
mod passwords;

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::{COOKIE, FORWARDED};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use self::attempts::{Attempts, PAUSE};
use self::passwords::new_password;
use rmq_admin::Admin;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::invocation::Cli;
use rmq_client::error::ClientError;
use rmq_remoting::http::basic_login;
use rmq_util::addresses::strangers::is_private;
use rmq_util::tasks::spawn_blocking;

pub use self::passwords::{ADMIN, Passwords};

/// A login ends after this time without a request.
const SESSION_TIMEOUT: Duration = Duration::from_secs(12 * 3600);
/// Maximum number of sessions.
const MAX_SESSIONS: usize = 1000;
/// Maximum number of sessions with one name. A further login ends the least recently used session.
const MAX_SESSIONS_PER_NAME: usize = 100;
/// Maximum number of logins that the brokers check at the same time.
const MAX_CHECKS: usize = 16;
/// Time for which the decision of the brokers about an account is reused.
const DECISION_LIFETIME: Duration = Duration::from_secs(2);
/// Error text of a failed login.
const WRONG_LOGIN: &str = "name or password are wrong";
/// Error text of a login with a password of the console, which would give no rights.
const NO_OWN_ACCOUNT: &str =
    "the brokers do not accept the console itself; sign in with an account of the cluster";
/// Header with the address for which a proxy sends a request, besides the standard one.
const FORWARDED_FOR: &str = "x-forwarded-for";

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
    /// Whether the user may see what the console has recorded about all topics and groups.
    pub sees_history: bool,
    /// For an account: the address of the current request, to which the brokers apply their rules.
    pub browser: Option<IpAddr>,
    /// Time of the last request of the login. The channel is closed when the login ends.
    session: Option<watch::Receiver<Instant>>,
}

impl User {
    /// A user who has not signed in.
    pub fn anonymous(global: GlobalArgs, may_change: bool) -> Self {
        Self {
            name: None,
            global,
            may_change,
            is_account: false,
            sees_history: true,
            browser: None,
            session: None,
        }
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
}

/// Whether commands with the options `global` sign their requests, or show a certificate. True if that cannot
/// be found out.
pub fn has_account(global: &GlobalArgs) -> bool {
    global.cert.is_some()
        || !Cli::new(global.clone())
            .client_config()
            .is_ok_and(|config| config.credentials.is_none())
}

struct Session {
    user: User,
    /// The password of the console with which the user has signed in; `None` for an account.
    password: Option<String>,
    /// When the brokers have last decided about the account.
    decided: Instant,
    last_used: watch::Sender<Instant>,
}

impl Session {
    fn unused_for(&self) -> Duration {
        self.last_used.borrow().elapsed()
    }
}

/// The access rules and the sessions of one console.
pub struct Access {
    passwords: Passwords,
    /// When the brokers were last asked whether they accept the console itself, and whether they refused it.
    own_refusal: tokio::sync::Mutex<Option<(Instant, bool)>>,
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
    /// Rules for the console on `port`.
    pub fn new(global: GlobalArgs, port: u16, passwords: Passwords) -> Self {
        Self {
            passwords,
            own_refusal: Default::default(),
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
            && let Some(user) = self.check_session(token).await
            && let Some(session) = self.sessions.lock().get(token)
        {
            session.last_used.send_replace(Instant::now());
            // If the browser's address is unknown, the brokers get 0.0.0.0 instead of the console's address.
            let browser = browser(headers, peer).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
            return Some(User { browser: user.is_account.then_some(browser), ..user });
        }

        // A proxy on this machine forwards requests from other machines, so those do not count as local.
        let is_forwarded = headers.contains_key(FORWARDED) || headers.contains_key(FORWARDED_FOR);
        let is_local = peer.is_some_and(|peer| peer.to_canonical().is_loopback()) && !is_forwarded;
        let is_open = is_local && !self.is_strict && self.user.is_admitted().await;
        (is_open && !self.is_console_refused().await).then(|| self.user.clone())
    }

    /// Whether the brokers reject the requests of the console itself. False if they cannot be reached.
    async fn is_console_refused(&self) -> bool {
        let mut known = self.own_refusal.lock().await;
        if let Some((_, is_refused)) = known.filter(|(at, _)| at.elapsed() < DECISION_LIFETIME) {
            return is_refused;
        }
        // Pages about a cluster that hangs must not wait for it twice.
        let asking = timeout(DECISION_LIFETIME / 4, is_accepted(self.user.global.clone()));
        let is_refused = match asking.await {
            Ok(Ok(is_accepted)) => !is_accepted,
            _ => known.is_some_and(|(_, was_refused)| was_refused),
        };
        *known = Some((Instant::now(), is_refused));
        is_refused
    }

    /// Returns the user of the session `token`. Ends the session if it has expired, if its password was
    /// replaced, or if the brokers no longer accept its account.
    async fn check_session(&self, token: &str) -> Option<User> {
        let (mut user, password, is_due) = {
            let mut sessions = self.sessions.lock();
            let session = sessions.get_mut(token).filter(|it| it.unused_for() < SESSION_TIMEOUT)?;
            let is_due = session.decided.elapsed() >= DECISION_LIFETIME;
            if is_due {
                session.decided = Instant::now();
            }
            (session.user.clone(), session.password.clone(), is_due)
        };

        let is_valid = match password {
            Some(password) => self.passwords.accept(user.name.as_deref()?, &password).await,
            // While no broker responds, the account gets nothing from them either.
            None if is_due => match rights_of(user.global.clone()).await {
                Ok(Rights::Refused) => false,
                rights => {
                    user.sees_history = rights == Ok(Rights::All);
                    true
                }
            },
            None => true,
        };

        let mut sessions = self.sessions.lock();
        if !is_valid {
            sessions.remove(token);
        }
        sessions.get_mut(token)?.user.sees_history = user.sees_history;
        Some(user)
    }

    /// Checks all sessions, so that the open pages of those that end get no more updates.
    pub async fn check_sessions(&self) {
        let tokens = Vec::from_iter(self.sessions.lock().keys().cloned());
        for token in tokens {
            self.check_session(&token).await;
        }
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
        let user = self.authenticate(peer, name, secret).await?;
        let password = (!user.is_account).then(|| secret.to_owned());
        self.start_session(user, password)
    }

    /// Checks that the sender of a request for `/metrics` may see all topics and groups. A login is needed
    /// if the console has an account, or if the sender is a stranger.
    pub async fn check_metrics_reader(
        &self,
        headers: &HeaderMap,
        peer: IpAddr,
    ) -> Result<(), String> {
        let is_near = browser(headers, Some(peer)).is_some_and(is_private);
        if is_near && self.user.is_admitted().await {
            return Ok(());
        }
        let missing =
            "send the name viewer and its password, or start the console with --metrics-port";
        let (name, secret) = basic_login(headers).ok_or(missing)?;
        if self.authenticate(Some(peer), &name, &secret).await?.sees_history {
            Ok(())
        } else {
            Err(format!("{name} may not read the statistics of the cluster"))
        }
    }

    /// Returns the user who has this name and secret.
    async fn authenticate(
        &self,
        peer: Option<IpAddr>,
        name: &str,
        secret: &str,
    ) -> Result<User, String> {
        let named = User { name: Some(name.to_owned()), ..self.user.clone() };
        // Passwords are too long to be guessed. A correct password never waits, so nobody can lock out `admin`.
        if self.passwords.accept(name, secret).await {
            if self.is_console_refused().await {
                return Err(NO_OWN_ACCOUNT.to_owned());
            }
            return Ok(User { may_change: named.may_change && name == ADMIN, ..named });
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
        match checked {
            Ok(rights) => {
                self.attempts.release(peer, name, start);
                Ok(User { global, is_account: true, sees_history: rights == Rights::All, ..named })
            }
            Err(reason) => {
                // A failed attempt gets its response only after the pause, which slows down guessing.
                sleep_until(start + PAUSE).await;
                Err(reason)
            }
        }
    }

    /// Starts a session for `user`, and returns its cookie.
    fn start_session(&self, user: User, password: Option<String>) -> Result<String, String> {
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
        sessions
            .insert(token.clone(), Session { user, password, decided: Instant::now(), last_used });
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

/// What the brokers allow an account.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rights {
    Refused,
    /// It cannot read the statistics of all topics and groups.
    Limited,
    All,
}

/// Runs `ask` with a client that has the options `global`.
async fn ask_brokers<T>(
    global: GlobalArgs,
    ask: impl for<'a> FnOnce(&'a Admin) -> BoxFuture<'a, Result<T, ClientError>>,
) -> Result<T, String> {
    let cli = Cli::new(global);
    let admin = cli.client_config().map(|config| cli.side_admin(config));
    let admin = admin.map_err(|error| error.to_string())?;
    let result = ask(&admin).await;
    admin.shutdown().await;
    result.map_err(|error| error.to_string())
}

/// Whether the brokers accept requests with the options `global`.
async fn is_accepted(global: GlobalArgs) -> Result<bool, String> {
    ask_brokers(global, |admin| Box::pin(admin.is_account_accepted())).await
}

async fn rights_of(global: GlobalArgs) -> Result<Rights, String> {
    ask_brokers(global, |admin| {
        Box::pin(async {
            if !admin.is_account_accepted().await? {
                return Ok(Rights::Refused);
            }
            Ok(if admin.may_read_statistics().await? { Rights::All } else { Rights::Limited })
        })
    })
    .await
}

/// Checks that the brokers accept the account in `global`, and that they reject it with a wrong secret.
async fn verify_account(global: &GlobalArgs) -> Result<Rights, String> {
    if is_accepted(GlobalArgs { secret_key: Some(new_password()), ..global.clone() }).await? {
        // The cluster has no access control, or requires no signatures from this machine.
        return Err(WRONG_LOGIN.to_owned());
    }
    match rights_of(global.clone()).await? {
        Rights::Refused => Err(WRONG_LOGIN.to_owned()),
        rights => Ok(rights),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        ADMIN, Access, COOKIE, GlobalArgs, HeaderMap, Instant, Passwords, SESSION_TIMEOUT,
    };

    /// Options with a name server that refuses connections.
    fn without_cluster() -> GlobalArgs {
        GlobalArgs { namesrv: Some("127.0.0.1:1".to_owned()), ..GlobalArgs::without_options() }
    }

    fn with_cookie(cookie: &str) -> HeaderMap {
        HeaderMap::from_iter([(COOKIE, format!("x=1; {cookie}").parse().unwrap())])
    }

    #[tokio::test(start_paused = true)]
    async fn passwords_are_shown_once_and_open_the_console() {
        let directory = tempfile::tempdir().unwrap();
        let file = Passwords::in_directory(directory.path());
        let [admin, viewer] = file.create(false).unwrap().unwrap();
        let created = file.create(false).unwrap();
        let saved = std::fs::read_to_string(directory.path().join("passwords.json")).unwrap();
        assert!(created.is_none() && !saved.contains(&admin));

        let access = Access::new(without_cluster(), 1, file.clone());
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
    async fn new_passwords_end_the_logins_and_their_open_pages() {
        let directory = tempfile::tempdir().unwrap();
        let file = Passwords::in_directory(directory.path());
        let [admin, _] = file.create(false).unwrap().unwrap();
        let access = Access::new(without_cluster(), 1, file.clone());
        let asking = with_cookie(&access.sign_in(None, ADMIN, &admin).await.unwrap());
        let watching = with_cookie(&access.sign_in(None, ADMIN, &admin).await.unwrap());
        let signed_out = access.user(&watching, None).await.unwrap().signed_out();

        file.create(true).unwrap();
        let replaced = Instant::now();
        assert!(access.user(&asking, None).await.is_none());
        access.check_sessions().await;
        signed_out.await;
        assert!(replaced.elapsed() < SESSION_TIMEOUT / 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_login_expires_after_its_last_request() {
        let directory = tempfile::tempdir().unwrap();
        let file = Passwords::in_directory(directory.path());
        let [admin, _] = file.create(false).unwrap().unwrap();
        let access = Access::new(without_cluster(), 1, file.clone());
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
