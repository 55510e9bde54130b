//! Checks for every command that exit code 0 means all of what was asked for, and only that.
//!
//! `table/` says what each command must do. `absence.rs`, `scope.rs`, `interruption.rs` and
//! `untidy/` run its rows with the binary, and judge them by dumps that they read directly from the
//! servers. `previews.rs` and `pages.rs` do the same for the console.

mod absence;
mod apache;
mod case;
mod cluster;
mod console;
mod contents;
mod dump;
mod effects;
mod findings;
mod interruption;
mod irregularity;
mod pages;
mod previews;
mod relay;
mod running;
mod safeguards;
mod scope;
mod table;
mod undo;
mod untidy;
