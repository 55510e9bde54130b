//! `rmq message`: find, show and resend single messages.

pub mod browse;
pub mod by_key;
pub mod by_offset;
pub mod consume_directly;
pub mod get;
pub mod list;
pub mod recall;
pub mod resend;
pub mod text_filter;
pub mod timeline;
pub mod trace;
pub mod waiting;

mod delayed;
pub mod find;
pub mod scan;
