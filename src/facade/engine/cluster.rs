//! The released paths below `rmq::engine::cluster`.

pub use rmq_cluster::{
    ClusterError, ClusterView, Clusters, ConfFile, DownView, LogLine, LogTail, NodeState, NodeView,
    Place, Plan, PlanError, PlannedNode, Spec, TailFrom, Topology, UpRequest, UpView,
};

pub mod conf_dir {
    pub use rmq_cluster::conf_dir::read;
}

pub mod launch {
    pub use rmq_cluster::launch::wait_until_recorded;
}

pub mod life {}

pub mod logs {
    pub use rmq_cluster::{LogLine, LogTail, TailFrom};
}

pub mod plan {
    pub use rmq_cluster::plan::{PlannedPort, PortPurpose};
    pub use rmq_cluster::{Plan, PlannedNode};
}

pub mod ready {}

pub mod seats {}

pub mod spec {
    pub use rmq_cluster::spec::{DEFAULT_BASE_PORT, DEFAULT_NAMESRV_PORT};
    pub use rmq_cluster::{ConfFile, PlanError, Spec, Topology};
}

pub mod state {
    pub use rmq_cluster::state::DEFAULT_NAME;
    pub use rmq_cluster::{Place, UpRequest};
}

pub mod view {
    pub use rmq_cluster::{ClusterView, DownView, NodeState, NodeView, UpView};
}
