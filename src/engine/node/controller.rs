//! Runs a controller: beside a name server, or as a process of its own. Both read the keys of a name
//! server.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use super::host::signals::StopSignals;
use super::run_dir::{self, Announcement, Registration};
use super::settings::Warning;
use super::{Role, StartError};
use crate::engine::controller::{self, Controller, ControllerSettings};
use crate::engine::namesrv::config::{AddedKeys, ControllerType, NamesrvConfig, user_home};
use crate::engine::remoting::tls::ServerTls;
use crate::engine::util::addresses::listening::bindable;

/// Name in the run record of a controller, whose role is that of a name server.
pub(crate) const NODE_NAME: &str = "controller";
/// The port of a controller whose configuration lists no controllers.
const DEFAULT_PORT: u16 = 9878;

/// The ids and addresses of all controllers.
type Peers = Vec<(String, String)>;

/// Returns the controllers in the keys of Apache's DLedger, and the id of this one.
fn dledger_peers(keys: &AddedKeys) -> Result<(Peers, String), String> {
    let own = keys.controller_dleger_self_id.clone().unwrap_or_else(|| "n0".to_owned());
    let mut peers = Peers::new();
    for peer in listed(keys.controller_dleger_peers.as_deref(), ';') {
        let (id, address) = peer.split_once('-').ok_or_else(|| {
            format!("controllerDLegerPeers must be n0-HOST:PORT;n1-HOST:PORT;..., found `{peer}`")
        })?;
        peers.push((id.to_owned(), address.to_owned()));
    }
    if !peers.is_empty() && !peers.iter().any(|(id, _)| *id == own) {
        return Err(format!(
            "controllerDLegerSelfId must be one of controllerDLegerPeers, found `{own}`"
        ));
    }
    Ok((peers, own))
}

/// Like [`dledger_peers`]. Two lists of jRaft have the controllers in the same order.
fn jraft_peers(keys: &AddedKeys) -> Result<(Peers, String), String> {
    let own = keys.jraft_server_id.as_deref().unwrap_or_default();
    let servers = listed(keys.jraft_init_conf.as_deref(), ',');
    let addresses = listed(keys.jraft_controller_rpc_addr.as_deref(), ',');
    let place = servers.iter().position(|server| *server == own);
    let place = place.filter(|_| servers.len() == addresses.len()).ok_or(
        "jRaftServerId must be one of jRaftInitConf, and jRaftControllerRPCAddr must have an address for each of them",
    )?;
    let peers = addresses.iter().enumerate().map(|(at, own)| (format!("n{at}"), (*own).to_owned()));
    Ok((peers.collect(), format!("n{place}")))
}

fn listed(text: Option<&str>, separator: char) -> Vec<&str> {
    let parts = text.unwrap_or_default().split(separator).map(str::trim);
    parts.filter(|part| !part.is_empty()).collect()
}

/// `port` overrides the configuration. The error says what is wrong with the keys.
pub(super) fn settings(
    config: &NamesrvConfig,
    keys: &AddedKeys,
    port: Option<u16>,
) -> Result<ControllerSettings, String> {
    let ((peers, own_id), group) = match keys.controller_type {
        ControllerType::DLedger => (dledger_peers(keys)?, &keys.controller_dleger_group),
        ControllerType::JRaft => (jraft_peers(keys)?, &keys.jraft_group_id),
    };
    if !own_id.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(format!("controllerDLegerSelfId must be a name like n0, found `{own_id}`"));
    }
    let listed_port = match peers.iter().find(|(id, _)| *id == own_id) {
        Some((_, address)) => {
            let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
            port.ok_or_else(|| format!("a controller must be HOST:PORT, found `{address}`"))?
        }
        None => DEFAULT_PORT,
    };
    let bind = &config.bind_address;
    let bind: IpAddr =
        bind.parse().map_err(|_| format!("bindAddress must be an IP address, found `{bind}`"))?;
    let default_store = || user_home().join(format!("{}Controller", keys.controller_type));
    let store: PathBuf = keys.controller_store_path.clone().unwrap_or_else(default_store);
    Ok(ControllerSettings {
        listen: SocketAddr::new(bindable(bind), port.unwrap_or(listed_port)),
        // The files of Apache's controller stay beside it.
        dir: store.join(format!("rmq-{own_id}")),
        writers: config.write_allow_list.clone(),
        group: group.clone(),
        own_id,
        peers,
        config_text: keys.to_text(),
    })
}

pub(super) async fn start(
    config: &NamesrvConfig,
    keys: &AddedKeys,
    port: Option<u16>,
) -> Result<Controller, StartError> {
    let settings = settings(config, keys, port).map_err(StartError::UnknownKeys)?;
    let tls = config.tls.clone().with_file().and_then(ServerTls::open);
    let tls = tls.map_err(|error| StartError::Role(error.into()))?;
    let address = settings.listen;
    let path = settings.dir.clone();
    Controller::start(settings, tls).await.map_err(|error| match error {
        controller::StartError::Folder(source) => StartError::File { path, source },
        controller::StartError::Listen(source) => StartError::listen("controller", address, source),
    })
}

/// A controller without a name server.
pub(crate) struct ControllerNode {
    controller: Controller,
    signals: StopSignals,
    _record: Option<Registration>,
}

/// The configuration of a controller, with the file that it comes from.
pub(crate) struct ControllerConfig {
    pub config: NamesrvConfig,
    pub keys: AddedKeys,
    pub file: Option<PathBuf>,
    pub port: Option<u16>,
    pub warnings: Vec<Warning>,
}

impl ControllerNode {
    /// Starts the controller and registers it in the run directory.
    pub(crate) async fn start(loaded: &ControllerConfig) -> Result<Self, StartError> {
        let signals = StopSignals::new().map_err(|error| StartError::Role(error.into()))?;
        let controller = start(&loaded.config, &loaded.keys, loaded.port).await?;
        let record = run_dir::announce(Announcement {
            role: Role::Namesrv,
            name: NODE_NAME.to_owned(),
            broker_id: None,
            address: run_dir::reachable(controller.local_addr()).to_string(),
            listens: vec![controller.local_addr().to_string()],
            store: None,
            config: loaded.file.as_deref(),
            console: None,
        });
        Ok(Self { controller, signals, _record: record })
    }

    /// Serves until SIGTERM or SIGINT. Returns the name of the signal.
    pub(crate) async fn run(mut self) -> &'static str {
        let signal = self.signals.next().await;
        self.controller.stop().await;
        signal
    }
}

#[cfg(test)]
mod tests {
    use super::{AddedKeys, NamesrvConfig, settings};
    use crate::engine::util::properties::parse;

    fn port_and_folder(text: &str) -> Result<(u16, String), String> {
        let mut keys = AddedKeys::default();
        for line in parse(&format!("controllerStorePath=/c\n{text}")) {
            keys.set(&line.key, &line.value).unwrap();
        }
        let found = settings(&NamesrvConfig::default(), &keys, None)?;
        Ok((found.listen.port(), found.dir.display().to_string()))
    }

    #[test]
    fn both_kinds_of_apache_controllers_name_the_port() {
        let dledger = "controllerDLegerPeers=n0-a:1;n1-my-host:2\ncontrollerDLegerSelfId=n1";
        let jraft = "controllerType=jRaft\njRaftServerId=b:8\njRaftInitConf=a:8,b:8\n\
                     jRaftControllerRPCAddr=a:1,b:2";
        for text in [dledger, jraft] {
            assert_eq!(port_and_folder(text), Ok((2, "/c/rmq-n1".to_owned())));
        }
        assert_eq!(port_and_folder(""), Ok((9878, "/c/rmq-n0".to_owned())));
    }

    #[test]
    fn keys_that_name_no_port_are_refused() {
        for text in [
            "controllerDLegerPeers=n1-a:1",
            "controllerDLegerPeers=a:1",
            "controllerDLegerPeers=n0-a",
            "controllerDLegerSelfId=../n0",
            "controllerType=jRaft",
        ] {
            assert!(port_and_folder(text).is_err(), "{text}");
        }
    }
}
