//! Reads the messages of `rmq produce` on a separate thread. While this thread waits for input, the
//! command can still finish sends in progress and react to Ctrl-C.

use tokio::sync::mpsc;

use super::message_format::Record;
use super::payload::Payload;
use crate::commands::cli::error::CommandResult;
use crate::engine::util::generics::spawn_blocking;

/// Maximum number of messages that are read before they are sent.
const AHEAD: usize = 64;

/// Messages that are read from a [`Payload`].
pub struct Input {
    records: mpsc::Receiver<CommandResult<Record>>,
}

impl Input {
    /// Starts reading `payload`, until its end or the first error.
    pub fn start(mut payload: Payload) -> Self {
        let (sender, records) = mpsc::channel(AHEAD);
        spawn_blocking(move || {
            let mut line = 1;
            for number in 1.. {
                let Some(next) = payload.next_at(number, &mut line).transpose() else { return };
                let is_last = next.is_err();
                if sender.blocking_send(next).is_err() || is_last {
                    return;
                }
            }
        });
        Self { records }
    }

    /// Returns the next message, or `None` at the end. If the future is dropped, no message is
    /// lost.
    pub async fn next(&mut self) -> CommandResult<Option<Record>> {
        self.records.recv().await.transpose()
    }
}
