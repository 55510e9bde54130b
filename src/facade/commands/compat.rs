//! The released paths below `rmq::commands::compat`.

pub mod mqadmin {
    pub use rmq_compat::mqadmin::{Mqadmin, run};

    pub mod table {
        pub use rmq_compat::mqadmin::row::SubCommand;
        pub use rmq_compat::mqadmin::table::{COMMANDS, find};
    }
}

pub mod shims {
    pub use rmq_commands::shims::{ScriptCall, ShellCall, Shims};
}
