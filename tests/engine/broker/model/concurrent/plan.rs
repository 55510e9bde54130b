//! What a seed decides: the brokers, their settings, and the faults.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::broker::model::steps::{Stop, one_of};
use crate::store::disk::faults::Calls;
use crate::support::damage::Damage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Single = 1,
    Pair = 2,
    Group = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Open,
    Accounts,
    Users,
}

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub shape: Shape,
    pub access: Access,
    pub sync_flush: bool,
    pub sync_master: bool,
    pub log_file: u64,
    pub queue_file: u64,
    pub index_entries: u64,
    /// Whether producers also send to followers, which pass the requests on.
    pub stale_routes: bool,
    /// Whether a consumer reads old messages all the time, and so finds damage early.
    pub rereads: bool,
}

/// A kind of file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Log,
    Queues,
    Journal,
    Tables,
    /// All other files of a store, also those that a later version adds.
    Rest,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The broker is down for a while.
    Down(Stop),
    /// This share of the calls fails. The broker may be stopped before they work again.
    Failing(Calls, f64, Option<Stop>),
    FailingAtStart(Calls),
    /// No table can be saved.
    Unwritable(Option<Stop>),
    /// The disk is full, or the disks of all brokers are.
    Full {
        all: bool,
    },
    /// Requests of other brokers do not arrive, or the answers to them do not.
    Cut {
        requests: bool,
    },
    /// All connections between brokers stay open, and never carry data again.
    DeadConnections,
    /// A copy has to catch up over a slow link.
    SlowLink,
    /// A file is damaged while the broker runs.
    Rot(Part, Damage),
    /// The broker is stopped, and loses data.
    Loss(Stop, Loss),
    /// Like [`Fault::Loss`], while another member lacks the latest messages. These two start first.
    LossInMajority(Loss),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    File(Part, Damage),
    QueuesOfTopic,
    Disk,
    /// The whole store is restored from an old copy.
    Backup,
}

/// What happens to a group before it has recovered from a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sequel {
    Nothing,
    VictimLeads,
    AnotherLosesItsDisk,
}

#[derive(Clone, Copy, Debug)]
pub struct Episode {
    /// Counts from the master, which is 0.
    pub victim: usize,
    pub fault: Fault,
    pub sequel: Sequel,
    /// Selects files, bytes and calls.
    pub seed: u64,
}

pub fn draw(seed: u64, episodes: usize) -> (Settings, Vec<Episode>) {
    let random = &mut StdRng::seed_from_u64(seed);
    let settings = Settings {
        shape: [Shape::Single, Shape::Pair, Shape::Group, Shape::Group][seed as usize % 4],
        access: one_of(random, &[Access::Open, Access::Open, Access::Accounts, Access::Users]),
        sync_flush: random.random(),
        sync_master: random.random(),
        log_file: one_of(random, &[16 << 10, 64 << 10, 256 << 10]),
        queue_file: one_of(random, &[400, 6000]),
        index_entries: one_of(random, &[50, 2000]),
        stale_routes: random.random_bool(0.3),
        rereads: random.random(),
    };
    let all = std::iter::repeat_with(|| episode(random));
    (settings, all.filter(|episode| episode.is_covered(settings)).take(episodes).collect())
}

fn episode(random: &mut StdRng) -> Episode {
    use Part::{Journal, Log, Queues, Rest, Tables};
    let stop = one_of(random, &[Stop::Clean, Stop::Clean, Stop::Kill, Stop::PowerCut]);
    let (calls, coin): (_, bool) = (one_of(random, &Calls::ALL), random.random());
    let part = one_of(random, &[Log, Log, Queues, Journal, Journal, Tables, Rest]);
    let loss = match random.random_range(0..10) {
        0 => Loss::QueuesOfTopic,
        1 => Loss::Disk,
        2 => Loss::Backup,
        _ => Loss::File(part, one_of(random, &Damage::ALL)),
    };
    let fault = match random.random_range(0..25) {
        0..3 => Fault::Down(stop),
        3..6 => Fault::Failing(calls, one_of(random, &[0.1, 1.0]), coin.then_some(stop)),
        6 => Fault::FailingAtStart(calls),
        7 | 8 => Fault::Unwritable(coin.then_some(stop)),
        9 => Fault::Full { all: coin },
        10 => Fault::Cut { requests: coin },
        11 => Fault::DeadConnections,
        12 => Fault::SlowLink,
        13..16 => Fault::Rot(part, if coin { Damage::Flip } else { Damage::Zeros }),
        16..22 => Fault::Loss(stop, loss),
        _ => Fault::LossInMajority(loss),
    };
    let sequel = match fault {
        Fault::Rot(..) if random.random() => Sequel::AnotherLosesItsDisk,
        _ => one_of(random, &[Sequel::Nothing, Sequel::VictimLeads]),
    };
    Episode { victim: one_of(random, &[0, 0, 1, 2]), fault, sequel, seed: random.random() }
}

impl Episode {
    /// Whether the episode is possible with these settings, and rmq promises to survive it.
    fn is_covered(&self, Settings { shape, sync_flush, .. }: Settings) -> bool {
        let (stop, part) = match self.fault {
            Fault::Loss(stop, Loss::File(part, _)) => (Some(stop), Some(part)),
            Fault::Down(stop) | Fault::Loss(stop, _) => (Some(stop), None),
            Fault::Failing(.., stop) | Fault::Unwritable(stop) => (stop, None),
            Fault::Rot(part, _) => (None, Some(part)),
            _ => (None, None),
        };
        let is_master = self.victim == 0;
        match (self.fault, stop, part) {
            _ if self.victim >= shape as usize => false,
            (Fault::SlowLink, ..) => !is_master,
            _ if shape == Shape::Group => true,
            (Fault::LossInMajority(_), ..) | (.., Some(Part::Journal)) => false,
            _ if !is_master => true,
            // After a crash, damage at the end of the log looks like a torn write.
            (_, Some(Stop::Kill | Stop::PowerCut), Some(Part::Log)) => false,
            (_, Some(Stop::PowerCut), _) if !sync_flush => false,
            (Fault::Cut { .. } | Fault::DeadConnections, ..)
            | (Fault::Loss(_, Loss::Disk | Loss::Backup), ..) => shape == Shape::Pair,
            _ => true,
        }
    }
}
