//! Lists the ways in which real clusters differ from a new one, and draws some of them.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::Irregularity::*;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Irregularity {
    /// `broker-b` does not register with the second name server.
    BrokerOnOneNameServer,
    /// No broker registers with the second name server.
    EmptyNameServer,
    /// The second name server does not run.
    DeadNameServer,

    /// `broker-b` has a slave.
    Slave,
    /// `broker-b` sends readers to a slave that has joined after the first log file was full.
    NewSlave,
    /// `broker-b` sends readers to a slave that has copied nothing.
    SlaveBehind,

    /// The store of `broker-b` has run under another broker name.
    RenamedBroker,

    /// The topic is read-only on `broker-b`.
    ReadOnlyTopic,
    /// The topic is write-only on `broker-b`.
    WriteOnlyTopic,
    /// The last queue on `broker-b` is closed for writing.
    FewerWriteQueues,
    /// The last queue on `broker-b` is closed for reading.
    FewerReadQueues,
    /// The name servers have removed the write permission of `broker-b`.
    WipedWritePermission,

    /// `rmq offset clone` has prepared a group.
    ClonedGroup,
    /// `rmq offset reset --new` has prepared a group.
    PreparedGroup,
    /// A deleted group has left its offsets and its retry topic.
    DeletedGroup,
    /// A group may not consume.
    PausedGroup,
    /// A group has offsets only on `broker-a`.
    GroupWithoutOffsetsOnB,
    /// A group has its settings only on `broker-a`, and offsets only on `broker-b`.
    GroupWithoutSettingsOnB,

    /// The names of the topic and the groups have a namespace.
    Namespace,
    /// `broker-b` has deleted its oldest messages.
    DeletedMessages,
    /// `broker-b` deletes messages while a command reads them.
    CleaningDuringRead,
    /// The answers of all servers pass through a narrow link.
    SlowLink,
}

/// The irregularities of one row exclude each other.
const ALTERNATIVES: &[&[Irregularity]] = &[
    &[BrokerOnOneNameServer, EmptyNameServer, DeadNameServer],
    &[Slave, NewSlave, SlaveBehind],
    &[RenamedBroker],
    &[ReadOnlyTopic, WriteOnlyTopic, FewerWriteQueues, FewerReadQueues, WipedWritePermission],
    &[ClonedGroup, PreparedGroup],
    &[DeletedGroup],
    &[PausedGroup],
    &[GroupWithoutOffsetsOnB],
    &[GroupWithoutSettingsOnB],
    &[Namespace],
    &[DeletedMessages, CleaningDuringRead],
    &[SlowLink],
];

impl Irregularity {
    /// Whether it concerns only the servers, and leaves all topics and groups as they are.
    pub fn is_about_servers(self) -> bool {
        ALTERNATIVES[..3].concat().contains(&self)
    }

    /// Whether it needs a relay in front of each broker, or a feature of rmq's servers.
    pub fn needs_rmq(self) -> bool {
        [RenamedBroker, DeletedMessages, CleaningDuringRead, SlowLink].contains(&self)
    }

    pub fn all() -> Vec<Self> {
        ALTERNATIVES.concat()
    }

    pub fn draw(seed: u64) -> Vec<Self> {
        let mut random = StdRng::seed_from_u64(seed);
        let mut drawn = Vec::new();
        for alternatives in ALTERNATIVES {
            let chance = if alternatives.len() > 2 { 0.75 } else { 0.4 };
            if random.random_bool(chance) {
                drawn.extend(alternatives.choose(&mut random));
            }
        }
        drawn
    }
}
