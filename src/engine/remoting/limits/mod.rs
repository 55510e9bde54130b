//! What the clients of a broker or proxy can make it keep. `docs/internals/limits.md` lists the other limits.

pub mod room;

use std::time::Duration;

// Memory in bytes, for all clients together. Beyond it, requests are answered as busy.

/// Pulls that wait for a message. Enough for half a million pulls of real clients.
pub const HELD_PULLS: usize = 512 << 20;
/// Subscriptions of online groups. Enough for half a million usual heartbeats.
pub const SUBSCRIPTIONS: usize = 512 << 20;
/// Requests that wait in a broker for the answer of another client or of the leader.
pub const RELAYED: usize = 128 << 20;
/// Bytes of the answers to producers that wait for a rate limit.
pub const HELD_ANSWERS: usize = 128 << 20;
/// One-way sends that wait for a rate limit. Further ones are dropped.
pub const HELD_ONEWAY_SENDS: usize = 128 << 20;
/// Requests that a proxy has not passed on yet.
pub const PROXIED: usize = 256 << 20;

// Bytes for one remoting client whose connection is passed on.

/// Longest heartbeat that is remembered.
pub const MAX_HEARTBEAT: usize = 256 << 10;
/// Requests that wait for the broker, above which no further ones are taken.
pub const MAX_UNSENT: usize = 1 << 20;

// gRPC clients.

/// Most clients that are remembered.
pub const MAX_SESSIONS: usize = 100_000;
/// A client that makes no call for this long is forgotten. Clients make one every 10 s.
pub const SILENCE: Duration = Duration::from_secs(120);
/// Most topics in the settings of a client that are looked up at the name servers.
pub const MAX_LOOKUPS: usize = 1000;
/// Most commands that wait for a client to read them.
pub const MAX_COMMANDS: usize = 64;
