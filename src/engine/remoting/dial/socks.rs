//! Connects through a SOCKS5 proxy, such as that of `ssh -D`. The proxy resolves host names.

use std::fmt;
use std::io;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_socks::Error;
use tokio_socks::tcp::Socks5Stream;

use super::split_address;
use rmq_util::addresses::connecting::connect;

/// The longest user name or password that SOCKS5 can carry, in bytes.
const MAX_LOGIN_LEN: usize = 255;

/// A SOCKS5 proxy. Both `Display` and `Debug` show only its address.
#[derive(Clone, PartialEq, Eq)]
pub struct SocksProxy {
    /// `host:port`.
    address: String,
    login: Option<Login>,
}

#[derive(Clone, PartialEq, Eq)]
struct Login {
    user: String,
    password: String,
}

/// Why a connection through a proxy has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SocksError {
    #[error("the SOCKS proxy {proxy} is not reachable: {cause}")]
    ProxyDown { proxy: String, cause: String },
    #[error("the SOCKS proxy {proxy} refuses: {cause}")]
    Refused { proxy: String, cause: &'static str },
    #[error("the proxy {proxy} does not speak SOCKS5")]
    NotSocks { proxy: String },
    /// The proxy cannot reach the server, or the handshake has timed out.
    #[error("the SOCKS proxy {proxy} cannot reach it: {cause}")]
    ServerDown { proxy: String, kind: io::ErrorKind, cause: String },
}

impl From<SocksError> for io::Error {
    fn from(error: SocksError) -> Self {
        let kind = match error {
            SocksError::ServerDown { kind, .. } => kind,
            _ => io::ErrorKind::NotConnected,
        };
        Self::new(kind, error)
    }
}

impl fmt::Display for SocksProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl fmt::Debug for SocksProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for SocksProxy {
    /// What is expected. It does not repeat the text, which can contain a password.
    type Err = &'static str;

    /// Parses `[socks5://][USER:PASSWORD@]HOST:PORT`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let schemes = ["socks5://", "socks5h://"];
        let in_url = schemes.iter().find_map(|scheme| text.strip_prefix(scheme));
        let text = in_url.map_or(text, |rest| rest.trim_end_matches('/'));
        let Some((login, address)) = text.rsplit_once('@') else { return Self::new(text) };
        let (user, password) = login.split_once(':').ok_or("expected USER:PASSWORD@HOST:PORT")?;
        if password.starts_with("//") {
            return Err("only SOCKS5 proxies are supported");
        }
        if in_url.is_none() {
            return Self::new(address)?.with_login(user, password);
        }
        let decoded =
            |part| percent_decode_str(part).decode_utf8().or(Err("the login is not UTF-8"));
        Self::new(address)?.with_login(&decoded(user)?, &decoded(password)?)
    }
}

impl SocksProxy {
    /// A proxy at `address` (`host:port`) that needs no password.
    pub fn new(address: &str) -> Result<Self, &'static str> {
        if address.contains("://") {
            return Err("only SOCKS5 proxies are supported");
        }
        match split_address(address) {
            Some((host, 1..)) if !host.is_empty() && !host.contains(char::is_whitespace) => {
                Ok(Self { address: address.to_owned(), login: None })
            }
            _ => Err("expected HOST:PORT, such as localhost:1080"),
        }
    }

    pub fn with_login(self, user: &str, password: &str) -> Result<Self, &'static str> {
        if [user, password].iter().any(|text| text.is_empty() || text.len() > MAX_LOGIN_LEN) {
            return Err("the user and the password must have 1 to 255 bytes");
        }
        let login = Login { user: user.to_owned(), password: password.to_owned() };
        Ok(Self { login: Some(login), ..self })
    }

    /// Opens a connection to `server` (`host:port`).
    pub(super) async fn connect(
        &self,
        server: &str,
        timeout: Duration,
    ) -> Result<TcpStream, SocksError> {
        // Ends before the caller's timeout does, whose error would not name the proxy.
        let deadline = Instant::now() + timeout * 9 / 10;
        let stream = self.connect_to_proxy(deadline).await?;
        match timeout_at(deadline, self.handshake(stream, server)).await {
            Ok(Ok(stream)) => Ok(stream.into_inner()),
            Ok(Err(error)) => Err(self.explain(&error)),
            Err(_) => Err(self.server_down(io::ErrorKind::TimedOut, "timed out")),
        }
    }

    async fn connect_to_proxy(&self, deadline: Instant) -> Result<TcpStream, SocksError> {
        let connecting = connect(&self.address, deadline - Instant::now());
        let result = timeout_at(deadline, connecting).await;
        result.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(|error| {
            SocksError::ProxyDown { proxy: self.address.clone(), cause: error.to_string() }
        })
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        server: &str,
    ) -> Result<Socks5Stream<TcpStream>, Error> {
        let target = split_address(server).ok_or(Error::InvalidTargetAddress("it has no port"))?;
        match &self.login {
            None => Socks5Stream::connect_with_socket(stream, target).await,
            Some(Login { user, password }) => {
                Socks5Stream::connect_with_password_and_socket(stream, target, user, password).await
            }
        }
    }

    fn explain(&self, error: &Error) -> SocksError {
        let refused = |cause| SocksError::Refused { proxy: self.address.clone(), cause };
        match error {
            Error::NoAcceptableAuthMethods | Error::AuthorizationRequired => {
                refused("it needs a user and a password")
            }
            Error::PasswordAuthFailure(_) => refused("the user or the password is wrong"),
            Error::ConnectionNotAllowedByRuleset => refused("its rules forbid this connection"),
            Error::InvalidResponseVersion | Error::InvalidReservedByte => {
                SocksError::NotSocks { proxy: self.address.clone() }
            }
            Error::ConnectionRefused => {
                self.server_down(io::ErrorKind::ConnectionRefused, "connection refused")
            }
            // OpenSSH reports every failure in this way.
            Error::Io(_) => self.server_down(
                io::ErrorKind::HostUnreachable,
                "the server is down or unknown, or the proxy forbids forwarding",
            ),
            other => {
                self.server_down(io::ErrorKind::HostUnreachable, &other.to_string().to_lowercase())
            }
        }
    }

    fn server_down(&self, kind: io::ErrorKind, cause: &str) -> SocksError {
        SocksError::ServerDown { proxy: self.address.clone(), kind, cause: cause.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::SocksProxy;

    #[test]
    fn a_proxy_is_shown_without_its_password() {
        for (text, shown) in [
            ("localhost:1080", Some("localhost:1080")),
            (" socks5h://[::1]:1080 ", Some("[::1]:1080")),
            ("socks5://ann:p@ss:word@gate:1", Some("gate:1")),
            ("http://gate:3128", None),
            ("http://ann:secret@gate:3128", None),
            ("ann@gate:1", None),
            ("ann:@gate:1", None),
            ("gate", None),
            ("gate:0", None),
            (":1080", None),
        ] {
            let proxy = text.parse::<SocksProxy>().ok();
            assert_eq!(proxy.map(|proxy| format!("{proxy:?}")).as_deref(), shown, "{text}");
        }
    }
}
