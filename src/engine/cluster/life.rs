//! Starts and stops local clusters and their nodes: up, down, ps, kill, start.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::launch::Launched;
use super::plan::{Plan, PlannedNode};
use super::spec::Spec;
use super::state::{FoundSpec, UpOptions, mark_foreign_directories};
use super::{ClusterError, ClusterView, Clusters, DownView, NodeState, NodeView, Place, UpView};
use rmq_node::NodeKind;
use rmq_node::host::ports;
use rmq_node::host::process::ProcessId;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::register::BrokerNameHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use rmq_util::holder;
use rmq_util::platform::{self, Signal};

/// How long to wait for the end of a process after SIGKILL.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout of the request that makes a name server forget a broker.
const FORGET_TIMEOUT: Duration = Duration::from_secs(3);

/// Names of the nodes that were stopped, and of those among them that needed SIGKILL.
#[derive(Default)]
struct Stopped {
    stopped: Vec<String>,
    killed: Vec<String>,
}

impl Clusters {
    /// Returns the nodes that [`Clusters::up`] would run. Changes nothing.
    pub fn plan_for(&self, options: &UpOptions) -> Result<Plan, ClusterError> {
        let known = self.find_or_new(&options.place)?.spec;
        Ok(Plan::new(&options.applied_to(&known)?)?)
    }

    /// Starts all missing nodes, and waits until every broker is registered and writable. After a
    /// failed start, stops the nodes that this call has started.
    pub async fn up(&self, options: &UpOptions) -> Result<UpView, ClusterError> {
        let began = Instant::now();
        let place = &options.place;
        let _lock = self.lock_cluster(|| Ok(self.find_or_new(place)?.spec.dir)).await?;
        let FoundSpec { spec: known, exists } = self.find_or_new(place)?;

        let spec = options.applied_to(&known)?;
        let plan = Plan::new(&spec)?;
        if spec != known || !exists {
            self.refuse_change_of_running_nodes(&known, &spec, &plan)?;
        }

        // Every check comes before the first change, so that a refused command changes nothing.
        let running = self.running()?;
        let absent: Vec<&PlannedNode> = plan
            .nodes
            .iter()
            .filter(|node| self.process_of(&plan, node, &running).is_none())
            .collect();
        let _ports = self.lock_ports(&absent).await?;
        for node in &absent {
            self.refuse_used_ports_or_store(node)?;
        }

        // The user has chosen the directory, and a purge must keep the files that it already has.
        if !exists && spec.dir != self.home.join(&spec.name) {
            mark_foreign_directories(&spec.dir)?;
        }
        if spec != known || !options.settings.is_empty() {
            // The files of a new cluster can be left from another one, so they get all settings.
            let former_plan = if exists { Plan::new(&known).ok() } else { None };
            for node in &absent {
                let former = former_plan.as_ref().and_then(|plan| plan.node(&node.node));
                self.rewrite_config(node, former, &options.settings)?;
            }
        }
        self.save(&spec)?;
        spec.issue_certificates(&plan)?;

        let mut launched = Vec::new();
        let dropped = dropped_brokers(&known, &plan);
        if let Err(error) = self.start_all(&plan, &absent, &dropped, &mut launched).await {
            // The nodes that were started would otherwise block the next attempt.
            let launched = launched.iter().map(|(node, launched)| (*node, launched.process));
            let mut ignored = Stopped::default();
            if let Err(problem) = self.stop_all(launched, &mut ignored).await {
                tracing::warn!(%problem, "a node of the failed start is left");
            }
            return Err(error);
        }

        let started = absent.iter().map(|node| node.node.clone()).collect();
        let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let insists_on_tls = plan.insists_on_tls();
        let shows_test_certificate = plan.tls.shows_test_certificate();
        let cluster = self.view(&spec)?;
        Ok(UpView { cluster, started, took_ms, insists_on_tls, shows_test_certificate })
    }

    /// Stops all nodes, brokers first, so that they can unregister from the name servers. `purge`
    /// also removes the files of the cluster.
    pub async fn down(&self, place: &Place, purge: bool) -> Result<DownView, ClusterError> {
        let lock = self.lock_cluster(|| Ok(self.find(place)?.dir)).await?;
        let spec = self.find(place)?;
        let plan = Plan::new(&spec)?;

        let mut done = Stopped::default();
        for kind in [NodeKind::Broker, NodeKind::Namesrv] {
            let running = self.running()?;
            let nodes = plan.of_kind(kind);
            let nodes = nodes.filter_map(|node| {
                self.process_of(&plan, node, &running).map(|(process, _)| (node, process))
            });
            self.stop_all(nodes, &mut done).await?;
        }

        let Stopped { stopped, killed } = done;
        let mut view = DownView { name: spec.name.clone(), stopped, killed, purged: None };
        if purge {
            // A node in another container is not visible here, but its store is locked.
            plan.nodes.iter().try_for_each(refuse_used_store)?;
            self.purge(&spec)?;
            drop(lock);
            // Fails if the directory still contains other files, which are kept.
            drop(fs::remove_dir(&spec.dir));
            view.purged = Some(spec.dir);
        }
        Ok(view)
    }

    /// Returns the current state of the selected cluster.
    pub fn ps(&self, place: &Place) -> Result<ClusterView, ClusterError> {
        self.view(&self.find(place)?)
    }

    /// Returns the current state of all local clusters.
    pub fn all(&self) -> Result<Vec<ClusterView>, ClusterError> {
        let mut views = Vec::new();
        for name in self.names()? {
            views.push(self.ps(&Place { name: Some(name), dir: None })?);
        }
        Ok(views)
    }

    /// The name of the local cluster that has a running node at `address`.
    pub fn running_at(&self, address: &str) -> Option<String> {
        let runs_at_address =
            |node: &NodeView| node.address == address && node.state != NodeState::Down;
        self.names().ok()?.into_iter().find(|name| {
            let view = self.ps(&Place { name: Some(name.clone()), dir: None });
            view.is_ok_and(|view| view.nodes.iter().any(runs_at_address))
        })
    }

    /// Sends `signal` to a node. After SIGKILL, SIGTERM or SIGINT, waits until the node has ended.
    pub async fn kill(
        &self,
        place: &Place,
        node: &str,
        signal: Signal,
    ) -> Result<NodeView, ClusterError> {
        let _lock = self.lock_cluster(|| Ok(self.find(place)?.dir)).await?;
        let plan = Plan::new(&self.find(place)?)?;
        let planned = plan.node(node).ok_or_else(|| plan.no_such_node(node))?;
        let Some((process, _)) = self.process_of(&plan, planned, &self.running()?) else {
            return Err(ClusterError::NotRunning { node: node.to_owned() });
        };

        send(process, signal)?;
        // Waits until the signal has taken effect, so that the node serves no later request.
        if signal == Signal::SIGSTOP {
            process.frozen(self.timeout).await;
        }
        let terminates = matches!(signal, Signal::SIGKILL | Signal::SIGTERM | Signal::SIGINT);
        if terminates && !process.ended(self.timeout).await {
            return Err(ClusterError::StillRunning {
                node: node.to_owned(),
                pid: process.pid,
                after: self.timeout,
            });
        }

        Ok(self.view_of(&plan, planned, &self.running()?))
    }

    /// Starts a node and waits until it is ready. Does nothing if the node already runs.
    pub async fn start(&self, place: &Place, node: &str) -> Result<NodeView, ClusterError> {
        let _lock = self.lock_cluster(|| Ok(self.find(place)?.dir)).await?;
        let plan = Plan::new(&self.find(place)?)?;
        let planned = plan.node(node).ok_or_else(|| plan.no_such_node(node))?;
        if self.process_of(&plan, planned, &self.running()?).is_none() {
            let _ports = self.lock_ports(&[planned]).await?;
            self.refuse_used_ports_or_store(planned)?;
            let mut launched = self.launch(&plan, planned)?;
            let client = plan.client(Arc::new(NoRequests))?;
            self.wait_ready(&client, &plan, planned, Some(&mut launched)).await?;
        }
        Ok(self.view_of(&plan, planned, &self.running()?))
    }

    /// Stops a node as [`Clusters::down`] does. Does nothing if the node does not run.
    pub async fn stop(&self, place: &Place, node: &str) -> Result<NodeView, ClusterError> {
        let _lock = self.lock_cluster(|| Ok(self.find(place)?.dir)).await?;
        let plan = Plan::new(&self.find(place)?)?;
        let planned = plan.node(node).ok_or_else(|| plan.no_such_node(node))?;
        let process = self.process_of(&plan, planned, &self.running()?);
        let nodes = process.map(|(process, _)| (planned, process));
        self.stop_all(nodes.into_iter(), &mut Stopped::default()).await?;
        Ok(self.view_of(&plan, planned, &self.running()?))
    }

    /// Stops and starts a node. A name server has its routes again when this returns.
    pub async fn restart(&self, place: &Place, node: &str) -> Result<NodeView, ClusterError> {
        self.stop(place, node).await?;
        let view = self.start(place, node).await?;
        if view.kind == NodeKind::Namesrv {
            self.wait_for_routes(&Plan::new(&self.find(place)?)?, &view).await?;
        }
        Ok(view)
    }

    /// Fails if the change to `wanted` affects a running node. Stopped brokers can be removed, and
    /// new brokers can be added.
    fn refuse_change_of_running_nodes(
        &self,
        known: &Spec,
        wanted: &Spec,
        new: &Plan,
    ) -> Result<(), ClusterError> {
        let Ok(old) = Plan::new(known) else { return Ok(()) };
        let running = self.running()?;
        let only_brokers_differ = *known == Spec { conf: known.conf.clone(), ..wanted.clone() };
        let is_unchanged = |node| only_brokers_differ && new.nodes.contains(node);
        let is_stopped = |node| self.process_of(&old, node, &running).is_none();
        if old.nodes.iter().all(|node| is_unchanged(node) || is_stopped(node)) {
            return Ok(());
        }

        Err(ClusterError::OtherPlan {
            name: known.name.clone(),
            dir: known.dir.clone(),
            difference: known.difference(wanted),
        })
    }

    /// Fails if another process uses a port or the store of `node`.
    fn refuse_used_ports_or_store(&self, node: &PlannedNode) -> Result<(), ClusterError> {
        for planned in &node.ports {
            if let Err(source) = ports::try_listen(node.listen_address(planned.port)) {
                if !platform::is_port_unavailable(&source) {
                    let what = format!("cannot listen on port {}", planned.port);
                    return Err(ClusterError::System { what, source });
                }
                return Err(ClusterError::PortTaken {
                    node: node.node.clone(),
                    purpose: planned.purpose.name(),
                    port: planned.port,
                    holder: holder::listener(node.listen_address(planned.port)),
                });
            }
        }
        refuse_used_store(node)
    }

    /// Starts the nodes in `absent`: name servers first, then masters, then slaves. A broker
    /// without a name server, and a slave without a master, would try again only later.
    ///
    /// Also waits for the nodes that already run, and makes the name servers forget the `dropped`
    /// brokers. Adds each started process to `launched`, so that the caller can stop it after an
    /// error.
    async fn start_all<'p>(
        &self,
        plan: &'p Plan,
        absent: &[&'p PlannedNode],
        dropped: &BTreeSet<String>,
        launched: &mut Vec<(&'p PlannedNode, Launched)>,
    ) -> Result<(), ClusterError> {
        let client = plan.client(Arc::new(NoRequests))?;
        let wave_of = |node: &PlannedNode| match (node.kind, node.broker_id) {
            (NodeKind::Namesrv | NodeKind::Controller, _) => 0,
            (NodeKind::Broker, None | Some(MASTER_ID)) => 1,
            (NodeKind::Broker, Some(_)) | (NodeKind::Proxy, _) => 2,
        };

        for wave in 0..=2 {
            for node in absent.iter().filter(|node| wave_of(node) == wave) {
                launched.push((node, self.launch(plan, node)?));
            }
            for node in plan.nodes.iter().filter(|node| wave_of(node) == wave) {
                let entry = launched.iter_mut().find(|(launched, _)| launched.node == node.node);
                self.wait_ready(&client, plan, node, entry.map(|(_, launched)| launched)).await?;
            }
            if wave == 0 {
                forget_brokers(&client, plan, dropped).await;
            }
        }
        Ok(())
    }

    /// Sends SIGTERM to all `nodes`, and SIGKILL to those that do not end in time.
    async fn stop_all<'p>(
        &self,
        nodes: impl Iterator<Item = (&'p PlannedNode, ProcessId)>,
        done: &mut Stopped,
    ) -> Result<(), ClusterError> {
        let mut stopping = Vec::new();
        for (node, process) in nodes {
            send(process, Signal::SIGTERM)?;
            // After a second signal, a broker does not wait for its clients to leave.
            send(process, Signal::SIGINT)?;
            // A suspended process handles SIGTERM only after SIGCONT.
            send(process, Signal::SIGCONT)?;
            stopping.push((node, process));
        }

        for (node, process) in stopping {
            if !process.ended(self.timeout).await {
                send(process, Signal::SIGKILL)?;
                if !process.ended(KILL_TIMEOUT).await {
                    let node = node.node.clone();
                    let pid = process.pid;
                    return Err(ClusterError::StillRunning { node, pid, after: self.timeout });
                }
                done.killed.push(node.node.clone());
            }
            done.stopped.push(node.node.clone());
        }
        Ok(())
    }

    fn view(&self, spec: &Spec) -> Result<ClusterView, ClusterError> {
        let plan = &Plan::new(spec)?;
        let running = self.running()?;
        let mut records = plan.nodes.iter().filter_map(|node| node.record_in(&running));
        let console = records.find_map(|record| record.console.as_ref());
        Ok(ClusterView {
            name: plan.name.clone(),
            topology: spec.layout_name(),
            dir: plan.dir.clone(),
            namesrv: plan.namesrv.clone(),
            console: console.map(|address| format!("http://{address}")),
            nodes: plan.nodes.iter().map(|node| self.view_of(plan, node, &running)).collect(),
        })
    }
}

impl ClusterView {
    /// Whether every node is up.
    pub fn is_up(&self) -> bool {
        self.nodes.iter().all(|node| node.state == NodeState::Up)
    }

    /// Whether no node runs. A node in another container is not visible, but its store is locked.
    pub fn is_stopped(&self) -> bool {
        let is_locked = |store: &PathBuf| holder::lock_on(&store.join("lock")).is_some();
        self.nodes.iter().all(|node| node.state == NodeState::Down)
            && !self.nodes.iter().filter_map(|node| node.store.as_ref()).any(is_locked)
    }
}

/// Returns the names of the brokers that are in the cluster `known`, but not in `plan`.
fn dropped_brokers(known: &Spec, plan: &Plan) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let earlier = Plan::new(known).into_iter().flat_map(|earlier| earlier.nodes);
    names.extend(earlier.filter_map(|node| node.broker_name));
    names.retain(|name| plan.nodes.iter().all(|node| node.broker_name.as_ref() != Some(name)));
    names
}

/// Makes the name servers forget the brokers in `names`, so that they are not reported as absent.
async fn forget_brokers(client: &Client, plan: &Plan, names: &BTreeSet<String>) {
    for name in names {
        let header = BrokerNameHeader { broker_name: name.as_str().into() };
        let request = Request::with_header(RequestCode::ForgetBroker, &header);
        for namesrv in plan.of_kind(NodeKind::Namesrv) {
            if let Err(error) = client.call(&namesrv.address, &request, FORGET_TIMEOUT).await {
                tracing::warn!(%error, broker = name, "a name server still expects a removed broker");
            }
        }
    }
}

/// Fails if a process has the store of `node` locked.
fn refuse_used_store(node: &PlannedNode) -> Result<(), ClusterError> {
    let Some(path) = &node.store else { return Ok(()) };
    let Some(lock) = holder::lock_on(&path.join("lock")) else { return Ok(()) };
    let node = node.node.clone();
    let path = path.clone();
    let holder = lock.holder;
    Err(ClusterError::StoreInUse { node, path, holder })
}

fn send(process: ProcessId, signal: Signal) -> Result<(), ClusterError> {
    process.signal(signal).map(drop).map_err(|source| ClusterError::System {
        what: format!("cannot send {signal} to pid {}", process.pid),
        source,
    })
}
