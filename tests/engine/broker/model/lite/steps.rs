//! The steps of a history with lite topics. Every step is valid in every state.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::broker::model::steps::{Stop, one_of};

pub const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const STEPS: usize = 80;

/// Numbers that select a member, a handle or a follower count modulo the number of those that exist.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Only histories that begin with this step run on a failover group.
    FoundGroup,
    Send(&'static str),
    Subscribe {
        member: u8,
        name: &'static str,
    },
    Unsubscribe {
        member: u8,
        name: &'static str,
    },
    Rewind(&'static str),
    Receive {
        member: u8,
        max: i32,
    },
    Acknowledge {
        handle: u8,
    },
    /// Moves the clock by this many seconds, after which all handles have expired.
    Clock(i64),
    AddQueue,
    Purge,
    /// Deletes all log files but the last.
    Clean,
    Restart(Stop),
    /// Stops the broker, and starts it after this has happened to its files.
    Harm(Harm),
    /// Damages the units of the light queues while the broker runs.
    RotUnits,
    Transfer(u8),
    CleanFollower(u8),
    ReplaceFollower(u8),
    /// Sends a message to the plain light queues whose bits are set.
    SendPlain(u8),
    /// Pulls once from a plain light queue, and commits.
    PullPlain(u8),
}

#[derive(Clone, Copy, Debug)]
pub enum Harm {
    /// The folder with this name is lost.
    Lose(&'static str),
    /// Bits flip in the files of the index whose names begin so.
    Flip(&'static str),
}

pub fn for_single(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    // Without crashes, nothing may be repeated, and the ledger is exact.
    let stops = if seed.is_multiple_of(2) {
        &[Stop::Clean][..]
    } else {
        &[Stop::Clean, Stop::Kill, Stop::PowerCut]
    };
    let harms =
        [Harm::Lose("light"), Harm::Lose("consumequeue"), Harm::Flip("units"), Harm::Flip("names")];
    let step = |_| match random.random_range(0..100) {
        0..3 => Step::Clean,
        3..8 => Step::Restart(one_of(random, stops)),
        8..12 => Step::Harm(one_of(random, &harms)),
        12 | 13 => Step::RotUnits,
        _ => ordinary(random, seed),
    };
    (0..STEPS).map(step).collect()
}

pub fn for_group(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    let step = |_| match random.random_range(0..100) {
        0..3 => Step::Restart(one_of(random, &[Stop::Clean, Stop::Kill, Stop::PowerCut])),
        3..8 => Step::Transfer(random.random()),
        8 if seed % 2 == 1 => Step::CleanFollower(random.random()),
        9 if seed % 4 == 3 => Step::ReplaceFollower(random.random()),
        10 => Step::RotUnits,
        _ => ordinary(random, seed),
    };
    [Step::FoundGroup].into_iter().chain((0..STEPS).map(step)).collect()
}

fn ordinary(random: &mut StdRng, seed: u64) -> Step {
    let name = one_of(random, &NAMES);
    let number = random.random();
    if seed.is_multiple_of(3) && random.random_bool(0.4) {
        return one_of(random, &[Step::SendPlain(number), Step::PullPlain(number)]);
    }
    match random.random_range(0..100) {
        0..36 => Step::Send(name),
        36..46 => Step::Subscribe { member: number, name },
        46..49 => Step::Unsubscribe { member: number, name },
        49 => Step::Rewind(name),
        50..68 => Step::Receive { member: number, max: one_of(random, &[1, 3, 32]) },
        68..92 => Step::Acknowledge { handle: number },
        92..98 => Step::Clock(one_of(random, &[70, 70, 70, 250, 650])),
        98 => Step::AddQueue,
        _ => Step::Purge,
    }
}
