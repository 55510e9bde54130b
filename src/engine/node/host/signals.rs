//! Signals that stop a node.

use rmq_util::platform::{Signal, SignalListener};

/// Catches SIGTERM and SIGINT from its creation on.
#[derive(Debug)]
pub struct StopSignals {
    terminate: SignalListener,
    interrupt: SignalListener,
}

impl StopSignals {
    /// Starts to catch the signals.
    pub fn new() -> std::io::Result<Self> {
        Ok(Self {
            terminate: SignalListener::new(Signal::SIGTERM)?,
            interrupt: SignalListener::new(Signal::SIGINT)?,
        })
    }

    /// Waits for the next signal and returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
