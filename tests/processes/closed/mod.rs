//! Sends every request, gRPC call and HTTP route to every port of each kind of server: as a stranger, without
//! an account, and with an account that has no rights. Each is refused, or stands in a list with its reason.
//!
//! The rows come from the tables of the product, and the ports from the sockets of its processes.

mod probes;

use std::collections::BTreeSet;
use std::process::Command;

use procfs::net::TcpState;
use procfs::process::FDTarget;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;

use self::probes::{Caller, GROUP, TOPIC};
use crate::support::node_process::{self, NodeProcess, ON_ANY_DISK};
use crate::support::ports::{free_port, free_ports};
use crate::support::slots::ClusterSlot;
use crate::support::waiting::until;

const STRANGER: &str = "203.0.113.7";
const NEIGHBOUR: &str = "10.9.8.7";
const BALANCER: &str = "trustedBalancers=127.0.0.1";
const ADMIN: &str = r#"{"username":"operator","password":"operator-secret"}"#;

/// Rows that are served, each with the reason.
type Exceptions = [(&'static str, &'static str)];

const FOR_EVERYBODY: &Exceptions = &[
    ("GET /healthz", "probes of Kubernetes and of load balancers have no account"),
    ("GET /readyz", "likewise"),
];
const ROUTES: &Exceptions = &[
    ("GET_ROUTEINFO_BY_TOPIC", "a client finds a broker before it can show its account"),
    ("GET_BROKER_CLUSTER_INFO", "likewise"),
];
const BEFORE_A_LOGIN: &Exceptions = &[
    ("GET /sign-in", "the form of the login"),
    ("GET /console.js", "the same for every user"),
    ("51120", "a proxy names its client; without an administrator's signature, no address counts"),
];
const FOR_EACH_ACCOUNT: &Exceptions = &[
    ("HEART_BEAT", "a producer names no topic in it"),
    ("UNREGISTER_CLIENT", "likewise"),
    ("Heartbeat", "it fails for a client whose settings were refused"),
    ("NotifyClientTermination", "a client ends its own session"),
    ("GET_KV_CONFIG", "name servers keep the order of topics there, which routes show too"),
    (
        "GET_NAMESRV_CONFIG",
        "it has no secrets, and commands learn the abilities of a name server from it",
    ),
    ("GET_BROKER_MEMBER_GROUP", "the addresses of brokers, as in routes"),
    ("SURVEY_NAMESRV", "commands learn from it which brokers a route lacks"),
];
/// What name servers and controllers show in a private network. They have no accounts.
const FOR_NEIGHBOURS: &Exceptions = &[
    ("GET /metrics", "these have no names of topics or groups, or a port of their own"),
    ("1005", "the addresses of the controllers"),
    ("1006", "the states of the pairs"),
    ("1010", "the settings of a controller, which have no secrets"),
];

struct Server {
    kind: &'static str,
    process: NodeProcess,
}

impl Server {
    fn ports(&self) -> BTreeSet<u16> {
        let process = self.process.process();
        let sockets = BTreeSet::from_iter(process.fd().unwrap().flatten().filter_map(|file| {
            if let FDTarget::Socket(inode) = file.target { Some(inode) } else { None }
        }));
        let all = process.tcp().unwrap().into_iter();
        let own = all.filter(|it| it.state == TcpState::Listen && sockets.contains(&it.inode));
        own.map(|socket| socket.local_address.port()).collect()
    }
}

/// A name server, a controller, a master, a pair, a proxy and a standalone server, with
/// all the ports that they can have.
struct Servers {
    all: Vec<Server>,
    namesrv: u16,
    master: u16,
    /// The ports for metrics, and that of the proxy in the master.
    metrics: BTreeSet<u16>,
    standalone: u16,
    home: tempfile::TempDir,
    _slot: ClusterSlot,
}

impl Servers {
    fn start(has_accounts: bool) -> Self {
        let slot = ClusterSlot::take();
        let home = tempfile::tempdir().unwrap();
        let [namesrv, second, controller, master, member, standalone] = free_ports();
        let [grpc, remoting, partner, stable, other_stable, proxy, proxy_grpc] = free_ports();
        let [of_master, of_proxy] = free_ports();
        let dir = home.path();
        let address = format!("127.0.0.1:{namesrv}");
        let words = |text: String| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let protection = |text: String| if has_accounts { words(text) } else { Vec::new() };
        let accounts =
            protection(format!("authorizationEnabled=true initAuthenticationUser={ADMIN}"));
        let writers = protection("writeAllowList=127.0.0.1".to_owned());
        let in_cluster = format!("namesrvAddr={address} mappedFileSizeCommitLog=1048576");

        let mut all = Vec::new();
        let mut start = |kind, mut command: Command, port, settings: &[&[String]]| {
            let settings = settings.iter().copied().flatten().map(String::as_str);
            for setting in settings.chain([BALANCER]) {
                command.args(["--set", setting]);
            }
            all.push(Server { kind, process: NodeProcess::spawn(&mut command).listening(port) });
        };
        let broker = |port, name: &str| {
            node_process::broker(dir, port, &dir.join(name), &[format!("brokerName={name}")])
        };

        let own = words(format!("otherListenPorts={second}"));
        start("name server", node_process::name_server(dir, namesrv), namesrv, &[&own, &writers]);
        let command = node_process::controller(dir, controller, &dir.join("controller"));
        start("controller", command, controller, &[&writers]);
        let own = words(format!(
            "{in_cluster} grpcServerPort={grpc} remotingListenPort={remoting} \
             metricsExporterType=PROM metricsPromExporterPort={of_master}"
        ));
        start("master", broker(master, "broker-a"), master, &[&own, &accounts]);
        for (port, own_stable) in [(member, stable), (partner, other_stable)] {
            let own = words(format!(
                "{in_cluster} brokerName=broker-b enableControllerMode=true \
                 controllerAddr=127.0.0.1:{controller} groupAddress=127.0.0.1:{stable} \
                 groupListenPort={own_stable}"
            ));
            start("member", broker(port, &format!("member-{port}")), port, &[&own, &accounts]);
        }

        let mut command = node_process::command(dir);
        command.args(["standalone", "--bind", "127.0.0.1", "--port", &standalone.to_string()]);
        command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::piped());
        let store = dir.join("standalone");
        let own = words(format!(
            "storePathRootDir={} mappedFileSizeCommitLog=1048576 maxHashSlotNum=500 maxIndexNum=2000 {}",
            store.display(),
            ON_ANY_DISK.join(" ")
        ));
        start("standalone", command, standalone, &[&own, &accounts]);

        let mut command = node_process::command(dir);
        command.args(["proxy", "-n", &address]);
        command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::piped());
        let own = words(format!(
            "bindAddress=127.0.0.1 remotingListenPort={proxy} grpcServerPort={proxy_grpc} \
             metricsExporterType=PROM metricsPromExporterPort={of_proxy}"
        ));
        start("proxy", command, of_proxy, &[&own]);

        let metrics = [of_master, of_proxy, remoting].into();
        let servers = Self { all, namesrv, master, metrics, standalone, home, _slot: slot };
        for (port, brokers) in [(namesrv, 3), (standalone, 1)] {
            servers.run(port, &format!("cluster health --wait 20s --brokers {brokers}"));
            servers.run(port, &format!("topic create {TOPIC}"));
            servers.run(port, &format!("group create {GROUP}"));
            if has_accounts {
                servers.run(port, "acl set guest --secret guest-secret");
            }
        }
        let own = Caller { address: "127.0.0.1", account: None };
        until("the proxy is ready", || own.status_of(proxy, "GET", "/readyz") == Some(200));
        servers
    }

    /// Runs a command as the administrator, at the name server on `port`. Returns its output.
    fn output(&self, port: u16, line: &str) -> std::process::Output {
        let mut command = node_process::command(self.home.path());
        command.args(line.split(' ')).args(["-n", &format!("127.0.0.1:{port}")]);
        command.args(["--access-key", "operator", "--secret-key", "operator-secret"]);
        command.output().unwrap()
    }

    fn run(&self, port: u16, line: &str) {
        let output = self.output(port, line);
        assert!(output.status.success(), "{line}: {output:?}");
    }

    /// Fails if a port serves `caller` anything that `exceptions` do not list for its kind of server and port.
    fn assert_closed(&self, caller: &Caller, exceptions: impl Fn(&str, u16) -> Vec<&'static str>) {
        let mut findings = Vec::new();
        for server in &self.all {
            // The protocol of slaves cannot report an address. `broker/acl.rs` tests its port.
            for port in server.ports().into_iter().filter(|port| *port != self.master + 1) {
                let mut served = caller.served_at(port);
                for exception in exceptions(server.kind, port) {
                    served.remove(exception);
                }
                if !served.is_empty() {
                    findings.push(format!(
                        "{} on port {port}: {} {served:?}",
                        server.kind,
                        served.len()
                    ));
                }
            }
        }
        let account = caller.account.as_ref().map(|account| &account.access_key);
        let who = format!("{account:?} at {}", caller.address);
        assert!(findings.is_empty(), "served to {who}:\n{}", findings.join("\n"));
    }
}

fn rows(lists: &[&Exceptions]) -> Vec<&'static str> {
    lists.iter().copied().flatten().map(|(row, _reason)| *row).collect()
}

#[test]
fn without_access_control_a_stranger_gets_only_routes() {
    let servers = Servers::start(false);
    let stranger = Caller { address: STRANGER, account: None };
    servers.assert_closed(&stranger, |kind, _| match kind {
        "name server" | "standalone" => rows(&[FOR_EVERYBODY, ROUTES]),
        _ => rows(&[FOR_EVERYBODY]),
    });

    let doctor = servers.output(servers.namesrv, "doctor -o json");
    let findings = String::from_utf8(doctor.stdout).unwrap();
    // The name server and three brokers. The leader of the pair is no longer registered as a follower.
    assert_eq!(findings.matches(&format!("trustedNetworks={STRANGER}")).count(), 4, "{findings}");

    let neighbour = Caller { address: NEIGHBOUR, account: None };
    for port in [servers.master, servers.standalone] {
        assert_eq!(
            neighbour.ask(port, Request::of(RequestCode::GetBrokerConfig)),
            ResponseCode::Success
        );
    }
}

#[test]
fn a_trusted_network_has_no_strangers() {
    let port = free_port();
    let home = tempfile::tempdir().unwrap();
    let mut command = node_process::name_server(home.path(), port);
    command.args(["--set", BALANCER, "--set", "trustedNetworks=203.0.113.0/29"]);
    let _server = NodeProcess::spawn(&mut command).listening(port);
    for (address, code) in
        [(STRANGER, ResponseCode::Success), ("203.0.113.8", ResponseCode::NoPermission)]
    {
        let caller = Caller { address, account: None };
        assert_eq!(caller.ask(port, Request::of(RequestCode::GetNamesrvConfig)), code);
    }
}

#[test]
fn with_access_control_nothing_is_served_without_a_right() {
    let servers = Servers::start(true);
    let reads_of_name_servers = RequestCode::ALL.iter().filter(|code| {
        use rmq_protocol::request::namesrv_access::NamesrvAccess::{List, Read};
        matches!(code.namesrv_access(), Some(Read | List))
    });
    let reads_of_name_servers = Vec::from_iter(reads_of_name_servers.map(|code| code.name()));

    let guest = Credentials::new("guest", "guest-secret");
    let guessing = Credentials::new("operator", "guessed");
    for (address, account) in
        [(STRANGER, None), (NEIGHBOUR, Some(guessing)), (NEIGHBOUR, Some(guest.clone()))]
    {
        let is_guest = account.as_ref() == Some(&guest);
        servers.assert_closed(&Caller { address, account }, |kind, port| {
            let mut served = rows(&[FOR_EVERYBODY]);
            match kind {
                "name server" | "controller" if address == NEIGHBOUR => {
                    served.extend(rows(&[ROUTES, FOR_NEIGHBOURS]));
                    served.extend(&reads_of_name_servers);
                }
                "name server" => served.extend(rows(&[ROUTES])),
                "standalone" | "proxy" => served.extend(rows(&[ROUTES, BEFORE_A_LOGIN])),
                _ => served.extend(rows(&[BEFORE_A_LOGIN])),
            }
            if address == NEIGHBOUR && (kind == "proxy" || servers.metrics.contains(&port)) {
                served.extend(rows(&[FOR_NEIGHBOURS]));
            }
            if is_guest && !["name server", "controller"].contains(&kind) {
                served.extend(rows(&[FOR_EACH_ACCOUNT]));
            }
            served
        });
    }

    // The same ports serve an administrator, wherever it is.
    let operator = Some(Credentials::new("operator", "operator-secret"));
    let far = Caller { address: STRANGER, account: operator.clone() };
    let near = Caller { address: NEIGHBOUR, account: operator };
    for port in [servers.master, servers.standalone] {
        assert_eq!(far.ask(port, Request::of(RequestCode::GetBrokerConfig)), ResponseCode::Success);
        assert_eq!(near.status_of(port, "GET", "/metrics"), Some(200));
    }
}

#[test]
fn commands_for_messages_need_only_the_routes_of_a_name_server() {
    let home = tempfile::tempdir().unwrap();
    let [namesrv, for_routes, broker] = free_ports();
    let mut command = node_process::name_server(home.path(), namesrv);
    for key in ["otherListenPorts", "routesOnlyPorts"] {
        command.args(["--set", &format!("{key}={for_routes}")]);
    }
    let _namesrv = NodeProcess::spawn(&mut command).listening(for_routes);
    let settings =
        [format!("namesrvAddr=127.0.0.1:{namesrv}"), "mappedFileSizeCommitLog=1048576".to_owned()];
    let mut command =
        node_process::broker(home.path(), broker, &home.path().join("store"), &settings);
    let _broker = NodeProcess::spawn(&mut command).listening(broker);

    let run = |port: u16, line: &str| {
        let mut command = node_process::command(home.path());
        command.args(line.split(' ')).args(["-n", &format!("127.0.0.1:{port}")]).output().unwrap()
    };
    assert!(run(namesrv, "cluster health --wait 60s --brokers 1").status.success());
    for line in ["produce Orders hello", "consume Orders --group billing --from first --count 1"] {
        let output = run(for_routes, line);
        assert!(output.status.success(), "{line}: {output:?}");
    }
    assert_eq!(run(for_routes, "kv put notes a b").status.code(), Some(6));
}
