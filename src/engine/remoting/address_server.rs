//! Fetches the list of name servers from an address server. An address server is a web server with
//! a page that contains this list (Apache's `TopAddressing`).
//!
//! Each fetch opens its own connection, has limits for time and size, and follows no redirects.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::dial::Dialer;
use rmq_util::tasks::boxed;

/// Default domain of the address server (`rocketmq.namesrv.domain`).
pub const DEFAULT_DOMAIN: &str = "jmenv.tbsite.net";
/// Default for the last part of the page's path (`rocketmq.namesrv.domain.subgroup`).
pub const DEFAULT_SUBGROUP: &str = "nsaddr";
/// Time between two fetches (`MQClientInstance`, `BrokerController`).
pub const REFRESH: Duration = Duration::from_secs(120);
/// Time limit for a fetch (`TopAddressing.fetchNSAddr`).
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Size limit for the page in bytes.
const MAX_PAGE_LEN: usize = 64 << 10;
/// Default port of an address without a path.
const DOMAIN_PORT: u16 = 8080;
/// Default port of an address with a path.
const HTTP_PORT: u16 = 80;

/// Error returned when the address server gives no usable list.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The connection failed, or the response is not HTTP.
    #[error("cannot read the address server {url}: {source}")]
    Unread {
        /// URL of the page.
        url: String,
        /// The cause.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The page was not complete within the time limit.
    #[error("the address server {url} did not answer within {FETCH_TIMEOUT:?}")]
    Late {
        /// URL of the page.
        url: String,
    },
    /// The status is not 200, or the page contains no text.
    #[error(
        "the address server {url} answered with status {status}, expected 200 and a list of name servers"
    )]
    NoList {
        /// URL of the page.
        url: String,
        /// HTTP status of the response.
        status: StatusCode,
    },
}

/// Address of the page with the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressServer {
    /// `host:port`.
    authority: String,
    /// Starts with `/`.
    path: String,
}

impl fmt::Display for AddressServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}{}", self.authority, self.path)
    }
}

impl AddressServer {
    /// Parses `http://host:port/path`. An address without a path gets Apache's port and path.
    /// Returns `None` for an invalid address.
    pub fn parse(url: &str) -> Option<Self> {
        let rest = url.strip_prefix("http://")?;
        match rest.split_once('/') {
            None | Some((_, "")) => Self::of_domain(rest.trim_end_matches('/'), DEFAULT_SUBGROUP),
            Some((authority, path)) => Self::new(authority, HTTP_PORT, format!("/{path}")),
        }
    }

    /// The page of `domain`, which can include a port, as in `MixAll.getWSAddr`.
    pub fn of_domain(domain: &str, subgroup: &str) -> Option<Self> {
        Self::new(domain, DOMAIN_PORT, format!("/rocketmq/{subgroup}"))
    }

    fn new(authority: &str, port: u16, path: String) -> Option<Self> {
        let is_odd = |text: &str| text.is_empty() || text.contains(|c: char| c <= ' ' || c == '@');
        if is_odd(authority) || is_odd(&path) {
            return None;
        }
        let names_port = authority.rsplit_once(':').is_some_and(|(_, port)| !port.contains(']'));
        let authority =
            if names_port { authority.to_owned() } else { format!("{authority}:{port}") };
        Some(Self { authority, path })
    }

    /// Fetches the list, which is the first line of the page.
    #[doc(hidden)]
    pub async fn fetch(&self, dialer: &Dialer) -> Result<String, FetchError> {
        let url = self.to_string();
        let response = get_with(dialer, &self.authority, &self.path);
        let (status, page) = match timeout(FETCH_TIMEOUT, response).await {
            Ok(Ok(fetched)) => fetched,
            Ok(Err(source)) => return Err(FetchError::Unread { url, source }),
            Err(_) => return Err(FetchError::Late { url }),
        };

        let page = String::from_utf8_lossy(&page);
        let line = page.trim().lines().next().map(str::trim).unwrap_or_default();
        if status != StatusCode::OK || line.is_empty() {
            return Err(FetchError::NoList { url, status });
        }
        Ok(line.to_owned())
    }
}

/// Returns the HTTP status and the page at `path` of the web server `authority`.
pub async fn get(
    authority: &str,
    path: &str,
) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
    get_with(&Dialer::default(), authority, path).await
}

async fn get_with(
    dialer: &Dialer,
    authority: &str,
    path: &str,
) -> Result<(StatusCode, Bytes), Box<dyn Error + Send + Sync>> {
    let stream = dialer.connect(authority, FETCH_TIMEOUT).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // Stops the task of the connection when this function returns.
    let mut tasks = JoinSet::new();
    tasks.spawn(boxed(connection));

    let request = Request::get(path)
        .header(HOST, authority)
        .header(CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;
    let response = sender.send_request(request).await?;
    let status = response.status();
    Ok((status, Limited::new(response.into_body(), MAX_PAGE_LEN).collect().await?.to_bytes()))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::AddressServer;

    #[test]
    fn an_address_is_whole_or_a_domain() {
        let read = |url| AddressServer::parse(url).map(|server| server.to_string());
        for (url, expected) in [
            ("http://ns.example", Some("http://ns.example:8080/rocketmq/nsaddr")),
            ("http://ns.example/", Some("http://ns.example:8080/rocketmq/nsaddr")),
            ("http://ns.example:9000", Some("http://ns.example:9000/rocketmq/nsaddr")),
            ("http://ns.example/list?x=1", Some("http://ns.example:80/list?x=1")),
            ("http://[::1]/list", Some("http://[::1]:80/list")),
            ("http://[::1]:7/list", Some("http://[::1]:7/list")),
            ("https://ns.example/list", None),
            ("http://", None),
            ("http://a b/list", None),
            ("http://a/li\r\nst", None),
            ("ns.example:9876", None),
        ] {
            assert_eq!(read(url).as_deref(), expected, "{url}");
        }
    }

    /// Serves one request with `answer`. Returns the result of the fetch and the request.
    async fn served(answer: &'static str) -> (Result<String, super::FetchError>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let serving = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut asked = vec![0; 1000];
            let len = stream.read(&mut asked).await.expect("a request");
            stream.write_all(answer.as_bytes()).await.expect("answered");
            String::from_utf8_lossy(&asked[..len]).into_owned()
        });
        let server = AddressServer::parse(&format!("http://{address}/rocketmq/nsaddr"));
        let fetched = server.expect("an address").fetch(&super::Dialer::default()).await;
        (fetched, serving.await.expect("served"))
    }

    #[tokio::test]
    async fn the_first_line_of_the_page_counts() {
        let page = "HTTP/1.1 200 OK\r\nServer: x\r\n\r\n 10.0.0.1:9876;10.0.0.2:9876 \r\nmore\n";
        let (fetched, asked) = served(page).await;
        assert_eq!(fetched.expect("a list"), "10.0.0.1:9876;10.0.0.2:9876");
        assert!(asked.starts_with("GET /rocketmq/nsaddr HTTP/1.1\r\nhost: 127.0.0.1:"), "{asked}");
    }

    #[tokio::test]
    async fn a_page_may_come_in_chunks() {
        let page = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
            7\r\n10.0.0.\r\n6\r\n1:9876\r\n0\r\n\r\n";
        assert_eq!(served(page).await.0.expect("a list"), "10.0.0.1:9876");
    }

    #[tokio::test]
    async fn a_page_without_a_list_is_an_error() {
        for (answer, told) in [
            ("HTTP/1.1 404 Not Found\r\n\r\nsorry", "status 404 Not Found"),
            ("HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\n\r\n", "status 302 Found"),
            ("HTTP/1.1 200 OK\r\n\r\n\n", "status 200 OK"),
            ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n10.0", "cannot read"),
            ("hello", "cannot read"),
            ("", "cannot read"),
        ] {
            let error = served(answer).await.0.expect_err("no list").to_string();
            assert!(error.contains("/rocketmq/nsaddr") && error.contains(told), "{error}");
        }
    }

    #[tokio::test]
    async fn an_endless_page_is_rejected() {
        let page: &str =
            Box::leak(format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(100_000)).into());
        let error = served(page).await.0.expect_err("too long").to_string();
        assert!(error.contains("length limit exceeded"), "{error}");
    }
}
