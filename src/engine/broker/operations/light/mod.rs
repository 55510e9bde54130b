//! Light queues as remoting clients use them: they pull a queue by its full name, and commit offsets there.
//! `lite/` has the consumers of the gRPC SDKs.

pub mod apache;
pub mod index;
pub mod plain;
pub mod read;
pub mod upkeep;
