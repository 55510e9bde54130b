//! Receives Ctrl-C and SIGTERM, for commands that have to finish their work before they end.

use super::error::{CommandError, CommandResult};
use super::invocation::interrupted;
use super::signals::ctrl_c::CtrlC;
use super::signals::watchdog::guard;
use rmq_util::platform::{Signal, SignalListener};

/// Receives the signals that ask the command to end.
pub struct Stopping {
    interrupt: CtrlC,
    terminate: SignalListener,
}

impl Stopping {
    /// Starts to listen. From now on, these signals do not end the process by themselves.
    pub fn listen() -> CommandResult<Self> {
        let failed = |error| CommandError::failed("signals cannot be listened to").because(error);
        guard(Signal::SIGTERM);
        Ok(Self {
            interrupt: CtrlC::listen().map_err(failed)?,
            terminate: SignalListener::new(Signal::SIGTERM).map_err(failed)?,
        })
    }

    /// Runs `work` until it ends or a signal arrives.
    pub async fn or<T>(
        &mut self,
        work: impl Future<Output = CommandResult<T>>,
    ) -> CommandResult<T> {
        tokio::select! {
            biased;
            () = self.asked() => Err(interrupted()),
            outcome = work => outcome,
        }
    }

    /// Waits for a signal. If the future is dropped, no signal is lost.
    pub async fn asked(&mut self) {
        self.next().await;
    }

    /// Like [`Stopping::asked`], and returns which signal has arrived.
    pub async fn next(&mut self) -> Signal {
        tokio::select! {
            () = self.interrupt.pressed() => Signal::SIGINT,
            _ = self.terminate.recv() => Signal::SIGTERM,
        }
    }
}
