//! Topics, consumer groups and their committed offsets.

pub mod offsets;

pub use super::parts::catalog::{
    SYS_FLAG_UNIT, SYS_FLAG_UNIT_SUB, Topics, groups, settings, system_topics, versioned_table,
};
