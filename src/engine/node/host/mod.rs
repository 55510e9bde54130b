//! Functions for this machine and process: memory, open files, ports, signals and addresses.

pub mod allocator;
pub mod container;
pub mod open_files;
pub mod outgoing_address;
pub mod ports;
pub mod process;
pub mod signals;

/// For the start of the program: names must be resolved without plug-ins that can crash it.
pub use rmq_store::resolve_without_plugins;
