//! Tries the addresses of a host name in overlapping attempts (RFC 8305).

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpStream, lookup_host};

/// The head start of an attempt over the next one, as RFC 8305 recommends.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to the first address of `address` (`host:port`) that accepts.
///
/// The caller enforces `timeout`. Here it only shortens the delays, so that all attempts begin in its
/// first half.
///
/// # Errors
/// The name has no address, or all attempts fail. The error is a refusal if no address has
/// failed in another way, except by being unusable on this machine.
pub async fn connect(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return TcpStream::connect(address).await;
    }
    let addresses = alternate_families(lookup_host(address).await?.collect());
    Box::pin(first_success(addresses, timeout, TcpStream::connect)).await
}

/// Starts an `attempt` for each address in turn, without cancelling earlier ones. Returns the first
/// success, or the most telling error.
async fn first_success<S, F>(
    addresses: Vec<SocketAddr>,
    timeout: Duration,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<S>
where
    F: Future<Output = io::Result<S>>,
{
    let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX).max(1);
    let delay = ATTEMPT_DELAY.min(timeout / 2 / count);
    let mut waiting = VecDeque::from(addresses);
    let mut running = FuturesUnordered::new();
    let mut errors = Vec::new();

    // A failure starts the next attempt at once.
    loop {
        running.extend(waiting.pop_front().map(&attempt));
        let finished = tokio::select! {
            biased;
            finished = running.next() => finished,
            () = tokio::time::sleep(delay), if !waiting.is_empty() => continue,
        };
        match finished {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => errors.push(error),
            None => {
                let no_address =
                    || io::Error::new(io::ErrorKind::NotFound, "the name has no address");
                return Err(errors.into_iter().max_by_key(weight).unwrap_or_else(no_address));
            }
        }
    }
}

/// How much an error says about the server. Callers take a refusal for proof that no server listens.
fn weight(error: &io::Error) -> u8 {
    match error.kind() {
        // The server may listen at this address.
        io::ErrorKind::TimedOut
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::HostUnreachable => 2,
        io::ErrorKind::ConnectionRefused => 1,
        // This machine cannot use the address, as when IPv6 is switched off or has no route.
        _ => 0,
    }
}

/// Alternates between IPv4 and IPv6, so that a broken family delays the other one only once.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let prefers_ipv6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (mut preferred, mut others): (VecDeque<_>, VecDeque<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == prefers_ipv6);
    let mut ordered = Vec::new();
    while !preferred.is_empty() || !others.is_empty() {
        ordered.extend(preferred.pop_front());
        ordered.extend(others.pop_front());
    }
    ordered
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const SILENT: u16 = 1;
    const REFUSING: u16 = 2;
    const ACCEPTING: u16 = 3;
    const SLOW: u16 = 4;
    const UNUSABLE: u16 = 5;

    /// Returns the port that has accepted, and the milliseconds until then.
    async fn race(ports: &[u16], timeout_ms: u64) -> (io::Result<u16>, u128) {
        let addresses = ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port)));
        let attempt = async |address: SocketAddr| match address.port() {
            SILENT => std::future::pending().await,
            REFUSING => Err(io::ErrorKind::ConnectionRefused.into()),
            UNUSABLE => Err(io::ErrorKind::AddrNotAvailable.into()),
            SLOW => {
                tokio::time::sleep(Duration::from_secs(1)).await;
                Ok(SLOW)
            }
            port => Ok(port),
        };
        let began = Instant::now();
        let timeout = Duration::from_millis(timeout_ms);
        let result = first_success(addresses.collect(), timeout, attempt).await;
        (result, began.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_overlap() {
        for (ports, timeout_ms, expected) in [
            (&[SILENT, ACCEPTING][..], 3000, (ACCEPTING, 250)),
            (&[REFUSING, ACCEPTING], 3000, (ACCEPTING, 0)),
            (&[SILENT, SILENT, ACCEPTING], 300, (ACCEPTING, 100)),
            (&[SLOW, REFUSING, SILENT], 3000, (SLOW, 1000)),
        ] {
            let (result, took) = race(ports, timeout_ms).await;
            assert_eq!((result.unwrap(), took), expected, "{ports:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unusable_address_hides_no_refusal() {
        for ports in [[REFUSING, REFUSING], [REFUSING, UNUSABLE], [UNUSABLE, REFUSING]] {
            let (result, _) = race(&ports, 3000).await;
            assert_eq!(result.unwrap_err().kind(), io::ErrorKind::ConnectionRefused, "{ports:?}");
        }
    }

    #[test]
    fn families_alternate() {
        let parse = |list: &str| Vec::from_iter(list.split(' ').map(|at| at.parse().unwrap()));
        let ordered = alternate_families(parse("[::1]:1 [::2]:1 [::3]:1 10.0.0.1:1"));
        assert_eq!(ordered, parse("[::1]:1 10.0.0.1:1 [::2]:1 [::3]:1"));
    }
}
