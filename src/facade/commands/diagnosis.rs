//! The released paths below `rmq::commands::diagnosis`.

pub mod bench {
    pub mod consume {
        pub use rmq_diagnosis::bench::consume::BenchConsume;
    }

    pub mod latency {
        pub use rmq_diagnosis::bench::latency::BenchLatency;
    }

    pub mod limits {
        pub use rmq_diagnosis::bench::limits::{Limits, rate, size};
    }

    pub mod produce {
        pub use rmq_diagnosis::bench::produce::{BenchProduce, GROUP};
    }

    pub mod running {
        pub use rmq_diagnosis::bench::running::{Running, Stop};
    }
}

pub mod doctor {
    pub use rmq_diagnosis::doctor::Doctor;

    pub mod config {
        pub use rmq_diagnosis::doctor::config::DoctorConfig;
    }

    pub mod route {
        pub use rmq_diagnosis::doctor::route::DoctorRoute;
    }
}

pub mod explain {
    pub use rmq_diagnosis::explain::{Explain, Explanation};
}

pub mod store {
    pub use rmq_diagnosis::store::WhichStore;

    pub mod convert {
        pub use rmq_diagnosis::store::convert::StoreConvert;
    }

    pub mod dump {
        pub use rmq_diagnosis::store::dump::StoreDump;
    }

    pub mod rebuild {
        pub use rmq_diagnosis::store::rebuild::StoreRebuild;
    }

    pub mod repair {
        pub use rmq_diagnosis::store::repair::StoreRepair;
    }

    pub mod verify {
        pub use rmq_diagnosis::store::verify::StoreVerify;
    }
}
