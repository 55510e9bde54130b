//! Starts an election as soon as the process of the leader has ended.
//!
//! A follower whose connection to the leader closes, and whose next one is refused, stops honouring the
//! lease of that leader and asks for pre-votes. Another member grants a pre-vote only after it has been
//! refused too, so a cut link deposes nobody. A leader that is frozen or busy keeps its connections, and is
//! left to the election timeout. Terms, votes and logs are checked as in any election.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::TransferLeaderRequest;
use openraft::{Raft, ServerState};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, timeout};

use crate::machine::Machine;
use crate::pair::is_witness;
use crate::peers::{Dial, Peer};
use crate::types::timing::Timing;
use crate::types::{Types, Vote};
use rmq_util::addresses::connecting::connect;

/// Windows repeats a refused attempt for 2 s before it reports the refusal.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(if cfg!(windows) { 3000 } else { 500 });
/// The pause after a connection attempt that has failed.
const PAUSE: Duration = Duration::from_millis(500);
/// A connection is renewed after this time, because a firewall can forget a silent one.
const LIFETIME: Duration = Duration::from_secs(8);

pub(crate) struct Watcher<D> {
    pub(crate) raft: Raft<Types, Machine>,
    pub(crate) dial: D,
    /// Whether this member may begin an election.
    pub(crate) may_stand: Arc<AtomicBool>,
    pub(crate) timing: Timing,
}

impl<D: Dial> Watcher<D> {
    /// Watches each leader in turn, until the Raft library stops.
    pub(crate) async fn run(self) {
        let mut metrics = self.raft.server_metrics();
        loop {
            let now = metrics.borrow_watched().clone();
            let watching = async {
                self.watch(&now).await;
                std::future::pending().await
            };
            // The metrics also change with each request of the leader.
            let differs = |next: &RaftServerMetrics<Types>| {
                next.vote != now.vote
                    || next.state != now.state
                    || next.current_leader != now.current_leader
                    || next.membership_config.log_id() != now.membership_config.log_id()
            };
            let changed = tokio::select! {
                biased;
                changed = metrics.wait_until(differs) => changed,
                never = watching => never,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Waits until the leader is dead, and then starts elections. Cancelled when the vote of this
    /// member changes. The result has no meaning: it only allows `?`.
    async fn watch(&self, now: &RaftServerMetrics<Types>) -> Option<()> {
        if now.state != ServerState::Follower {
            return None;
        }
        let leader = now.current_leader?;
        let members = now.membership_config.membership();
        self.dial.dial(leader, &members.get_node(&leader)?.addr).until_dead().await;
        tracing::warn!(leader, "the leader has closed its connection, and refuses a new one");

        end_lease(&self.raft, now.vote).await;

        // The followers take turns, so that they do not split the votes.
        let followers =
            Vec::from_iter(members.voter_ids().filter(|id| *id != leader && !is_witness(*id)));
        let earlier = followers.iter().position(|id| *id == now.id)? as u32;
        let slot = self.timing.heartbeat / 3;
        sleep(slot / 4 + slot * earlier).await;

        // A request can come before the others have noticed. Rounds get rarer, so that a busy member has
        // the time to respond, and end when the election timeout takes over.
        let mut pause = slot * followers.len() as u32;
        while pause < self.timing.response() {
            for _ in 0..2 {
                if self.may_stand.load(Ordering::Relaxed) {
                    // `true` asks for pre-votes first, so a leader that others still reach stays.
                    self.raft.trigger().elect(true).await.ok()?;
                }
                sleep(pause).await;
            }
            pause *= 2;
        }
        Some(())
    }
}

/// Lets this member vote and stand at once, because the leader with this `vote` is gone. The next heartbeat
/// renews the lease if that was a mistake.
pub(crate) async fn end_lease(raft: &Raft<Types, Machine>, vote: Vote) {
    // The library ends a lease only for a change of leader. This one names no successor.
    let ending = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
    let result = raft.handle_transfer_leader(ending).await;
    tracing::debug!(?result, %vote, "the lease of the leader ends");
}

/// [`Peer::until_dead`] for a member at a TCP address. Nothing is sent on the connection.
///
/// Returns when a connection is refused after an earlier one was open. Any other failure proves
/// nothing about the process.
pub async fn until_refused(address: &str) {
    let mut was_open = false;
    let mut was_brief = false;
    let mut lifetime = LIFETIME;
    loop {
        match timeout(CONNECT_TIMEOUT, connect(address, CONNECT_TIMEOUT)).await {
            Ok(Ok(mut stream)) => {
                let opened = Instant::now();
                let is_closed = timeout(lifetime, stream.read_u8()).await.is_ok();
                was_open = true;

                // While a listener closes, Linux can complete a connection and then drop it without a
                // reset. The connection that follows a closed one is therefore renewed soon.
                lifetime = if is_closed { PAUSE / 10 } else { LIFETIME };

                // A process that ends can accept once more. A server that closes every connection cannot
                // be watched.
                let is_brief = opened.elapsed() < PAUSE;
                let follows_brief = std::mem::replace(&mut was_brief, is_brief);
                if is_brief && follows_brief {
                    sleep(PAUSE / 10).await;
                }
            }
            Ok(Err(error)) if was_open && error.kind() == io::ErrorKind::ConnectionRefused => {
                return;
            }
            // The connection can be reset before it counts as open.
            Ok(Err(error)) if was_open && error.kind() == io::ErrorKind::ConnectionReset => {
                sleep(PAUSE / 100).await;
            }
            _ => {
                was_open = false;
                sleep(PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_last_connection_that_stays_silent_does_not_hide_the_end_of_a_process() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let end_process = async move {
            drop(listener.accept().await.unwrap());
            listener.accept().await.unwrap()
        };
        let watch = timeout(LIFETIME / 2, until_refused(&address));
        let (_silent, noticed) = tokio::join!(end_process, watch);
        assert!(noticed.is_ok(), "the watcher has waited for the silent connection");
    }
}
