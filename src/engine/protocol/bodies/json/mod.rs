//! Reads and writes JSON in the same way as fastjson, the Java library that Apache uses.

pub mod fastjson;

pub mod queue_map;
pub mod text;
pub mod wire_enum;
