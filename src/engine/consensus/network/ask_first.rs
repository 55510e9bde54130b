//! Sends no heartbeats or entries to a member whose responses do not arrive.
//!
//! A member that hears its leader elects no other one. If the link fails in one direction only, the group
//! would keep a leader that can commit nothing.

use std::io;
use std::time::Duration;

use crate::peers::{Peer, Request, Response};

/// A connection that, after a timeout, asks for the member's progress until the member responds. That
/// request renews no lease.
pub(super) struct AskFirst<P> {
    peer: P,
    has_timed_out: bool,
}

impl<P> AskFirst<P> {
    pub fn new(peer: P) -> Self {
        Self { peer, has_timed_out: false }
    }
}

impl<P: Peer> Peer for AskFirst<P> {
    async fn call(&mut self, request: Request, timeout: Duration) -> io::Result<Response> {
        if self.has_timed_out {
            self.peer.call(Request::Progress, timeout).await?;
        }
        let response = self.peer.call(request, timeout).await;
        self.has_timed_out =
            response.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut);
        response
    }

    async fn disconnect(&mut self) {
        self.peer.disconnect().await;
    }
}
