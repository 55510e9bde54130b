//! The command line.

pub mod administration;
pub mod cli;
pub mod compat;
pub mod console;
pub mod diagnosis;
pub mod local;
pub mod messages;
pub mod output;
pub mod parser;
pub mod shell;
pub mod table;

pub use rmq_commands::main;
