//! Waits until nodes are ready. A name server is ready when it listens, and a broker when it is
//! registered and writable.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::launch::Launched;
use super::logs::last_lines;
use super::pairs::{CONTROLLER_MODE, is_on, sync_gap};
use super::plan::{Plan, PlannedNode};
use super::{ClusterError, Clusters, NodeState, NodeView};
use rmq_node::NodeKind;
use rmq_node::health::{self, ExpectedBroker};
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use rmq_util::properties;

/// Limits of the pause between two checks of a node. The pause is a tenth of the time waited so far,
/// so that the checks leave the processors to a node that starts slowly.
const SHORTEST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(100);
/// Timeout of a single request.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Number of lines that are shown from the log of a failed node.
const SHOWN_LINES: usize = 8;

impl Clusters {
    /// Waits until `node` is ready. `launched` is its process if this command has started it.
    pub(super) async fn wait_ready(
        &self,
        client: &Client,
        plan: &Plan,
        node: &PlannedNode,
        mut launched: Option<&mut Launched>,
    ) -> Result<(), ClusterError> {
        let began = Instant::now();
        loop {
            let Some(missing) = self.why_not_ready(client, plan, node).await? else {
                return Ok(());
            };

            if let Some(status) = launched.as_mut().and_then(|launched| launched.exit_status()) {
                let tail = last_lines(&node.log, SHOWN_LINES);
                let log = node.log.clone();
                let node = node.node.clone();
                return Err(ClusterError::Ended { node, status, log, tail });
            }

            if began.elapsed() >= self.timeout {
                let node = node.node.clone();
                let after = self.timeout;
                return Err(ClusterError::NotReady { node, after, missing });
            }
            tokio::time::sleep((began.elapsed() / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)).await;
        }
    }

    /// Waits until `namesrv` knows each broker that is up and not frozen.
    pub(super) async fn wait_for_routes(
        &self,
        plan: &Plan,
        namesrv: &NodeView,
    ) -> Result<(), ClusterError> {
        let began = Instant::now();
        let client = plan.client(Arc::new(NoRequests))?;
        let running = self.running()?;

        for node in &plan.nodes {
            let Some(broker) = &node.broker_name else { continue };
            if node.record_in(&running).is_none_or(|record| record.process.is_frozen()) {
                continue;
            }

            // Only the registration is awaited, so the broker need not be writable.
            let slot = ExpectedBroker {
                broker,
                id: node.broker_id,
                address: &node.address,
                writable: false,
            };
            while let Some(missing) =
                health::registration_gap(&client, &namesrv.address, &slot, PROBE_TIMEOUT).await
            {
                if began.elapsed() >= self.timeout {
                    let node = namesrv.node.clone();
                    return Err(ClusterError::NotReady { node, after: self.timeout, missing });
                }
                tokio::time::sleep(LONGEST_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Returns why `node` is not ready yet, or `None` if it is.
    async fn why_not_ready(
        &self,
        client: &Client,
        plan: &Plan,
        node: &PlannedNode,
    ) -> Result<Option<String>, ClusterError> {
        let address = node.reached_at();
        if !health::listens(address, PROBE_TIMEOUT).await {
            return Ok(Some(format!("nothing listens on {address}")));
        }

        let running = self.running()?;
        if let Some(broker) = &node.broker_name {
            // A failover group may be unable to elect a leader until its other members have started.
            let is_down = |other| self.process_of(plan, other, &running).is_none();
            let lacks_members =
                node.broker_id.is_none() && plan.of_kind(NodeKind::Broker).any(is_down);
            let slot = ExpectedBroker {
                broker,
                id: node.broker_id,
                address: &node.address,
                writable: node.writable && !lacks_members && !is_drained(node),
            };
            for namesrv in plan.of_kind(NodeKind::Namesrv) {
                let gap =
                    health::registration_gap(client, &namesrv.address, &slot, PROBE_TIMEOUT).await;
                if gap.is_some() {
                    return Ok(gap);
                }
            }

            // In controller mode, a voting broker must also be in sync according to the controller.
            let controller = plan.nodes.iter().find_map(PlannedNode::controller);
            if let Some(controller) = controller
                && !lacks_members
                && votes_in_pair(node)
                && let Some(gap) =
                    sync_gap(client, &controller, broker, &node.address, PROBE_TIMEOUT).await
            {
                return Ok(Some(gap));
            }
        }

        // Writing the run record is the last step of a node's start.
        match self.process_of(plan, node, &running) {
            Some((_, NodeState::Up)) => Ok(None),
            _ => Ok(Some(format!(
                "it has not created its run record in {}",
                self.run_dir.path().display()
            ))),
        }
    }
}

fn votes_in_pair(node: &PlannedNode) -> bool {
    let settings = properties::parse(&node.config_text);
    let has = |key| is_on(properties::value(&settings, key));
    has(CONTROLLER_MODE) && !has("asyncLearner")
}

/// Whether the broker was made read-only while it ran. Its configuration file records this.
fn is_drained(node: &PlannedNode) -> bool {
    let settings = properties::read(&node.config)
        .map(|text| properties::parse(text.as_str()))
        .unwrap_or_default();
    let bits = properties::value(&settings, "brokerPermission").and_then(|bits| bits.parse().ok());
    bits.is_some_and(|bits: i32| bits & PERM_WRITE == 0)
}
