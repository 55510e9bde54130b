//! Sorts, collects and spawns with little generated code.
//!
//! The compiler copies a generic function for each type and closure that it is used with. One copy
//! of `sort_by`, of `collect` into a `BTreeMap` (which sorts), or of `tokio::spawn` has 10 to 30 KiB
//! of code. The functions here erase the type first.
//! They cost an allocation or an indirect call, so code that runs for each message does not use them.

mod ordering;
mod tasks;

pub(crate) use ordering::{CollectSorted, SortIndirect};
pub(crate) use tasks::{
    boxed, join_all, spawn, spawn_and_wait, spawn_blocking, wait_for_other_thread,
};
