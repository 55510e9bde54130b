//! Processes of this machine, identified by pid and start time, because the system reuses pids.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use rmq_util::platform::{self, PROCESS_CHECK_PAUSE, Signal};

/// Identifies a process. The pid alone could later belong to another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessId {
    /// The process id.
    pub pid: u32,
    /// Depends on the start time. On Linux, the start time in clock ticks since boot.
    pub start_ticks: u64,
}

impl ProcessId {
    /// This process.
    pub fn own() -> Option<Self> {
        Self::of(std::process::id())
    }

    /// The running process with this pid. A zombie does not count as running.
    pub fn of(pid: u32) -> Option<Self> {
        Some(Self { pid, start_ticks: platform::process_start(pid)? })
    }

    /// Whether the process is still running.
    pub fn is_alive(self) -> bool {
        Self::of(self.pid) == Some(self)
    }

    /// Whether a signal has suspended the process.
    pub fn is_frozen(self) -> bool {
        platform::is_frozen(self.pid)
    }

    /// Waits at most `max_wait` until SIGSTOP has taken effect.
    pub async fn frozen(self, max_wait: Duration) {
        let deadline = Instant::now() + max_wait;
        while !self.is_frozen() && self.is_alive() && Instant::now() < deadline {
            tokio::time::sleep(PROCESS_CHECK_PAUSE).await;
        }
    }

    /// Sends `signal`. Returns false if the process has ended.
    pub fn signal(self, signal: Signal) -> std::io::Result<bool> {
        if !self.is_alive() {
            return Ok(false);
        }
        platform::send_signal(self.pid, signal)
    }

    /// Waits until the process has ended. Returns false if it still runs after `max_wait`.
    pub async fn ended(self, max_wait: Duration) -> bool {
        let deadline = Instant::now() + max_wait;
        while self.is_alive() {
            if Instant::now() >= deadline {
                return false;
            }
            tokio::time::sleep(PROCESS_CHECK_PAUSE).await;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::ProcessId;

    #[test]
    fn a_successor_with_the_same_pid_is_another_process() {
        let own = ProcessId::own().expect("this process runs");
        assert!(own.is_alive());
        assert!(!ProcessId { start_ticks: own.start_ticks + 1, ..own }.is_alive());
    }

    #[tokio::test]
    async fn a_zombie_counts_as_ended() -> std::io::Result<()> {
        let mut child = std::process::Command::new("sleep").arg("60").spawn()?;
        let process = ProcessId::of(child.id()).expect("the child runs");
        assert!(process.signal(nix::sys::signal::Signal::SIGKILL)?);
        assert!(process.ended(Duration::from_secs(10)).await, "not waited for, yet ended");
        child.wait()?;
        assert!(!process.signal(nix::sys::signal::Signal::SIGKILL)?);
        Ok(())
    }
}
