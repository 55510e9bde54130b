//! The promised library of `.ci/library sample`.

pub use internal::{FrozenEnum, FrozenStruct, Queue};
