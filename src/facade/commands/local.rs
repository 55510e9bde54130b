//! The released paths below `rmq::commands::local`.

pub mod down {
    pub use rmq_commands::local::down::Down;
}

pub mod kill {
    pub use rmq_commands::local::kill::Kill;
}

pub mod logs {
    pub use rmq_commands::local::logs::{Logs, print_lines, unreadable};
}

pub mod namesrv {
    pub use rmq_cli::logging::warn;
    pub use rmq_commands::local::namesrv::{Namesrv, run_with_console};
}

pub mod nodes {
    pub use rmq_commands::local::nodes::{NodeRow, Which, running};
}

pub mod ps {
    pub use rmq_commands::local::ps::Ps;
}

pub mod ready {
    pub use rmq_commands::local::ready::Ready;
}

pub mod shutdown {
    pub use crate::facade::frozen::local::{Nodes, stop_all};
    pub use rmq_commands::local::shutdown::Shutdown;
}

pub mod standalone {
    pub use rmq_commands::local::standalone::Standalone;
}

pub mod start {
    pub use rmq_commands::local::start::Start;
}

pub mod up {
    pub use rmq_commands::local::up::{FAST_TRY, Up};
}
