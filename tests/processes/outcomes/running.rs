//! Runs a command line against a cluster, and checks the state that it leaves.

use std::fmt;
use std::fs::{self, File};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rmq_protocol::frame::Frame;
use rmq_protocol::request::responses::ResponseCode;

use crate::outcomes::case::Case;
use crate::outcomes::cluster::RelayedCluster;
use crate::outcomes::effects::Effect;
use crate::outcomes::findings::Verdict;
use crate::outcomes::irregularity::Irregularity;
use crate::outcomes::relay::{Call, Handling, Plan, Traffic};
use crate::outcomes::{contents, effects};
use crate::support::node_process::NodeProcess;
use crate::support::waiting::Wait;

/// Longest wait for one-way requests and registrations after a command. Only a finding takes so long.
const SETTLING: Duration = Duration::from_secs(2);

/// Bytes per second on each connection of a slow link.
const SLOW_LINK: u32 = 2_000_000;

/// How a command has ended.
pub struct Ending {
    /// `None` if the command was killed.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    pub traffic: Arc<Mutex<Traffic>>,
}

impl Ending {
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    pub fn mentions(&self, text: &str) -> bool {
        self.stdout.contains(text) || self.stderr.contains(text)
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(code) = self.code else { return write!(f, "killed") };
        let error = &self.stderr[self.stderr.find("error:").unwrap_or(0)..];
        write!(f, "exit {code} \"{:.200}\"", Vec::from_iter(error.split_whitespace()).join(" "))
    }
}

impl RelayedCluster {
    /// Builds a command. `$NAME` becomes the address of a server, and `#BODY` the id of a message.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.harness.command("");
        command.current_dir(self.directory()).env("NAMESRV_ADDR", self.name_servers());
        for word in line.split_whitespace() {
            match word.split_at_checked(1) {
                Some(("$", "namesrv")) => command.arg(self.name_servers()),
                Some(("$", server)) => command.arg(self.address(server)),
                Some(("#", body)) => command.arg(contents::id(body)),
                _ => command.arg(word.trim_matches('\'')),
            };
        }
        command
    }

    /// Runs a command with `--yes`.
    pub fn run(&mut self, line: &str) -> Ending {
        self.run_spoiled(line, None)
    }

    pub fn run_spoiled(&mut self, line: &str, plan: Option<Plan>) -> Ending {
        if line.starts_with("mqadmin") || line.contains("--yes") {
            return self.run_as_typed(line, plan);
        }
        self.run_as_typed(&format!("{line} --yes"), plan)
    }

    pub fn run_as_typed(&mut self, line: &str, plan: Option<Plan>) -> Ending {
        self.run_with(line, Traffic { plan, ..Traffic::default() })
    }

    /// Runs a command with `--yes`, behind relays that follow `script`.
    pub fn run_scripted(
        &mut self,
        line: &str,
        script: impl FnMut(Call, &Frame) -> Handling + Send + 'static,
    ) -> Ending {
        self.run_with(
            &format!("{line} --yes"),
            Traffic { script: Some(Box::new(script)), ..Traffic::default() },
        )
    }

    fn run_with(&mut self, line: &str, mut traffic: Traffic) -> Ending {
        if self.setup.has(Irregularity::SlowLink) {
            traffic.bytes_per_second = Some(SLOW_LINK);
        }
        let traffic = Arc::new(Mutex::new(traffic));
        *self.traffic.lock() = traffic.clone();
        let stdout = self.directory().join("stdout");
        let stderr = self.directory().join("stderr");
        let mut command = self.command(line);
        command.stdout(File::create(&stdout).unwrap()).stderr(File::create(&stderr).unwrap());
        let code = exit_code(NodeProcess::spawn(&mut command), &traffic);

        for exchange in
            traffic.lock().exchanges.iter().filter(|exchange| exchange.call.is_trigger())
        {
            if exchange
                .answer
                .as_ref()
                .is_some_and(|answer| answer.response_code() == ResponseCode::Success)
            {
                let fact =
                    format!("{} trigger {}", exchange.call.server, exchange.call.code.name());
                self.triggers.push(fact);
            }
        }
        if traffic.lock().has_forwarded_change {
            self.latest = None;
        }
        let read = |path| String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
        Ending { code, stdout: read(stdout), stderr: read(stderr), traffic }
    }

    /// Checks that the command has had all its effects, and no other.
    pub fn check_done(&mut self, case: &Case, stdout: &str) -> Verdict {
        if let Some(text) = case.printed.iter().find(|text| !stdout.contains(*text)) {
            return Err(format!("not done: `{text}` was not printed"));
        }
        let began = Instant::now();
        let mut after = self.dump();
        while let Some(missing) = effects::missing(&case.effects, &after) {
            if began.elapsed() > SETTLING {
                return Err(format!("not done: {missing}"));
            }
            std::thread::park_timeout(SETTLING.min(began.elapsed() * 4));
            after = self.dump();
        }
        effects::check_scope(&case.effects, &self.initial, &after)
    }

    /// Checks that nothing has changed except what `effects` name.
    pub fn check_scope(&mut self, effects: &[Effect]) -> Verdict {
        let after = self.dump();
        effects::check_scope(effects, &self.initial, &after)
    }
}

/// Waits for the end of a command, or kills it when a relay asks for that.
fn exit_code(mut process: NodeProcess, traffic: &Mutex<Traffic>) -> Option<i32> {
    let mut wait = Wait::begin();
    while !traffic.lock().is_kill_due {
        if let Some(status) = process.0.try_wait().unwrap() {
            assert!(
                !matches!(status.code(), None | Some(101)),
                "the command has crashed: {status}"
            );
            return status.code();
        }
        wait.pause("the command does not end");
    }
    None
}
