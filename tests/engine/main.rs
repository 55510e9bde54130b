//! Tests the crates of the engine inside the test process. All parts share one binary, because each further
//! binary would compile the same generic code again.

mod broker;
mod client;
mod consensus;
mod namesrv;
mod node;
#[path = "../released/library/mod.rs"]
mod released_library;
mod remoting;
mod store;
#[path = "../support/mod.rs"]
mod support;
mod wire;
