//! Consumer groups: settings, members and offsets.

mod assembly;
pub mod change;
pub mod clients;
pub mod counting;
pub mod forecast;
pub mod group;
pub mod known;
pub mod lag;
pub mod list;
pub mod members;
pub mod moving;
mod names;
pub mod offset;
pub mod online_reset;
pub(crate) mod proxy_members;
pub mod reset;
pub mod retries;
pub mod snapshot;
pub mod trouble;
