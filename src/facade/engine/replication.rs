//! The released paths below `rmq::engine::replication`.

pub mod acknowledged {
    pub use rmq_replication::acknowledged::{Acknowledged, Told};
}

pub mod admission {
    pub use rmq_replication::admission::{Admission, NotAdmitted, Signature, Verify};
}

pub mod master {
    pub use rmq_replication::master::{Master, MasterSettings};
}

pub mod slave {
    pub use rmq_replication::slave::{OwnAccount, SlaveSettings, follow};
}
