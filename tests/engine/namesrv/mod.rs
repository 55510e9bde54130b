//! Tests a name server over the network. It must answer captured requests like Apache 4.9.7, and
//! must behave correctly when several requests depend on each other.

mod behaviour;
mod elections;
mod routes;
mod server;
mod wire;
