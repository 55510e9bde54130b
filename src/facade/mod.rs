//! The promised paths of the library. Each is an explicit re-export from an internal crate.
//!
//! To rename or move an item in an internal crate, change its line here, and keep the released name
//! with `as`. `.ci/public-paths.txt` lists the result.

pub mod commands;
pub mod engine;
mod frozen;
