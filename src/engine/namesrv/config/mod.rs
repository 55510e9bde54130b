//! Checks the configuration of a name server, and handles the requests that change (request code 318) or
//! read (319) it. `keys.rs` has the table of its keys.

pub mod controllers;
pub mod keys;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;

use self::controllers::Controllers;
use crate::{NameServer, StartError};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::availability::{ABILITIES, REMEMBER_BROKERS, with_abilities};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_remoting::gate::{Gate, Writers};
use rmq_remoting::tls::{ServerTls, TlsError};
use rmq_util::addresses::listening::{bindable, overlap};
use rmq_util::addresses::strangers::NamedAddresses;
use rmq_util::config_keys::running::ChangedKeys;
use rmq_util::config_keys::values::named_value;
use rmq_util::config_keys::{ConfigValue, apache};
use rmq_util::platform;
use rmq_util::{properties, text_file};

named_value! {
    /// The consensus library of Apache's controllers. In rmq, it only selects which keys are read.
    #[non_exhaustive]
    ControllerType, "DLedger or jRaft", str::eq_ignore_ascii_case,
    /// `controllerDLegerPeers` lists the controllers.
    DLedger "DLedger",
    /// `jRaftControllerRPCAddr` lists them.
    JRaft "jRaft"
}

/// Ports, separated by `;`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortList(Vec<u16>);

impl ConfigValue for PortList {
    const EXPECTED: &'static str = "ports separated by `;`";
    // Clients could not connect to a port that was left out.
    const STRICT: bool = true;

    fn parse(text: &str) -> Option<Self> {
        text.split(';').map(|port| port.trim().parse::<u16>().ok()).collect::<Option<_>>().map(Self)
    }

    fn text(&self) -> Option<String> {
        Some(self.0.iter().map(u16::to_string).collect::<Vec<_>>().join(";"))
    }
}

pub fn user_home() -> PathBuf {
    platform::home_folder().unwrap_or_else(std::env::temp_dir)
}

impl keys::NamesrvConfig {
    /// The gate for the ports of the name server and of its controller.
    pub fn gate(&self) -> Arc<Gate> {
        let mut named = NamedAddresses::default();
        named.add_lists([&self.trusted_networks, &self.write_allow_list]);
        named.add_servers([&self.bind_address]);
        if let Ok(controllers) = Controllers::read(self) {
            named.add_servers(controllers.peers.iter().map(|(_, address)| address));
        }
        Gate::new(self.trusted_balancers.clone(), move || named.clone())
    }

    /// Whether `port` serves nothing but routes.
    pub(super) fn is_for_routes_only(&self, port: u16) -> bool {
        self.routes_only_ports.as_ref().is_some_and(|ports| ports.0.contains(&port))
    }

    pub fn writers(&self) -> Writers {
        Writers {
            list: self.write_allow_list.clone(),
            need_certificate: self.write_needs_certificate,
        }
    }

    /// Reads the files of TLS. Fails if changes need a certificate that the server would not verify.
    pub fn open_tls(&self) -> Result<Arc<ServerTls>, TlsError> {
        let tls = ServerTls::open(self.tls.clone().with_file()?)?;
        if self.write_needs_certificate && !tls.checks_clients() {
            let key = "tls.server.trustCertPath, and no setting that switches its use off";
            return Err(TlsError::Missing { key, because: "writeNeedsCertificate=true" });
        }
        Ok(tls)
    }

    /// The addresses on which to listen. The first one is that of `listenPort`.
    pub(super) fn addresses(&self) -> Result<Vec<SocketAddr>, StartError> {
        let bind: Result<IpAddr, _> = self.bind_address.parse();
        let bind = bind.map_err(|_| StartError::BindAddress(self.bind_address.clone()))?;
        let others = self.other_listen_ports.iter().flat_map(|ports| &ports.0);
        let ports = std::iter::once(&self.listen_port).chain(others);
        Ok(ports.map(|port| SocketAddr::new(bindable(bind), *port)).collect())
    }

    /// The addresses of the name server and of its controller. Fails if the keys of the controller
    /// are wrong, or if two addresses have the same port.
    fn needed_addresses(&self) -> Result<Vec<SocketAddr>, String> {
        let mut addresses = self.addresses().map_err(|error| error.to_string())?;
        if self.enable_controller_in_namesrv {
            let port = Controllers::read(self)?.own_port;
            addresses.push(SocketAddr::new(addresses[0].ip(), port));
        }
        for (at, address) in addresses.iter().enumerate() {
            if addresses[..at].iter().any(|other| overlap(*other, *address)) {
                return Err(format!(
                    "port {} is given twice: listenPort, otherListenPorts and a controller need different ports",
                    address.port()
                ));
            }
        }
        Ok(addresses)
    }

    /// Checks that a name server could listen with this configuration. A port in use is accepted,
    /// because this name server may be the one that uses it.
    fn check_start(&self) -> Result<(), String> {
        for address in self.needed_addresses()? {
            if let Err(source) = TcpListener::bind(address)
                && source.kind() != io::ErrorKind::AddrInUse
            {
                return Err(StartError::Listen { address, source }.to_string());
            }
        }
        Ok(())
    }
}

/// Keys that UPDATE_NAMESRV_CONFIG (318) cannot change, with the remark of the refusal. The remark
/// for paths is from Apache 4.9.7, and the remark for the black list is from later versions.
const FIXED_KEYS: &[(&str, &str)] = &[
    ("configStorePath", "Can not update config path"),
    ("kvConfigPath", "Can not update config path"),
    ("controllerStorePath", "Can not update config path"),
    ("configBlackList", "Can not update config in black list."),
    ("rocketmqHome", "Can not update config in black list."),
    // Otherwise any client could lock out all others.
    ("writeAllowList", "writeAllowList can only be changed in the file of the name server"),
    (
        "writeNeedsCertificate",
        "writeNeedsCertificate can only be changed in the file of the name server",
    ),
    ("routesOnlyPorts", "routesOnlyPorts can only be changed in the file of the name server"),
    ("trustedNetworks", "trustedNetworks can only be changed in the file of the name server"),
    ("trustedBalancers", "trustedBalancers can only be changed in the file of the name server"),
];

/// GET_NAMESRV_CONFIG.
pub fn get(server: &NameServer, _: &Arc<Connection>, request: &Frame) -> Response {
    let wants_abilities = matches!(request.fields().get(ABILITIES), Ok(Some(_)));
    let fields = with_abilities(FieldList::default(), wants_abilities, &[REMEMBER_BROKERS]);
    let reply = Response::with_body(server.config.current().to_text());
    if wants_abilities { reply.and_fields(fields) } else { reply }
}

/// UPDATE_NAMESRV_CONFIG: applies all known keys, and saves them in `configStorePath`. Refuses
/// invalid values, which Apache ignores without an error.
pub fn update(server: &NameServer, connection: &Arc<Connection>, request: &Frame) -> Response {
    let given = properties::parse(&String::from_utf8_lossy(request.body()));
    let listed = server.config.current().config_black_list.clone().unwrap_or_default();
    let listed = listed.split(';').map(|key| (key.trim(), "Can not update config in black list."));
    for (key, remark) in listed.chain(FIXED_KEYS.iter().map(|(key, remark)| (*key, *remark))) {
        if given.iter().any(|property| property.key == key) {
            return Response::refuse(ResponseCode::NoPermission, remark);
        }
    }

    let refuse = |remark: String| Response::refuse(ResponseCode::SystemError, remark);
    // Refuses a setting of Apache that asks for a feature that rmq lacks.
    if let Some(setting) =
        apache::NAMESRV.unsupported(given.iter().map(|line| (&*line.key, &*line.value))).pop()
    {
        return refuse(setting.to_string());
    }

    let mut change =
        match server.config.change(&given, keys::NamesrvConfig::KEYS, keys::NamesrvConfig::set) {
            Ok(change) => change,
            Err(error) => return refuse(error.to_string()),
        };
    // Settings that only Apache uses are saved too.
    change.accept_unused(&given, &apache::NAMESRV);
    let at_start = change.keys.at_start.join(", ");
    if !at_start.is_empty()
        && let Err(problem) = change.next_start.check_start()
    {
        return refuse(format!("the name server could not start with this: {problem}"));
    }

    let path = &change.next_start.config_store_path;
    let saved = match change.save(path) {
        // The first change creates the file, with the whole configuration.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            text_file::replace(path, &change.next_start.to_text())
        }
        saved => saved,
    };
    if let Err(error) = saved {
        return refuse(format!("cannot write {}: {error}", path.display()));
    }

    let values = change.entries.iter().map(|(key, value)| format!("{key}={value}"));
    let keys = &change.keys;
    let values = Vec::from_iter(values).join(", ");
    tracing::info!(%keys, values, peer = %connection.peer(), "configuration changed");

    // The remark lists only the keys that a client cannot read back. So the usual response has no
    // remark, as with Apache.
    let shown = properties::parse(&change.current.to_text());
    let not_shown = |keys: &[String]| -> Vec<String> {
        keys.iter().filter(|key| properties::value(&shown, key).is_none()).cloned().collect()
    };
    let hidden = ChangedKeys {
        live: not_shown(&keys.live),
        at_start: keys.at_start.clone(),
        unused: not_shown(&keys.unused),
        ..ChangedKeys::default()
    }
    .to_string();
    change.apply();

    // Cached routes may be outdated, because `orderMessageEnable` changes their content.
    server.routes.write().touch();
    let remark = if hidden.is_empty() { None } else { Some(hidden.into()) };
    Response { remark, ..Response::success() }
}
