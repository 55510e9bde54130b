//! Starts the nodes of a cluster as detached processes, each with its own log file. Later commands
//! can find these processes again.
//!
//! `DIR/run/NODE.json` identifies the process that was started for a node. The file is stale when
//! that process has ended. A node starts only after it has found itself in this file, so that a
//! command that is killed leaves no unknown node behind.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use super::plan::{Plan, PlannedNode};
use super::state::system_error;
use super::{ClusterError, Clusters, NodeState, NodeView};
use rmq_node::host::process::ProcessId;
use rmq_node::{NodeKind, NodeRecord, state_dir};
use rmq_util::properties::{self, Property};
use rmq_util::text::versioned;
use rmq_util::{platform, text_file};

/// Environment variable with the path of a node's process file.
const PROCESS_FILE_VARIABLE: &str = "RMQ_PROCESS_FILE";

/// Whether this process is a node of a local cluster, so that all its output goes into a log file.
pub fn is_local_node() -> bool {
    std::env::var_os(PROCESS_FILE_VARIABLE).is_some()
}

/// A node that this command has just started.
pub(super) struct Launched {
    child: Child,
    /// Process of the node.
    pub process: ProcessId,
}

impl Launched {
    /// Returns how the process ended, or `None` if it still runs.
    pub fn exit_status(&mut self) -> Option<String> {
        match self.child.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }
}

fn process_file(plan: &Plan, node: &PlannedNode) -> PathBuf {
    plan.dir.join("run").join(format!("{}.json", node.node))
}

fn read_process(file: &Path) -> Option<ProcessId> {
    versioned::from_text(&fs::read_to_string(file).ok()?).ok()
}

/// In a node of a local cluster: waits until the command that started it has closed its standard
/// input, and fails unless the process file names this process. Does nothing in other nodes.
pub fn wait_until_recorded() -> io::Result<()> {
    let Some(file) = std::env::var_os(PROCESS_FILE_VARIABLE) else { return Ok(()) };
    io::copy(&mut io::stdin(), &mut io::sink())?;
    match read_process(file.as_ref()) {
        Some(process) if process.pid == std::process::id() => Ok(()),
        _ => Err(io::Error::other("the command that started it did not record its process")),
    }
}

impl Clusters {
    /// Starts the process of `node`, detached from this terminal.
    pub(super) fn launch(&self, plan: &Plan, node: &PlannedNode) -> Result<Launched, ClusterError> {
        let binary = match &self.binary {
            Some(binary) => binary.clone(),
            None => std::env::current_exe().map_err(|source| ClusterError::System {
                what: "cannot find this binary".to_owned(),
                source,
            })?,
        };
        // An existing file stays, because it can have settings of the user or of
        // `updateBrokerConfig`.
        if node.config.exists() {
            refuse_other_port(node)?;
        } else {
            text_file::replace_private(&node.config, &node.config_text)
                .map_err(|error| system_error("write", &node.config, error))?;
        }

        let process_file = process_file(plan, node);
        for directory in [&node.log, &process_file].into_iter().filter_map(|path| path.parent()) {
            fs::create_dir_all(directory)
                .map_err(|error| system_error("create", directory, error))?;
        }

        let log = File::options()
            .create(true)
            .append(true)
            .open(&node.log)
            .map_err(|error| system_error("open", &node.log, error))?;
        let errors = log.try_clone().map_err(|error| system_error("open", &node.log, error))?;

        let mut command = Command::new(&binary);
        // The console of a secure cluster acts as its administrator. Only the owner can read the environment.
        if let Some(account) = plan.account.as_ref().filter(|_| node.kind == NodeKind::Namesrv) {
            command
                .env("RMQ_ACCESS_KEY", &account.access_key)
                .env("RMQ_SECRET_KEY", account.secret());
        }
        let mut child = platform::detach(&mut command)
            .arg(node.kind.name())
            .arg("-c")
            .arg(&node.config)
            .args(
                matches!(node.kind, NodeKind::Broker | NodeKind::Namesrv)
                    .then_some("--allow-faults"),
            )
            .env(state_dir::RUN_DIR_VARIABLE, self.run_dir.path())
            // Inside `rmq run`, this variable would override the run directory above.
            .env_remove(state_dir::THROWAWAY_VARIABLE)
            .env(PROCESS_FILE_VARIABLE, &process_file)
            .current_dir(&plan.dir)
            .stdin(Stdio::piped())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .map_err(|error| system_error("start", &binary, error))?;

        // A process that has already ended gets start time 0, which matches no running process.
        let process =
            ProcessId::of(child.id()).unwrap_or(ProcessId { pid: child.id(), start_ticks: 0 });
        versioned::to_value(&process)
            .and_then(|file| text_file::publish(&process_file, &format!("{file:#}")).map(drop))
            .map_err(|error| system_error("write", &process_file, error))?;

        // The node waits for this in `wait_until_recorded`.
        drop(child.stdin.take());
        Ok(Launched { child, process })
    }

    /// Updates the configuration file of `node` after a change of the plan, in which the node was
    /// `former`. `requested` has the settings that the command names.
    ///
    /// A setting for which both plans have the same value keeps the value of the file, which may come
    /// from the user or from `updateBrokerConfig`. So do all settings that the plan lacks.
    pub(super) fn rewrite_config(
        &self,
        node: &PlannedNode,
        former: Option<&PlannedNode>,
        requested: &[(String, String)],
    ) -> Result<(), ClusterError> {
        let saved = match properties::read(&node.config) {
            Ok(file) => properties::parse(file.as_str()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(system_error("read", &node.config, error)),
        };
        let former =
            former.map(|former| properties::parse(&former.config_text)).unwrap_or_default();

        let mut changes = Vec::new();
        for Property { key, value, .. } in properties::parse(&node.config_text) {
            let has_changed = properties::value(&former, &key) != Some(&value);
            let is_requested = requested.iter().any(|(name, _)| *name == key);
            let is_missing = properties::value(&saved, &key).is_none();
            if has_changed || is_requested || is_missing {
                changes.push((key, value));
            }
        }

        let begin = |path: &Path| text_file::Replacement::begin(path)?.owner_only();
        properties::set_in_file(&node.config, begin, &changes)
            .map_err(|error| system_error("write", &node.config, error))
    }

    /// Returns the process of `node` if it runs. A node without a run record is still starting; its
    /// process is then known from the file that [`Clusters::launch`] wrote.
    pub(super) fn process_of(
        &self,
        plan: &Plan,
        node: &PlannedNode,
        running: &[NodeRecord],
    ) -> Option<(ProcessId, NodeState)> {
        if let Some(record) = node.record_in(running) {
            return Some((record.process, NodeState::Up));
        }
        let process = read_process(&process_file(plan, node))?;
        if process.is_alive() { Some((process, NodeState::Starting)) } else { None }
    }

    /// Returns the current state of `node`.
    pub(super) fn view_of(
        &self,
        plan: &Plan,
        node: &PlannedNode,
        running: &[NodeRecord],
    ) -> NodeView {
        let process = self.process_of(plan, node, running);
        NodeView {
            node: node.node.clone(),
            kind: node.kind,
            broker_name: node.broker_name.clone(),
            broker_id: node.broker_id,
            address: node.address.clone(),
            state: process.map_or(NodeState::Down, |(_, state)| state),
            pid: process.map(|(process, _)| process.pid),
            store: node.store.clone(),
            config: node.config.clone(),
            log: node.log.clone(),
        }
    }

    /// Returns the running nodes that have a run record.
    pub(super) fn running(&self) -> Result<Vec<NodeRecord>, ClusterError> {
        self.run_dir.running().map_err(|error| system_error("list", self.run_dir.path(), error))
    }
}

/// Fails if the file of `node` has another port than the plan, where nobody would look for the node.
fn refuse_other_port(node: &PlannedNode) -> Result<(), ClusterError> {
    // The node itself reports a file that cannot be read.
    let Ok(file) = properties::read(&node.config) else { return Ok(()) };
    let saved = properties::parse(file.as_str());
    let saved =
        properties::value(&saved, "listenPort").and_then(|port| port.trim().parse::<u16>().ok());

    let planned = node.ports[0].port;
    match saved {
        Some(port) if planned != port => Err(ClusterError::System {
            what: format!("cannot start {}", node.node),
            source: io::Error::other(format!(
                "{} has listenPort={port}; change it back to {planned}, or move the cluster with \
                 --base-port or --namesrv-port",
                node.config.display()
            )),
        }),
        _ => Ok(()),
    }
}

impl Plan {
    /// Whether all brokers will require an account. The user can have added the setting to their files.
    pub fn requires_accounts(&self) -> bool {
        self.of_kind(NodeKind::Broker).all(|broker| {
            let planned = properties::parse(&broker.config_text);
            // A new broker has no file, and one with an unreadable file does not start.
            let file = properties::read(&broker.config);
            let saved = file.map(|text| properties::parse(text.as_str())).unwrap_or_default();
            ["aclEnable", "authenticationEnabled"].into_iter().any(|key| {
                let value = properties::value(&planned, key).or(properties::value(&saved, key));
                value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
            })
        })
    }

    pub(super) fn of_kind(&self, kind: NodeKind) -> impl Iterator<Item = &PlannedNode> {
        self.nodes.iter().filter(move |node| node.kind == kind)
    }
}
