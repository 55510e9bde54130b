//! Prints how to use a cluster that has started, and the effects of a change of its shape.

use crate::local::nodes::selection::Local;
use rmq_cli::contexts::Context;
use rmq_cli::contexts::context_of_environment;
use rmq_cli::invocation::{Cli, name_servers_of_environment};
use rmq_cli::values::counted;
use rmq_client::session::config::share_a_name_server;
use rmq_cluster::secure::Access;
use rmq_cluster::{Plan, PlannedNode, Spec, UpView};
use rmq_node::NodeKind;
use rmq_node::offline_store::{MessageCount, StoreOptions};
use rmq_util::text::escaping::quoted;

/// The commands that are suggested after the start.
const NEXT: [&str; 5] = [
    "rmq produce TopicTest 'hello %i' --count 3",
    "rmq consume TopicTest --from first --exit-at-end",
    "rmq cluster list",
    "rmq logs -f",
    "rmq down",
];

/// Returns the text that says which nodes were started, and at which addresses clients and browsers
/// reach the cluster.
pub(super) fn summary(view: &UpView, spec: &Spec) -> String {
    let state = match view.started.as_slice() {
        [] => "All nodes were already running".to_owned(),
        started => format!("Started {} in {} ms", started.join(", "), view.took_ms),
    };
    let name = &view.cluster.name;
    let console = view.cluster.console.as_ref();
    let console = console.map(|address| format!("\nWeb console: {address}")).unwrap_or_default();
    let namesrv = &view.cluster.namesrv;
    let broker = view.cluster.nodes.iter().find(|node| node.kind == NodeKind::Broker);
    let endpoint = broker.map_or("-", |broker| &broker.address);

    let mut failover = String::new();
    if spec.has_failover() {
        failover = format!(
            "\n  Clients stall if this broker fails, or if any broker freezes. To avoid that,\
             \n  start a proxy, and use its port 9081 as the endpoint:\
             \n  rmq proxy -n {} --set grpcServerPort=9081 --set remotingListenPort=0",
            quoted(namesrv)
        );
    }

    format!(
        "\n{state}. Current context: {name} ({namesrv})\n\
         Name server for remoting clients: {namesrv}\n\
         Endpoint for gRPC clients: {endpoint}{failover}{console}"
    )
}

/// The lines with which a Java client connects to a secure cluster.
pub(super) fn java_lines(access: &Access) -> String {
    let Access { username, password, authority, .. } = access;
    let trust = format!("-Dtls.client.trustCertPath={}", authority.display());
    let lines = [
        "\nA Java client needs these options of the JVM:",
        "  -Dtls.enable=true -Dtls.test.mode.enable=false -Dtls.client.authServer=true",
        &format!("  {}", quoted(&trust)),
        "Its producers and consumers sign with the account of the administrator:",
        "  new AclClientRPCHook(",
        &format!("      new SessionCredentials({username:?}, {password:?}))"),
    ];
    lines.join("\n")
}

/// Suggests commands for the cluster of the current context, which is called `name`.
pub(super) fn suggest_commands(cli: &Cli, name: &str, context: &Context) {
    let namesrv_warning = match name_servers_of_environment() {
        Some(exported) if !share_a_name_server(&exported, &context.namesrv) => Some(format!(
            "NAMESRV_ADDR is {exported}, so commands without --context use that cluster"
        )),
        Some(_) if context.tls || context.access_key.is_some() => Some(
            "NAMESRV_ADDR is set, so commands need --context for TLS and the account".to_owned(),
        ),
        _ => None,
    };

    let warning = match context_of_environment() {
        Some(other) if other != name => {
            Some(format!("RMQ_CONTEXT is {other}, so commands without --context use that cluster"))
        }
        _ => namesrv_warning,
    };

    let mut option = String::new();
    if let Some(warning) = warning {
        cli.out.warn(&warning);
        option = format!(" --context {name}");
    }
    let next = NEXT.map(|command| format!("\n  {command}{option}"));
    cli.out.note(&format!("\nNext:{}", next.concat()));
}

/// Warns about stores that the `earlier` settings used, and that the cluster does not use `now`.
pub(super) fn warn_of_hidden_messages(cli: &Cli, earlier: &Spec, now: &Local) {
    // A cluster with invalid settings has never run.
    let Ok(old) = Plan::new(earlier) else { return };
    let mut lines = Vec::new();
    let mut seen = Vec::new();
    for node in &old.nodes {
        let Some(name) = node.broker_name.as_ref().filter(|name| !seen.contains(name)) else {
            continue;
        };
        seen.push(name);
        let mut copies = old.nodes.iter().filter(|copy| copy.broker_name == node.broker_name);
        if !copies.any(|copy| now.view.nodes.iter().any(|new| new.store == copy.store)) {
            lines.extend(content_of(node).map(|content| format!("\n  {name}: {content}")));
        }
    }

    if !lines.is_empty() {
        let option = now.option();
        cli.out.warn(&format!(
            "the new shape hides the stores of these brokers:{}\n\
             To get the messages back: `rmq down {option}`, then `rmq up {option} {}`",
            lines.concat(),
            earlier.layout_options()
        ));
    }
}

/// Describes how many messages the store of `node` has; `None` if there is no store.
fn content_of(node: &PlannedNode) -> Option<String> {
    let dir = node.store.clone().filter(|dir| dir.exists())?;
    let store = StoreOptions { dir, ..StoreOptions::default() }.open();
    Some(match store.and_then(|store| Ok(store.count_messages()?)) {
        Ok(MessageCount::Exact(count)) => counted(count, "message"),
        Ok(MessageCount::AtLeast(count)) => format!("at least {}", counted(count, "message")),
        Err(error) => format!("its messages cannot be counted: {error}"),
    })
}
