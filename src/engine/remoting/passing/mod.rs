//! Passes the calls and connections of clients on to a broker. Brokers and proxies share this.

pub mod balancer;
pub mod last_known;
pub mod link;
pub mod origin;
pub mod undecoded;
pub mod upstream;
