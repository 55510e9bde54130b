//! Defines all requests, the access rights that they need, the response codes, and the signatures.
//! Also reads and writes header fields.

pub(crate) mod absent;
pub mod acl_rule;
pub(crate) mod availability;
pub(crate) mod controller;
pub mod ext;
pub mod header_macro;
pub mod json_pairs;
pub(crate) mod kinds;
pub mod responses;
pub mod signature;
#[path = "released.rs"]
pub mod table;
