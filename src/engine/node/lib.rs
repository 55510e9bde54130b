//! Name servers and brokers as processes: configuration, start, stop, run records and health
//! checks. Also gives access to a store while no broker runs.
//!
//! This is an internal crate of rmq, and any release can change its items. Programs use the crate
//! `rmq`. It may use every crate of the engine except `rmq-cluster`.

pub mod broker;
pub mod controller;
pub mod health;
pub mod host;
mod introduction;
mod joining;
pub mod namesrv;
pub mod offline_store;
pub mod proxy;
pub mod run_dir;
pub mod settings;
pub mod standalone;
pub mod state_dir;
mod throwaway;

#[cfg(test)]
#[path = "../../../tests/support/isolation.rs"]
mod isolation;

/// The SQL92 expressions of brokers, for commands that filter messages themselves.
pub use rmq_broker::filter::Expression as SqlExpression;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use rmq_util::holder::{self, Holder, held_by};

pub use self::settings::broker_options::BrokerOptions;
pub use broker::BrokerNode;
pub use namesrv::{CONSOLE_PORT, NamesrvNode, NamesrvOptions};
pub use run_dir::{NodeRecord, RunDir};
pub use standalone::{StandaloneNode, StandaloneOptions};
pub use throwaway::ThrowawayBroker;

/// What a process serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeKind {
    /// A name server, with or without a controller beside it.
    Namesrv,
    /// A controller without a name server. In JSON, it is a name server whose name is `controller`.
    #[serde(rename(serialize = "namesrv"), skip_deserializing)]
    #[schemars(skip)]
    Controller,
    /// A broker, master or slave.
    Broker,
    /// A proxy.
    Proxy,
}

impl NodeKind {
    /// The command of rmq that starts such a node.
    pub fn name(self) -> &'static str {
        match self {
            Self::Namesrv => "namesrv",
            Self::Controller => "controller",
            Self::Broker => "broker",
            Self::Proxy => "proxy",
        }
    }
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The `-c` file could not be read.
    #[error("cannot read the configuration file {path}: {source}")]
    ConfigFile {
        /// Path of the file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A setting has an invalid value.
    #[error("{origin}: `{key}` must be {expected}, found `{found}`")]
    Setting {
        /// File and line, or the option, that contains the setting.
        origin: String,
        /// The key.
        key: String,
        /// The values that the key accepts.
        expected: String,
        /// The invalid value.
        found: String,
    },
    /// A setting is refused, or the configuration has warnings that the user has declared to be errors.
    #[error("invalid configuration: {0}")]
    UnknownKeys(String),
    /// Another process uses the port.
    #[error(
        "{} port {port} is already in use{}",
        purpose.trim_end_matches(" port"),
        held_by(holder.as_ref())
    )]
    PortTaken {
        /// What the node needs the port for.
        purpose: &'static str,
        /// The port.
        port: u16,
        /// The process that listens on the port, if known.
        #[doc(hidden)]
        holder: Option<Holder>,
    },
    /// Listening failed for another reason.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: String,
        /// The I/O error.
        source: io::Error,
    },
    /// Another process uses the store.
    #[error("the store {path} is in use{}", held_by(holder.as_ref()))]
    StoreInUse {
        /// The store directory.
        path: PathBuf,
        /// The process that uses the store, if known.
        #[doc(hidden)]
        holder: Option<Holder>,
    },
    /// Files of the store do not match each other or the configuration.
    #[error("cannot open the store {}: {problem}", path.display())]
    StoreFiles {
        /// The store directory.
        path: PathBuf,
        /// The file, the expected value and the value found.
        problem: String,
    },
    /// A file of the node could not be read or written.
    #[error("cannot read or write {path}: {source}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// Any other error of the name server or broker.
    #[error("{0}")]
    Role(Box<dyn std::error::Error + Send + Sync>),
}

impl StartError {
    /// Creates the error for a failed attempt to listen on `address`. If the port is taken, the
    /// error names the process that uses it.
    #[doc(hidden)]
    pub fn listen(purpose: &'static str, address: SocketAddr, source: io::Error) -> Self {
        if source.kind() == io::ErrorKind::AddrInUse {
            let port = address.port();
            let holder = holder::listener(address);
            Self::PortTaken { purpose, port, holder }
        } else {
            Self::Listen { address: address.to_string(), source }
        }
    }
}
