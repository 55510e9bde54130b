//! Implementation for Windows.

mod calls;
pub(super) mod family;
mod folder_names;
mod signals;
pub(super) mod system;
