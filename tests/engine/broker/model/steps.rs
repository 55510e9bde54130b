//! The steps of a history. Every step is valid in every state, so that any of them can be left out.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub const TOPICS: [&str; 2] = ["T", "U"];
pub const GROUPS: [Group; 3] = [Group::Filtered, Group::Ordered, Group::Mixed];
/// The tag that [`Group::Filtered`] subscribes to. `BB` has the same hash.
pub const WANTED_TAG: &str = "Aa";
const STEPS: usize = 100;
const STEP_DOWNS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Group {
    /// Acknowledges each message, and wants only some tags.
    Filtered,
    /// Acknowledges each message, and gets the messages of a key in order.
    Ordered,
    /// Changes between acknowledging each message and pulling.
    Mixed,
}

impl Group {
    /// The tag expressions of the members. In the topic `T`, two groups have members that differ.
    pub fn filters(self, topic: &str) -> &'static [&'static str] {
        match (self, topic) {
            (Self::Filtered, "T") => &[WANTED_TAG, "Aa || C"],
            (Self::Filtered, _) => &[WANTED_TAG],
            (Self::Ordered, "T") => &[WANTED_TAG, "BB || C"],
            (Self::Ordered | Self::Mixed, _) => &["*"],
        }
    }

    pub fn name(self) -> String {
        format!("{self:?}")
    }
}

pub fn selects(filter: &str, tag: &str) -> bool {
    filter == "*" || filter.split(" || ").any(|own| own == tag)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    /// A batch with one message, in the request for single messages.
    Batch,
    /// Over gRPC, where the key decides the queue.
    Grpc,
    /// Due in this many seconds.
    Timer(i64),
    /// Delayed by the only level, one minute.
    Level,
    Half,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    Clean,
    Kill,
    PowerCut,
    /// A power cut, after which the progress of delayed messages is missing.
    LostProgress,
}

/// Numbers that select a queue, a transaction, a member or a handle count modulo the number of those that exist.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Send {
        topic: &'static str,
        queue: u8,
        tag: &'static str,
        key: u8,
        kind: Kind,
    },
    Decide {
        transaction: u8,
        commit: bool,
    },
    /// Recalls a timer message.
    Recall {
        timer: u8,
    },
    /// A consumer waits for messages, and its connection ends.
    Vanish {
        group: Group,
        topic: &'static str,
    },
    Receive {
        group: Group,
        topic: &'static str,
        max: i32,
        member: u8,
    },
    Acknowledge {
        handle: u8,
    },
    /// Pulls for [`Group::Mixed`], and commits the offset.
    Pull {
        topic: &'static str,
        queue: u8,
    },
    Reset {
        group: Group,
        topic: &'static str,
        to_end: bool,
    },
    RecreateTopic(&'static str),
    RecreateGroup(Group),
    AddQueue(&'static str),
    /// Moves the clock by this many seconds.
    Clock(i64),
    /// Fills the disk, so that all log files but the last are deleted.
    FillDisk {
        stays_full: bool,
    },
    FreeDisk,
    Restart(Stop),
    /// Like [`Step::FillDisk`], on the slave.
    CleanSlave,
    /// The slave replaces the master. Only histories with this step have a slave.
    Promote,
    /// Only histories with this step run with `ASYNC_FLUSH`. Their machines never lose power.
    FlushLater,
    /// Only histories with this step clean as by default. No group may then lose a message to a full disk.
    SpareUnread,
    Policy(PolicyStep),
    /// A step that only a group with automatic failover can take.
    Member(MemberStep),
}

#[derive(Clone, Copy, Debug)]
pub enum PolicyStep {
    Purge(&'static str),
    /// Purges the first half of a queue.
    PurgeHalf(&'static str, u8),
    /// Gives the topic a retention for a moment.
    Expire(&'static str),
    /// Sets or removes the mark of a group.
    Keep(Group, bool),
}

/// The numbers select a follower.
#[derive(Clone, Copy, Debug)]
pub enum MemberStep {
    RestartLeader(Stop),
    /// Fills the disk of the leader, which cleans and gives way.
    FillLeader,
    Transfer(u8),
    /// The followers elect another leader while a send to this topic is on its way.
    StepDown(&'static str),
    CleanFollower(u8),
    /// Gives the follower an empty disk.
    ReplaceFollower(u8),
    /// Kills the follower of a pair. It returns before the next of these steps.
    LeaveAlone,
}

/// Steps for two brokers and a witness.
pub fn for_pair(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed << 1);
    let mut steps = for_group(seed);
    for _ in 0..STEP_DOWNS {
        steps.insert(random.random_range(1..STEPS), Step::Member(MemberStep::LeaveAlone));
    }
    steps
}

/// Steps for a group whose leader also steps down.
pub fn for_group(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(!seed);
    let mut steps = without_step_downs(seed);
    for _ in 0..STEP_DOWNS {
        let step_down = MemberStep::StepDown(one_of(random, &TOPICS));
        steps.insert(random.random_range(1..STEPS), Step::Member(step_down));
    }
    steps
}

/// Steps for a group. One history in four gets a late member, which can take 10 s to catch up.
pub fn without_step_downs(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut steps = steps(random, seed % 2 == 1);
    for step in &mut steps {
        *step = Step::Member(match *step {
            Step::Restart(stop) => MemberStep::RestartLeader(stop),
            Step::FillDisk { .. } => MemberStep::FillLeader,
            Step::FreeDisk if random.random() => MemberStep::Transfer(random.random()),
            Step::FreeDisk => MemberStep::CleanFollower(random.random()),
            _ => continue,
        });
    }
    if seed.is_multiple_of(4) {
        let at = random.random_range(STEPS / 4..STEPS);
        let late = random.random();
        let takes_over = [MemberStep::ReplaceFollower(late), MemberStep::Transfer(late)];
        steps.splice(at..at, takes_over.map(Step::Member));
    }
    steps
}

pub fn with_promotion(seed: u64) -> Vec<Step> {
    random(seed * 3)
}

/// Steps for a single master. One history in three has a slave that is promoted.
/// A history with the default settings for flushes and cleaning.
pub fn with_defaults(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    let steps = (1..STEPS).map(|_| step(random));
    [Step::SpareUnread].into_iter().chain(steps).collect()
}

pub fn random(seed: u64) -> Vec<Step> {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut steps = steps(random, seed % 2 == 1);
    if seed.is_multiple_of(3) {
        let promotion = random.random_range(STEPS / 4..STEPS);
        steps[promotion] = Step::Promote;
        let before = steps[..promotion].iter_mut();
        before.filter(|step| !reaches_slave(step)).for_each(|step| *step = Step::CleanSlave);
    }
    steps
}

/// Whether a slave with the whole log knows of the step. It copies the changes of operators only
/// every 10 s, and after a crash its log can differ from that of the master.
fn reaches_slave(step: &Step) -> bool {
    !matches!(
        step,
        Step::Reset { .. }
            | Step::RecreateTopic(_)
            | Step::RecreateGroup(_)
            | Step::Policy(PolicyStep::Keep(..) | PolicyStep::Expire(_))
            | Step::Restart(Stop::Kill | Stop::PowerCut | Stop::LostProgress)
    )
}

pub fn one_of<T: Copy>(random: &mut StdRng, all: &[T]) -> T {
    *all.choose(random).unwrap()
}

fn steps(random: &mut StdRng, has_policies: bool) -> Vec<Step> {
    let mut steps: Vec<Step> = (0..STEPS).map(|_| step(random)).collect();
    for _ in 0..if has_policies { STEPS / 10 } else { 0 } {
        steps[random.random_range(0..STEPS)] = Step::Policy(policy_step(random));
    }
    if random.random_bool(0.3) {
        steps[0] = Step::FlushLater;
        for step in &mut steps {
            if let Step::Restart(stop @ (Stop::PowerCut | Stop::LostProgress)) = step {
                *stop = Stop::Kill;
            }
        }
    }
    steps
}

fn policy_step(random: &mut StdRng) -> PolicyStep {
    let topic = one_of(random, &TOPICS);
    match random.random_range(0..8) {
        0 => PolicyStep::Purge(topic),
        1 | 2 => PolicyStep::PurgeHalf(topic, random.random()),
        3 | 4 => PolicyStep::Expire(topic),
        _ => PolicyStep::Keep(one_of(random, &GROUPS), random.random_bool(0.8)),
    }
}

fn step(random: &mut StdRng) -> Step {
    use Kind::{Half, Level, Plain, Timer};
    let topic = one_of(random, &["T", "T", "U"]);
    let group = one_of(random, &GROUPS);
    let number = random.random();
    let coin = random.random();
    match random.random_range(0..100) {
        0..34 => Step::Send {
            topic,
            queue: number,
            tag: one_of(random, &[WANTED_TAG, WANTED_TAG, "BB", "C"]),
            key: random.random_range(0..2),
            kind: one_of(
                random,
                &[Plain, Kind::Batch, Kind::Grpc, Timer(30), Timer(400), Level, Half],
            ),
        },
        34..40 => Step::Decide { transaction: number, commit: coin },
        40 | 41 => Step::Recall { timer: number },
        42 => Step::Vanish { group, topic },
        43..57 => Step::Receive { group, topic, max: one_of(random, &[1, 3, 32]), member: number },
        57..72 => Step::Acknowledge { handle: number },
        72..75 => Step::Pull { topic, queue: number },
        75..77 => Step::Reset { group, topic, to_end: coin },
        77 => Step::RecreateTopic(topic),
        78 => Step::RecreateGroup(group),
        79 => Step::AddQueue(topic),
        80..87 => Step::Clock(one_of(random, &[20, 20, 70, 70, 500, -100])),
        87..90 => Step::FillDisk { stays_full: coin },
        90..95 => Step::FreeDisk,
        _ => Step::Restart(one_of(
            random,
            &[Stop::Clean, Stop::Kill, Stop::PowerCut, Stop::LostProgress],
        )),
    }
}
