//! `rmq message`: find, show and resend single messages.

pub(crate) mod browse;
pub mod by_key;
pub mod by_offset;
pub mod consume_directly;
pub mod get;
pub mod list;
pub(crate) mod recall;
pub mod resend;
pub(crate) mod timeline;
pub mod trace;
pub mod waiting;

mod delayed;
pub(crate) mod find;
pub mod scan;
