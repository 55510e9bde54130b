//! Provides the list of name servers that a broker registers with.
//!
//! The list comes from the configuration key `namesrvAddr` or from an address server. The broker
//! uses an address server if `namesrvAddr` is an `http://` URL, or if it is empty and
//! `fetchNamesrvAddrByAddressServer` is on.

use std::time::Duration;

use crate::config::addresses;
use crate::config::keys::BrokerConfig;
use rmq_remoting::address_server::{AddressServer, DEFAULT_DOMAIN, DEFAULT_SUBGROUP, REFRESH};
use rmq_remoting::dial::Dialer;

/// Pause after a failed request to an address server, as long as it has not returned any list.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

/// Source of the list of name servers.
pub enum NameServerList {
    /// The list in the configuration. `None` after it was returned, or if the address server is
    /// invalid.
    Fixed(Option<Vec<String>>),
    /// The list of an address server, which is fetched periodically.
    Fetched {
        server: AddressServer,
        /// The last list; empty before the first one.
        known: Vec<String>,
        /// Pause before the next request.
        pause: Duration,
        /// The last error that was logged. It is not logged again if it repeats.
        told: Option<String>,
    },
}

impl NameServerList {
    pub(crate) fn of(config: &BrokerConfig) -> Self {
        let domain = config.rmq_address_server_domain.as_deref().unwrap_or(DEFAULT_DOMAIN);
        let subgroup = config.rmq_address_server_sub_group.as_deref().unwrap_or(DEFAULT_SUBGROUP);
        let named = config.namesrv_addr.as_deref().map(str::trim).unwrap_or_default();
        let server = match named {
            url if url.starts_with("http://") => AddressServer::parse(url),
            "" if config.fetch_namesrv_addr_by_address_server => {
                AddressServer::of_domain(domain, subgroup)
            }
            list => return Self::Fixed(Some(addresses(list))),
        };
        match server {
            Some(server) => {
                Self::Fetched { server, known: Vec::new(), pause: Duration::ZERO, told: None }
            }
            None => {
                tracing::error!(named, domain, subgroup, "this is no address server");
                Self::Fixed(None)
            }
        }
    }

    /// Waits for the first list, and in later calls for a list that differs from the last one.
    pub async fn next(&mut self) -> Vec<String> {
        let (server, known, pause, told) = match self {
            Self::Fixed(list) => match list.take() {
                Some(list) => return list,
                None => return std::future::pending().await,
            },
            Self::Fetched { server, known, pause, told } => (server, known, pause, told),
        };

        loop {
            tokio::time::sleep(*pause).await;
            *pause = REFRESH;
            let problem = match server.fetch(&Dialer::default()).await.map(|text| addresses(&text))
            {
                Ok(list) if list.is_empty() || list == *known => continue,
                Ok(list) => {
                    tracing::info!(%server, name_servers = list.join(";"), "name servers");
                    *known = list.clone();
                    *told = None;
                    return list;
                }
                Err(error) => error.to_string(),
            };

            if known.is_empty() {
                *pause = FIRST_PAUSE;
            }
            if told.as_ref() != Some(&problem) {
                tracing::warn!(problem, "the list of name servers stays as it is");
                *told = Some(problem);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::NameServerList;
    use crate::config::keys::BrokerConfig;

    fn list(settings: &[(&str, &str)]) -> NameServerList {
        let mut config = BrokerConfig::default();
        for (key, value) in settings {
            assert_eq!(config.set(key, value), Ok(()), "{key}={value}");
        }
        NameServerList::of(&config)
    }

    #[tokio::test]
    async fn a_configured_list_is_returned_once() {
        let mut list =
            list(&[("namesrvAddr", "a:1;b:2, c:3"), ("fetchNamesrvAddrByAddressServer", "true")]);
        assert_eq!(list.next().await, ["a:1", "b:2", "c:3"]);
        let again = tokio::time::timeout(Duration::from_millis(1), list.next()).await;
        assert!(again.is_err());
    }

    #[tokio::test]
    async fn a_changed_list_of_an_address_server_is_returned() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound");
        let serving = tokio::spawn(async move {
            let mut requests = Vec::new();
            for page in ["a:1;b:2", "", "a:1;b:2", "b:2;c:3"] {
                let (mut stream, _) = listener.accept().await.expect("a client");
                let mut received = vec![0; 1000];
                let len = stream.read(&mut received).await.expect("a request");
                requests.push(String::from_utf8_lossy(&received[..len]).into_owned());
                let response = format!("HTTP/1.0 200 OK\r\n\r\n{page}\n");
                stream.write_all(response.as_bytes()).await.expect("answered");
            }
            requests
        });
        let mut list = list(&[
            ("namesrvAddr", ""),
            ("fetchNamesrvAddrByAddressServer", "true"),
            ("rmqAddressServerDomain", &address.to_string()),
            ("rmqAddressServerSubGroup", "sub"),
        ]);
        assert_eq!(list.next().await, ["a:1", "b:2"]);
        let mut hurry = async || {
            loop {
                if let NameServerList::Fetched { pause, .. } = &mut list {
                    *pause = Duration::ZERO;
                }
                // An empty or unchanged list is not returned. The next request follows after a long
                // pause.
                let received = tokio::time::timeout(Duration::from_millis(200), list.next()).await;
                if let Ok(found) = received {
                    return found;
                }
            }
        };
        assert_eq!(hurry().await, ["b:2", "c:3"]);
        for request in serving.await.expect("served") {
            assert!(request.starts_with("GET /rocketmq/sub HTTP/1.1\r\n"), "{request}");
        }
    }
}
