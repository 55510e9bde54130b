//! Takes single responses out of a connection before they are written, so that a fault can delay, change or
//! drop them. The handlers of the requests do not notice it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::Connection;
use rmq_protocol::frame::Frame;

/// The receivers of the responses that are not written, by the number of the request.
#[derive(Default)]
pub(super) struct Diverted {
    receivers: Mutex<HashMap<i32, oneshot::Sender<Frame>>>,
    /// Whether `receivers` has an entry. Changed under its lock.
    has_any: AtomicBool,
}

impl Diverted {
    #[inline]
    pub(super) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    fn take(&self, frame: &Frame) -> Option<oneshot::Sender<Frame>> {
        if !self.has_any() || !frame.is_response() {
            return None;
        }
        let mut receivers = self.receivers.lock();
        let receiver = receivers.remove(&frame.opaque);
        self.has_any.store(!receivers.is_empty(), Ordering::Relaxed);
        receiver
    }
}

impl Connection {
    /// Passes the response to `request` to the result instead of the peer.
    pub(crate) fn divert_response(&self, request: &Frame) -> oneshot::Receiver<Frame> {
        let (sender, response) = oneshot::channel();
        let mut receivers = self.diverted.receivers.lock();
        receivers.insert(request.opaque, sender);
        self.diverted.has_any.store(true, Ordering::Relaxed);
        response
    }

    /// Sends those of `frames` that are not diverted.
    pub(super) fn write_or_divert(&self, frames: impl IntoIterator<Item = Frame>) {
        for frame in frames {
            if let Some(receiver) = self.diverted.take(&frame) {
                // A response that is to be lost has no receiver any more.
                drop(receiver.send(frame));
                continue;
            }
            let bytes = frame.into_bytes();
            // A frame has at most 16 MiB.
            let len = (bytes.len() as u32).to_be_bytes();
            self.write_undiverted(|out| out.extend_from_slice(&len), vec![bytes]);
        }
    }
}
