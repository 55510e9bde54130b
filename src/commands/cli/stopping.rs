//! Receives Ctrl-C and SIGTERM, for commands that have to finish their work before they end.

use std::cell::Cell;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::error::{CommandError, CommandResult};
use super::invocation::interrupted;

/// Time in which a command must notice a signal.
const GRACE: Duration = Duration::from_secs(2);

/// The signals that a thread guards, and the runtime of the command.
static GUARDED: Mutex<(Vec<SignalKind>, Option<Handle>)> = Mutex::new((Vec::new(), None));

thread_local! {
    /// Whether this thread runs the only command of a process that has no store open.
    pub(crate) static MAY_EXIT: Cell<bool> = const { Cell::new(false) };
}

/// Ends the process if the command cannot react to the signal `kind`, because it computes or waits for
/// a pipe. A handler replaces the default action of its signal for good, so each listener calls this.
pub(super) fn guard(kind: SignalKind) {
    if !MAY_EXIT.get() {
        return;
    }
    let (kinds, runtime) = &mut *GUARDED.lock();
    *runtime = Some(Handle::current());
    if !kinds.contains(&kind) {
        kinds.push(kind);
        let watch =
            move || Builder::new_current_thread().enable_all().build()?.block_on(watch(kind));
        // Without the thread, a command that is not stuck still gets the signal.
        drop(std::thread::Builder::new().spawn(watch));
    }
}

async fn watch(kind: SignalKind) -> std::io::Result<()> {
    let mut signals = signal(kind)?;
    let probe = || GUARDED.lock().1.as_ref().map(|runtime| runtime.spawn(async {}));
    while signals.recv().await.is_some() {
        let reaction = async {
            // A command can have several runtimes, one after the other.
            while let Some(probe) = probe()
                && probe.await.is_err()
            {
                tokio::time::sleep(GRACE / 20).await;
            }
        };
        if tokio::time::timeout(GRACE, reaction).await.is_err() {
            std::process::exit(interrupted().kind.exit_code().into());
        }
    }
    Ok(())
}

/// Receives the signals that ask the command to end.
pub struct Stopping {
    interrupt: Signal,
    terminate: Signal,
}

impl Stopping {
    /// Starts to listen. From now on, these signals do not end the process by themselves.
    pub fn listen() -> CommandResult<Self> {
        let failed = |error| CommandError::failed("signals cannot be listened to").because(error);
        guard(SignalKind::interrupt());
        guard(SignalKind::terminate());
        Ok(Self {
            interrupt: signal(SignalKind::interrupt()).map_err(failed)?,
            terminate: signal(SignalKind::terminate()).map_err(failed)?,
        })
    }

    /// Runs `work` until it ends or a signal arrives.
    pub(crate) async fn or<T>(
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
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}
