//! The steps of a history of positions. Every step is valid in every state.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::consumer::{KINDS, Kind};
use crate::broker::model::steps::{Stop, one_of};

const STEPS: usize = 120;

/// Numbers that select a queue or a follower count modulo the number of those that exist.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The first step of a history in a failover group.
    FoundGroup,
    /// The first step of a history with a slave.
    AddSlave,
    Send {
        queue: u8,
        count: u8,
    },
    /// The consumer starts unless it runs, and asks each queue once.
    Read(Kind),
    Commit(Kind),
    /// The consumer stops without a commit.
    Quit(Kind),
    /// The consumer leaves the broker from which it reads for the master.
    FindMaster(Kind),
    /// The consumer reads from a follower or the slave.
    Stray(Kind, u8),
    RecreateTopic,
    AddQueue,
    RecreateGroup(Kind),
    Reset {
        kind: Kind,
        to_end: bool,
    },
    Purge,
    /// Deletes all log files but the last.
    Expire,
    Restart(Stop),
    /// A follower leads, or the slave is promoted.
    Transfer(u8),
    /// Copies the store of a single broker.
    BackUp,
    /// Returns to that copy, and reuses the lost offsets for this many messages in each queue.
    Restore(u8),
}

pub fn for_single(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    (0..STEPS).map(|_| step(random)).collect()
}

pub fn for_group(seed: u64) -> Vec<Step> {
    [vec![Step::FoundGroup], for_single(!seed)].concat()
}

pub fn with_slave(seed: u64) -> Vec<Step> {
    [vec![Step::AddSlave], for_single(seed.rotate_left(32))].concat()
}

fn step(random: &mut StdRng) -> Step {
    let kind = one_of(random, &KINDS);
    match random.random_range(0..105) {
        0..24 => Step::Send { queue: random.random(), count: random.random_range(1..7) },
        24..54 => Step::Read(kind),
        54..64 => Step::Commit(kind),
        64..68 => Step::Quit(kind),
        68..71 => Step::FindMaster(kind),
        71..73 => Step::Stray(kind, random.random()),
        73..80 => Step::RecreateTopic,
        80..82 => Step::AddQueue,
        82..86 => Step::RecreateGroup(kind),
        86..90 => Step::Reset { kind, to_end: random.random() },
        90 => Step::Purge,
        91..94 => Step::Expire,
        94..98 => Step::Restart(one_of(random, &[Stop::Clean, Stop::Kill, Stop::PowerCut])),
        98..101 => Step::Transfer(random.random()),
        101..103 => Step::BackUp,
        _ => Step::Restore(random.random_range(0..12)),
    }
}
