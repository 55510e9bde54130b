//! Starts brokers and name servers as separate processes, without any files or settings of the
//! user.

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::waiting::until_ok;

/// Returns the path of the binary under test: `RMQ_TEST_BINARY`, or the one that Cargo has built.
fn binary() -> OsString {
    std::env::var_os("RMQ_TEST_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_rmq").into())
}

/// Returns the environment variables that place all files of a command below `home`.
pub fn environment(home: &Path) -> [(&'static str, PathBuf); 4] {
    [
        ("RMQ_RUN_DIR", home.join("run")),
        ("RMQ_CONFIG_DIR", home.join("config")),
        ("XDG_STATE_HOME", home.join("state")),
        ("HOME", home.join("home")),
    ]
}

/// Builds a command of the binary under test with all its files below `home`.
pub fn command(home: &Path) -> Command {
    let mut command = Command::new(binary());
    command.envs(environment(home)).stdin(Stdio::null());
    command
}

/// Like [`command`], for a node whose log [`NodeProcess::spawn`] captures.
fn node(home: &Path) -> Command {
    let mut command = command(home);
    command.stdout(Stdio::null()).stderr(Stdio::piped());
    command
}

/// Builds the command that runs a name server on `port` of 127.0.0.1.
pub fn name_server(home: &Path, port: u16) -> Command {
    let mut command = node(home);
    command.args(["namesrv", "--bind", "127.0.0.1", "--port", &port.to_string()]);
    command
}

/// Builds the command that runs a controller on `port` of 127.0.0.1, with its witnesses in `store`.
pub fn controller(home: &Path, port: u16, store: &Path) -> Command {
    let mut command = node(home);
    command.args(["controller", "--bind", "127.0.0.1", "--port", &port.to_string()]);
    command.args(["--set", &format!("controllerStorePath={}", store.display())]);
    command
}

/// Settings with which a broker neither rejects nor deletes messages because other files fill most
/// of its disk.
pub const ON_ANY_DISK: [&str; 3] = [
    "diskMaxUsedSpaceRatio=95",
    "diskSpaceCleanForciblyRatio=100",
    "diskSpaceWarningLevelRatio=100",
];

/// Builds the command that runs a broker on `port` of 127.0.0.1, with its own files in `home`, its
/// store in `store`, small index files, and the given `settings`.
pub fn broker(home: &Path, port: u16, store: &Path, settings: &[impl AsRef<str>]) -> Command {
    let mut command = node(home);
    let address = "127.0.0.1";
    command.args(["broker", "--bind", address, "--advertise", address]);
    command.args(["--port", &port.to_string()]);
    command.args(["--set", &format!("storePathRootDir={}", store.display())]);
    command.args(["--set", "maxHashSlotNum=500", "--set", "maxIndexNum=2000"]);
    let own = settings.iter().map(AsRef::as_ref);
    for setting in ON_ANY_DISK.into_iter().chain(own) {
        command.args(["--set", setting]);
    }
    command
}

/// The process of a broker or name server. Dropping the value kills it.
pub struct NodeProcess(pub Child);

impl NodeProcess {
    /// Starts the process of `command`. If its standard error is a pipe, the lines become output
    /// of the test, which the test runner shows only after a failure.
    pub fn spawn(command: &mut Command) -> Self {
        let mut child = command.spawn().unwrap();
        if let Some(pipe) = child.stderr.take() {
            std::thread::spawn(|| {
                for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
                    println!("{}", String::from_utf8_lossy(&line));
                }
            });
        }
        Self(child)
    }

    /// Waits until the process listens on `port`.
    pub fn listening(mut self, port: u16) -> Self {
        until_ok(|| {
            self.assert_runs();
            TcpStream::connect(("127.0.0.1", port))
        });
        self
    }

    pub fn assert_runs(&mut self) {
        assert_eq!(self.0.try_wait().unwrap(), None, "the node ended by itself");
    }

    /// Stops the process with SIGTERM, and returns whether it ended without an error.
    pub fn stop(&mut self) -> bool {
        self.signal(Signal::SIGTERM);
        self.0.wait().unwrap().success()
    }

    pub fn freeze(&self) {
        self.signal(Signal::SIGSTOP);
    }

    pub fn thaw(&self) {
        self.signal(Signal::SIGCONT);
    }

    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id().cast_signed()), signal).unwrap();
    }

    /// Returns what the kernel knows about the process.
    #[cfg(target_os = "linux")]
    pub fn process(&self) -> procfs::process::Process {
        procfs::process::Process::new(self.0.id().cast_signed()).unwrap()
    }

    /// Returns the anonymous memory in MiB.
    #[cfg(target_os = "linux")]
    pub fn memory(&self) -> u64 {
        self.process().status().unwrap().rssanon.unwrap() >> 10
    }

    /// Waits until the process uses less than `limit` MiB of anonymous memory.
    #[cfg(target_os = "linux")]
    pub fn until_below(&self, limit: u64) {
        let mut wait = super::waiting::Wait::begin();
        while self.memory() >= limit {
            wait.pause(format!("{} MiB, {limit} are allowed", self.memory()));
        }
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Whether the member of a group with its files in `store` votes. A new member votes only when it
/// has caught up.
pub fn votes(store: &Path) -> bool {
    let Ok(text) = std::fs::read(store.join("group/state.json")) else { return false };
    let state = serde_json::from_slice::<serde_json::Value>(&text);
    state.is_ok_and(|state| state["complete"] != "Unknown")
}
