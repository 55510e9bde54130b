//! Reads and changes YAML files. As in Java programs, a value such as `12345678` is read as
//! text, although it is a number in YAML.

pub mod rewriting;
pub mod tree;
mod typed;
