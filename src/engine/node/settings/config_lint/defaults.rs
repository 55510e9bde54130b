//! Names what a server does by default, and Apache does not, so that a switch or an upgrade holds no surprise.

use std::net::IpAddr;
use std::path::Path;

use super::{Problem, problem};
use rmq_broker::config::keys::BrokerConfig;
use rmq_doctor::rule::Severity;
use rmq_remoting::exporter::Exporter;
use rmq_remoting::tls::TlsSettings;
use rmq_util::addresses::AddressList;

/// A key with the value that it has by default, and with the default of Apache.
type ChangedDefault = (&'static str, String, &'static str);

/// Also considers the file of `tls.config.file`. Another check reports if that cannot be read.
pub fn stricter_tls_defaults(tls: &TlsSettings) -> Vec<ChangedDefault> {
    tls.clone().with_file().map(|tls| tls.stricter_defaults()).unwrap_or_default()
}

/// One note for all defaults that `file` leaves in force, and that differ from those of Apache.
pub fn changed(file: &Path, defaults: &[ChangedDefault]) -> Option<Problem> {
    if defaults.is_empty() {
        return None;
    }
    let ours = Vec::from_iter(defaults.iter().map(|(key, value, _)| format!("{key}={value}")));
    let former = Vec::from_iter(defaults.iter().map(|(key, _, value)| format!("{key}={value}")));
    let found = format!("these defaults differ from Apache's: {}", ours.join(", "));
    let fix = format!("none needed; Apache and rmq 0.1 behave like {}", former.join(", "));
    Some(problem(file, Severity::Note, "changed-default", &found, &fix))
}

/// A note that the server of `file` refuses strangers, unless none can reach it or its settings deal with them.
/// `refused` says what they cannot do.
pub fn strangers(
    file: &Path,
    bind_address: &str,
    trusted_networks: Option<&AddressList>,
    refused: &str,
) -> Option<Problem> {
    if trusted_networks.is_some() || bind_address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
        return None;
    }
    let found = format!("addresses outside the private networks cannot {refused}");
    let fix = "if you use such addresses, set up access control, or list them in trustedNetworks";
    Some(problem(file, Severity::Note, "strangers-refused", &found, fix))
}

/// Notes about the clients that the broker of `file` refuses, and that Apache would serve.
pub fn closed_by_broker(file: &Path, config: &BrokerConfig) -> Vec<Problem> {
    let mut problems = Vec::new();
    let has_accounts = config.acl_enable || config.checks_users();
    if !has_accounts {
        let networks = config.trusted_networks.as_ref();
        problems.extend(strangers(file, &config.bind_address, networks, "use this broker"));
    }
    let has_no_metrics_port = config.metrics_exporter_type == Exporter::Disabled;
    if config.checks_users() && config.monitor_enable && has_no_metrics_port {
        let found = "/metrics on listenPort needs the name and password of a user";
        let fix =
            "give them to Prometheus, or set metricsExporterType=PROM and let it use port 5557";
        problems.push(problem(file, Severity::Note, "metrics-need-user", found, fix));
    }
    let needs_certificates =
        config.tls.clone().with_file().is_ok_and(|tls| tls.demands_certificates());
    let has_slave_port = !config.is_slave() && !config.enable_dleger_commit_log;
    if needs_certificates && has_slave_port && !has_accounts && config.slave_allow_list.is_none() {
        let found = "clients need a certificate, so no slave gets the log: its port has no TLS";
        let fix = "list the slaves in slaveAllowList";
        problems.push(problem(file, Severity::Note, "slaves-refused", found, fix));
    }
    problems
}
