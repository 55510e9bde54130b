//! The environment of a command line test: its own directories and free ports, and a cluster if
//! needed.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;

use tempfile::TempDir;

use crate::support::node_process::{self, ON_ANY_DISK};
use crate::support::ports::cluster_ports;
use crate::support::slots::ClusterSlot;
use crate::support::waiting::until_ok;

/// The binary under test.
pub const RMQ: &str = env!("CARGO_BIN_EXE_rmq");

/// Environment variable with the addresses of a running cluster (name server, broker) to test
/// against.
const PEER: &str = "RMQ_TEST_PEER";

/// Directories and ports that no other test uses.
pub struct World {
    directory: TempDir,
    base_port: u16,
    namesrv_port: u16,
    /// Addresses of name server and broker if [`PEER`] is set.
    peer: Option<(String, String)>,
    /// The process of a name server without brokers.
    namesrv: Option<Child>,
    /// Access key and secret key with which commands sign their requests.
    account: Option<(&'static str, &'static str)>,
    /// Whether commands that start brokers get the settings for tests.
    adds_settings: bool,
    /// Taken by the first `rmq up`.
    slot: OnceLock<ClusterSlot>,
}

/// Small files, which are created and deleted quickly.
const SMALL_FILES: [&str; 3] =
    ["mappedFileSizeCommitLog=33554432", "maxHashSlotNum=5000", "maxIndexNum=200000"];

/// The accounts of [`World::with_accounts`].
const ACCOUNTS: &str = "\
globalWhiteRemoteAddresses:
- 203.0.113.7
accounts:
- {accessKey: snap-admin, secretKey: snap-admin-secret, admin: true}
- {accessKey: snap-reader, secretKey: snap-reader-secret, defaultTopicPerm: DENY,
   defaultGroupPerm: SUB, topicPerms: [Allowed=PUB|SUB]}
";
/// The account of the administrator.
const ADMIN: (&str, &str) = ("snap-admin", "snap-admin-secret");

impl World {
    /// Creates a world without running nodes. Commands find no name server.
    pub fn without_cluster() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (base_port, namesrv_port) = cluster_ports();
        Self {
            directory,
            base_port,
            namesrv_port,
            peer: None,
            namesrv: None,
            account: None,
            adds_settings: true,
            slot: OnceLock::new(),
        }
    }

    /// Creates a world for a cluster that exists already, and whose settings `rmq up` must keep.
    pub fn for_archive() -> Self {
        let mut world = Self::without_cluster();
        world.adds_settings = false;
        world
    }

    /// Creates a world with a name server and no brokers.
    pub fn with_name_server() -> Self {
        let mut world = Self::without_cluster();
        let port = world.namesrv_port.to_string();
        let child = world.command(&["namesrv", "--port", &port, "--bind", "127.0.0.1"]).spawn();
        world.namesrv = Some(child.expect("rmq starts"));
        until_ok(|| TcpStream::connect(world.namesrv()));
        world
    }

    /// Creates a world with one broker that requires accounts. Commands use the administrator's
    /// account.
    pub fn with_accounts() -> Self {
        let mut world = Self::without_cluster();
        let conf = world.path().join("rocketmq/conf");
        std::fs::create_dir_all(&conf).expect("a directory");
        std::fs::write(conf.join("plain_acl.yml"), ACCOUNTS).expect("a file");
        let place = format!("rocketmqHome={}", world.path().join("rocketmq").display());
        let traces = "traceTopicEnable=true";
        let up = ["up", "--set", "aclEnable=true", "--set", &place, "--set", traces];
        let up = world.rmq(&up);
        assert!(up.status.success(), "{}", String::from_utf8_lossy(&up.stderr));
        world.account = Some(ADMIN);
        world
    }

    /// Creates a world with a cluster that has ACL 2.0. Commands sign with the account of a super user.
    pub fn with_users() -> Self {
        Self::with_users_on("single")
    }

    pub fn with_users_on(topology: &str) -> Self {
        let mut world = Self::without_cluster();
        let user = format!(
            r#"initAuthenticationUser={{"username":"{}","password":"{}"}}"#,
            ADMIN.0, ADMIN.1
        );
        let switches =
            ["--set", "authenticationEnabled=true", "--set", "authorizationEnabled=true"];
        let up =
            world.rmq(&[&["up", "--topology", topology, "--set", &user], &switches[..]].concat());
        assert!(up.status.success(), "{}", String::from_utf8_lossy(&up.stderr));
        world.account = Some(ADMIN);
        world
    }

    /// Removes the account, so that commands do not sign their requests.
    pub fn unsigned(mut self) -> Self {
        self.account = None;
        self
    }

    /// Creates a world with a cluster of one broker. Dropping the world stops it.
    pub fn with_cluster() -> Self {
        let mut world = Self::without_cluster();
        if let Ok(peer) = std::env::var(PEER) {
            let (namesrv, broker) = peer.split_once(',').expect("two addresses");
            world.peer = Some((namesrv.to_owned(), broker.to_owned()));
            return world;
        }
        let up = world.rmq(&["up"]);
        assert!(up.status.success(), "{}", String::from_utf8_lossy(&up.stderr));
        world
    }

    /// Returns the environment variables of commands.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let own = node_process::environment(self.path());
        let own = own.map(|(name, path)| (name, path.display().to_string()));
        let further = [
            ("NAMESRV_ADDR", self.namesrv()),
            ("RMQ_BASE_PORT", self.base_port.to_string()),
            ("RMQ_NAMESRV_PORT", self.namesrv_port.to_string()),
            ("RMQ_ACCESS_KEY", self.account.map_or("", |(key, _)| key).to_owned()),
            ("RMQ_SECRET_KEY", self.account.map_or("", |(_, secret)| secret).to_owned()),
        ];
        own.into_iter().chain(further).collect()
    }

    /// Returns the values that differ between runs, with the variable that stands for them in
    /// snapshots.
    pub fn names(&self) -> Vec<(&'static str, String)> {
        vec![
            ("[NAMESRV]", self.namesrv()),
            ("[BROKER]", self.broker()),
            ("[DIR]", self.path().display().to_string()),
        ]
    }

    /// The directory for files of the test.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// The address of the name server, even if none is running.
    pub fn namesrv(&self) -> String {
        let own = || format!("127.0.0.1:{}", self.namesrv_port);
        self.peer.as_ref().map_or_else(own, |(namesrv, _)| namesrv.clone())
    }

    /// The address of the first broker, even if none is running.
    pub fn broker(&self) -> String {
        let own = || format!("127.0.0.1:{}", self.base_port);
        self.peer.as_ref().map_or_else(own, |(_, broker)| broker.clone())
    }

    /// The port of the first broker.
    pub fn base_port(&self) -> u16 {
        self.base_port
    }

    /// Builds a command that runs in this world, without a terminal.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(RMQ);
        if let Some((name, options)) = arguments.split_first() {
            if *name == "up" {
                self.slot.get_or_init(ClusterSlot::take);
            }
            command.arg(name).args(self.settings_for(name)).args(options);
        }
        command.envs(self.environment()).current_dir(self.path());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Returns the options that keep the nodes which the command `name` starts independent of the
    /// machine. The options of a test come later, and override them.
    fn settings_for(&self, name: &str) -> Vec<&'static str> {
        if !self.adds_settings || !["up", "run", "standalone"].contains(&name) {
            return Vec::new();
        }
        // By default, the console of a local cluster takes port 8080.
        let console = (name == "up").then_some("consolePort=0");
        let settings = ON_ANY_DISK.into_iter().chain(SMALL_FILES).chain(console);
        settings.flat_map(|setting| ["--set", setting]).collect()
    }

    /// Runs `rmq` in this world and waits until it ends.
    pub fn rmq(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("rmq can be started")
    }

    /// Runs the words of `line`.
    pub fn run(&self, line: &str) -> Output {
        self.rmq(&line.split(' ').collect::<Vec<_>>())
    }

    /// Runs the words of `line`. Returns standard output, or standard error after a failure.
    pub fn tried(&self, line: &str) -> Result<String, String> {
        let output = self.run(line);
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Like [`World::tried`], for a command that must succeed.
    #[track_caller]
    pub fn ok(&self, line: &str) -> String {
        self.tried(line).expect(line)
    }
}

impl Drop for World {
    fn drop(&mut self) {
        // Stops the nodes that a failed test has left running.
        drop(self.command(&["shutdown", "all"]).output());
        if let Some(namesrv) = &mut self.namesrv {
            drop(namesrv.wait());
        }
    }
}

#[track_caller]
pub fn assert_ends(output: &Output, code: i32, text: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && said.contains(text), "{}: {said}", output.status);
}
