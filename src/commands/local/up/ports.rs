//! Chooses the ports of a local cluster whose usual ones are in use.

use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cluster::spec::{DEFAULT_BASE_PORT, DEFAULT_NAMESRV_PORT};
use rmq_cluster::state::{DEFAULT_NAME, UpOptions};
use rmq_cluster::{ClusterError, ClusterView, Clusters, Spec, Topology, UpView};

/// Distance between the ports of clusters that choose their own.
const PORT_STEP: u16 = 100;
/// Number of such steps that are tried. The name servers stay below the ports of the brokers.
const PORT_STEPS: u16 = 9;

/// Starts the cluster, on other ports if that is needed and no option fixes them.
pub(super) async fn up(
    cli: &Cli,
    clusters: &Clusters,
    options: UpOptions,
) -> CommandResult<UpView> {
    let UpOptions { place, base_port, namesrv_port, conf, .. } = &options;
    if base_port.is_some()
        || namesrv_port.is_some()
        || conf.is_some()
        || cli.global.namesrv.is_some()
    {
        return Ok(clusters.up(&options).await?);
    }

    let spec = match clusters.find(place) {
        // A new cluster with a name of its own takes any free ports.
        Err(ClusterError::NoCluster { .. })
            if place.name.as_ref().is_some_and(|name| name != DEFAULT_NAME) =>
        {
            return Ok(up_on_free_ports(clusters, options).await?);
        }
        Err(_) => return Ok(clusters.up(&options).await?),
        Ok(spec) => spec,
    };

    let before = clusters.ps(place)?;
    let Some(other) = displaced_by(clusters, &spec, &before) else {
        return Ok(clusters.up(&options).await?);
    };

    let view = up_on_free_ports(clusters, options).await?;
    cli.out.warn(&format!(
        "cluster `{other}` has the ports of `{}`, which has moved from {} to {}",
        before.name, before.namesrv, view.cluster.namesrv
    ));
    Ok(view)
}

/// Returns the running local cluster that has taken a port of `cluster`. Returns `None` if `cluster`
/// cannot move: it runs, or the user has chosen its ports.
fn displaced_by(clusters: &Clusters, spec: &Spec, cluster: &ClusterView) -> Option<String> {
    let has_automatic_ports = (0..=PORT_STEPS).any(|step| {
        spec.base_port == DEFAULT_BASE_PORT + step * PORT_STEP
            && spec.namesrv_port == DEFAULT_NAMESRV_PORT + step * PORT_STEP
    });
    if !has_automatic_ports || spec.topology == Topology::Folder || !cluster.is_stopped() {
        return None;
    }
    cluster.nodes.iter().find_map(|node| clusters.running_at(&node.address))
}

/// Starts a cluster on its usual ports, or else on the next free ones.
async fn up_on_free_ports(
    clusters: &Clusters,
    mut options: UpOptions,
) -> Result<UpView, ClusterError> {
    let mut step = 0;
    loop {
        match clusters.up(&options).await {
            Err(ClusterError::PortTaken { .. }) if step < PORT_STEPS => step += 1,
            outcome => return outcome,
        }
        options.base_port = Some(DEFAULT_BASE_PORT + step * PORT_STEP);
        options.namesrv_port = Some(DEFAULT_NAMESRV_PORT + step * PORT_STEP);
    }
}
