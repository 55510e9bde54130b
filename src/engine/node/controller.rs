//! Runs a controller: beside a name server, or as a process of its own. Both read the keys of a name
//! server.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use super::host::signals::StopSignals;
use super::run_dir::{self, Registration, StartedNode};
use super::settings::Warning;
use super::{NodeKind, StartError};
use rmq_consensus::controller::{self, Controller, ControllerSettings};
use rmq_namesrv::config::controllers::Controllers;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_namesrv::config::user_home;
use rmq_util::addresses::listening::bindable;

/// Returns the settings of the controller. `port` overrides the configuration. The error describes
/// the invalid key.
pub(super) fn settings(
    config: &NamesrvConfig,
    port: Option<u16>,
) -> Result<ControllerSettings, String> {
    let Controllers { peers, own_id, own_port, group } = Controllers::read(config)?;
    let bind = &config.bind_address;
    let bind: IpAddr =
        bind.parse().map_err(|_| format!("bindAddress must be an IP address, found `{bind}`"))?;
    let default_store = || user_home().join(format!("{}Controller", config.controller_type));
    let store: PathBuf = config.controller_store_path.clone().unwrap_or_else(default_store);
    Ok(ControllerSettings {
        listen: SocketAddr::new(bindable(bind), port.unwrap_or(own_port)),
        // The files of Apache's controller stay beside it.
        dir: store.join(format!("rmq-{own_id}")),
        writers: config.writers(),
        group,
        own_id,
        peers,
        config_text: config.optional_keys_to_text(),
    })
}

pub(super) async fn start(
    config: &NamesrvConfig,
    port: Option<u16>,
) -> Result<Controller, StartError> {
    let settings = settings(config, port).map_err(StartError::UnknownKeys)?;
    let tls = config.open_tls().map_err(|error| StartError::Role(error.into()))?;
    let address = settings.listen;
    let path = settings.dir.clone();
    Controller::start(settings, tls, config.gate()).await.map_err(|error| match error {
        controller::StartError::Folder(source) => StartError::File { path, source },
        controller::StartError::Listen(source) => StartError::listen("controller", address, source),
    })
}

/// A controller without a name server.
pub struct ControllerNode {
    controller: Controller,
    signals: StopSignals,
    _record: Option<Registration>,
}

/// The configuration of a controller, with the file that it comes from.
pub struct ControllerConfig {
    pub config: NamesrvConfig,
    pub file: Option<PathBuf>,
    pub port: Option<u16>,
    pub warnings: Vec<Warning>,
}

impl ControllerNode {
    /// Starts the controller and registers it in the run directory.
    pub async fn start(loaded: &ControllerConfig) -> Result<Self, StartError> {
        let signals = StopSignals::new().map_err(|error| StartError::Role(error.into()))?;
        let controller = start(&loaded.config, loaded.port).await?;
        let record = run_dir::register(StartedNode {
            kind: NodeKind::Controller,
            name: NodeKind::Controller.name().to_owned(),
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
    pub async fn run(mut self) -> &'static str {
        let signal = self.signals.next().await;
        self.controller.stop().await;
        signal
    }
}

#[cfg(test)]
mod tests {
    use super::{NamesrvConfig, settings};
    use crate::NamesrvOptions;
    use rmq_util::properties::parse;

    fn port_and_folder(text: &str) -> Result<(u16, String), String> {
        let mut config = NamesrvConfig::default();
        for line in parse(&format!("controllerStorePath=/c\n{text}")) {
            config.set(&line.key, &line.value).unwrap();
        }
        let found = settings(&config, None)?;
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
    fn an_ignored_listen_port_causes_a_warning() {
        let warnings = |port: &str| {
            let settings = vec![("listenPort".to_owned(), port.to_owned())];
            let options = NamesrvOptions { settings, ..NamesrvOptions::default() };
            options.load_controller().unwrap().warnings
        };
        assert!(warnings("9999")[0].to_string().contains("listens on 9878"));
        assert!(warnings("9878").is_empty());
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
