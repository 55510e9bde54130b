//! Recognises local clusters. Prevents the context of a stopped one from reaching other servers that have taken its ports.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::contexts::Context;
use crate::error::{CommandError, CommandResult, Kind};
use rmq_client::session::config::share_a_name_server;
use rmq_cluster::state::DEFAULT_NAME;
use rmq_cluster::{Clusters, Place};
use rmq_node::state_dir::THROWAWAY_VARIABLE;
use rmq_util::text::escaping::quoted;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Fails if `context` belongs to the local cluster `name`, which is stopped, and another server listens
/// at its address. `is_named` says whether the user has named the context for this command.
pub(super) fn refuse_other_cluster(name: &str, context: &Context, is_named: bool) -> CommandResult {
    let clusters = Clusters::from_env();
    let place = Place { name: Some(name.to_owned()), dir: None };
    // Most contexts have no local cluster. The commands for local clusters report damaged settings.
    let Ok(cluster) = clusters.ps(&place) else { return Ok(()) };
    if !context.connects_directly_to(&cluster.namesrv) || !cluster.is_stopped() {
        return Ok(());
    }
    let Some(address) = cluster.namesrv.split(';').find(|address| is_listening(address)) else {
        return Ok(());
    };

    let other = clusters.running_at(address);
    // Without a context, the command would use this address too, for example for `rmq standalone`.
    if other.is_none() && name == DEFAULT_NAME && !is_named {
        return Ok(());
    }

    let (owner, option) = match &other {
        Some(other) => {
            (format!("the local cluster `{other}`"), format!("--context {}", quoted(other)))
        }
        None => ("another server".to_owned(), format!("-n {address}")),
    };
    Err(CommandError::new(Kind::Unreachable, format!("local cluster `{name}` is stopped"))
        .because(format!("its address {address} now belongs to {owner}"))
        .hint(format!(
            "`rmq up --name {}` starts it; {option} selects the other one",
            quoted(name)
        )))
}

/// Whether one of the name servers `namesrv` belongs to a running cluster of `rmq up` or `rmq run`.
pub(super) fn is_local(namesrv: &str) -> CommandResult<bool> {
    let mut views = Clusters::from_env().all()?;
    if let Some(dir) = std::env::var_os(THROWAWAY_VARIABLE) {
        views.extend(Clusters::of_throwaway(dir.as_ref()).all()?);
    }
    Ok(views.iter().any(|view| !view.is_stopped() && share_a_name_server(&view.namesrv, namesrv)))
}

fn is_listening(address: &str) -> bool {
    let Ok(address) = address.parse::<SocketAddr>() else { return false };
    TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok()
}
