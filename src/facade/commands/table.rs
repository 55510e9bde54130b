//! The released paths below `rmq::commands::table`.

pub use rmq_commands::table::COMMANDS;
