//! The released paths below `rmq::engine::namesrv`.

pub use rmq_namesrv::{NameServer, Running, StartError};

pub mod config {
    pub use crate::facade::frozen::namesrv::AddedKeys;
    pub use rmq_namesrv::config::{ControllerType, NamesrvConfig, PortList, get, update};
}

pub mod kv {
    pub use rmq_namesrv::kv::{KvConfig, ORDER_NAMESPACE, delete, get, list, put};
}

pub mod routes {
    pub use rmq_namesrv::routes::{
        BROKER_LIFETIME, ConnectionId, Master, Registration, Routes, UnitTopics, WritePermission,
    };
}
