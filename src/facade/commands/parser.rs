//! The released paths below `rmq::commands::parser`.

pub use rmq_cli::parser::{Help, Row, Table, command, view};
pub use rmq_commands::LONG_VERSION;
