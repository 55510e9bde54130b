//! Consumer groups: settings, members and offsets.

mod assembly;
pub mod change;
pub mod clients;
pub(crate) mod counting;
pub mod group;
pub(crate) mod lag;
pub mod list;
pub mod members;
pub(crate) mod moving;
mod names;
pub mod offset;
pub(crate) mod outlook;
pub mod reset;
pub(crate) mod retries;
pub(crate) mod survey;
pub(crate) mod trouble;
