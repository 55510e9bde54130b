//! The released paths below `rmq::commands::console`.

pub use rmq_commands::console_command::Console;
pub use rmq_console::{SharedConsole, serve_beside};

pub mod journal {
    pub use rmq_console::journal::{ConsoleChange, ConsoleChanges};
}
