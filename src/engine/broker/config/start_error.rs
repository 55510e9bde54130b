//! Defines the errors that can occur when a broker starts, and determines the addresses on which
//! the broker listens.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;

use crate::acl::AclError;
use crate::config::keys::BrokerConfig;
use rmq_remoting::tls::TlsError;
use rmq_store::StoreError;
use rmq_util::addresses::listening::bindable;
use rmq_util::holder::port_holder;

/// Names of the broker's ports, for error messages.
pub const CLIENT_PORT: &str = "client port";
pub const SECOND_CLIENT_PORT: &str = "second client port";
pub(crate) const STABLE_PORT: &str = "groupListenPort";
pub const REPLICATION_PORT: &str = "replication port";

/// Why a broker could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A file of the `config` directory cannot be used, and neither can its backup.
    #[error("cannot start with {path}: {source}")]
    Table {
        /// The file.
        path: PathBuf,
        /// Why the file cannot be used.
        source: io::Error,
    },
    /// The file with the changed settings cannot be read. The defaults could delete messages.
    #[error(
        "cannot read the changed settings in {path}: {source}; restore the file, or remove it and give the settings and brokerName with --set"
    )]
    SavedSettings {
        /// The file.
        path: PathBuf,
        /// Why the file cannot be used.
        source: io::Error,
    },
    /// Access control is on, but `rocketmqHome`, the directory with its files, is not set.
    #[error("aclEnable=true needs rocketmqHome: the directory with conf/plain_acl.yml")]
    NoHome,
    /// Access control is on, but its files cannot be used.
    #[error(transparent)]
    Acl(#[from] AclError),
    /// The store cannot be opened.
    #[error("cannot open the store in {path}: {source}")]
    Store {
        /// The store's directory.
        path: PathBuf,
        /// Why the store cannot be opened.
        source: StoreError,
    },
    /// `bindAddress` is not an IP address.
    #[error("bindAddress must be an IP address, found `{found}`")]
    BindAddress {
        /// The configured value.
        found: String,
    },
    /// The host in the address for clients is neither an address nor a name that resolves to one.
    #[error("brokerIP1 must be an address or a name that resolves, found `{found}`: {source}")]
    AdvertisedAddress {
        /// The host.
        found: String,
        /// Error of the resolver.
        source: io::Error,
    },
    /// The broker cannot join its group.
    #[error("cannot join the failover group: {0}")]
    Group(String),
    /// The messages are in the format of Apache's DLedger.
    #[error("{} has messages of Apache's DLedger mode: run `rmq store convert` on the storePathRootDir first", log.display())]
    Dledger {
        /// The folder of DLedger.
        log: PathBuf,
    },
    /// The Raft log of a group that the broker has left cannot be removed.
    #[error("cannot remove the journal of the former group: {0}")]
    FormerGroup(io::Error),
    /// TLS cannot be set up as configured.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The broker cannot listen on a port.
    #[error("cannot listen on {address} ({what}): {source}{}", held_by(.holder))]
    Bind {
        /// Name of the port.
        what: &'static str,
        /// Address with the port.
        address: SocketAddr,
        /// Error of the operating system.
        source: io::Error,
        /// The process that uses the port, if it can be determined.
        holder: Option<String>,
    },
}

fn held_by(holder: &Option<String>) -> String {
    holder.as_ref().map(|holder| format!("; it is used by {holder}")).unwrap_or_default()
}

/// `bindAddress` with one of the broker's ports. The port number is valid, because it was checked
/// with the configuration.
pub fn listen_address(config: &BrokerConfig, port: i32) -> Result<SocketAddr, StartError> {
    let ip: IpAddr = config
        .bind_address
        .parse()
        .map_err(|_| StartError::BindAddress { found: config.bind_address.clone() })?;
    Ok(SocketAddr::new(bindable(ip), u16::try_from(port).unwrap_or_default()))
}

/// Fails if this machine does not allow listening on `address`. An address in use is accepted.
pub fn check_address(what: &'static str, address: SocketAddr) -> Result<(), StartError> {
    match TcpListener::bind(address) {
        Err(source) if source.kind() != io::ErrorKind::AddrInUse => {
            Err(not_bound(what, address, source))
        }
        _ => Ok(()),
    }
}

/// The error for a port on which the broker cannot listen, with the process that uses it.
pub fn not_bound(what: &'static str, address: SocketAddr, source: io::Error) -> StartError {
    let taken = source.kind() == io::ErrorKind::AddrInUse;
    let holder = if taken { port_holder(address.port()) } else { None };
    StartError::Bind { what, address, source, holder }
}
