//! The released paths below `rmq::engine::bench`.

pub mod latencies {
    pub use rmq_client::bench::latencies::Latencies;
}

pub mod load {
    pub use rmq_client::bench::load::{Limit, Load, Pace, Turn};
}

pub mod measure {
    pub use rmq_client::bench::measure::{Live, Measured, run};
}

pub mod report {
    pub use rmq_client::bench::report::{Figures, Report, Settings};
}

pub mod senders {
    pub use rmq_client::bench::senders::{Producers, Senders, Template, Way};
}
