//! Runs commands against clusters with several irregularities, and checks three rules:
//!
//! 1. Exit code 0 means that the answer is what the test has stored. A warning suffices for closed
//!    queues, and for messages that were deleted meanwhile.
//! 2. "Not found" means that the thing does not exist.
//! 3. Any two commands that show one fact agree. This follows from the first rule, because all
//!    commands are compared with one truth.

mod changes;
mod questions;
mod rows;
mod truth;

use std::time::{Duration, Instant};

use self::truth::Truth;
use crate::outcomes::apache::Apache;
use crate::outcomes::cluster::{RelayedCluster, Setup};
use crate::outcomes::findings::{Findings, in_parallel};
use crate::outcomes::irregularity::Irregularity::{self, *};
use crate::support::runs::Run;

/// The clusters of a short run.
#[rustfmt::skip]
const SAMPLE: &[&[Irregularity]] = &[
    &[BrokerOnOneNameServer, NewSlave, FewerWriteQueues, ClonedGroup, PausedGroup],
    &[EmptyNameServer, SlaveBehind, WriteOnlyTopic, DeletedGroup, GroupWithoutSettingsOnB],
    &[DeadNameServer, RenamedBroker, FewerReadQueues, PreparedGroup, Namespace],
    &[Slave, ReadOnlyTopic, GroupWithoutOffsetsOnB, DeletedMessages],
    &[WipedWritePermission, CleaningDuringRead, SlowLink],
];

#[test]
fn the_sample_has_every_irregularity() {
    let mut missing = Irregularity::all();
    missing.retain(|irregularity| !SAMPLE.concat().contains(irregularity));
    assert_eq!(missing, []);
}

#[test]
fn all_commands_show_what_was_stored() {
    let findings = Findings::default();
    for_each_cluster(SAMPLE, |irregularities, condition| {
        let mut setup =
            Setup { irregularities, apache: Apache::from_variable(), ..Setup::default() };
        if setup.apache.is_some() {
            setup.irregularities.retain(|irregularity| !irregularity.needs_rmq());
        }
        let condition = format!("{condition} {:?}", setup.irregularities);
        let mut cluster = RelayedCluster::start_empty(&setup);
        let truth = Truth::store_in(&mut cluster);

        for question in questions::all(&truth, &setup) {
            findings.check_line(&question.line, &condition, || question.check(&mut cluster));
        }
        for (name, check) in changes::ALL {
            findings.check_line(name, &condition, || check(&mut cluster, &truth));
        }
    });
    findings.assert_none();
}

/// Calls `check` for the clusters of `sample`. With `RMQ_UNTIDY_SECONDS`, it draws clusters for that
/// time instead. The second argument of `check` says how to repeat the run.
fn for_each_cluster(sample: &[&[Irregularity]], check: impl Fn(Vec<Irregularity>, &str) + Sync) {
    let short = Run { length: 0, seed: 0 };
    let run = Run::from_variables("RMQ_UNTIDY_SECONDS", "RMQ_UNTIDY_SEED", short);
    if run.length == 0 {
        return in_parallel(2, sample, |irregularities| check(irregularities.to_vec(), "sample"));
    }
    let began = Instant::now();
    let mut seed = run.seed;
    while began.elapsed() < Duration::from_secs(run.length) {
        check(Irregularity::draw(seed), &format!("seed {seed}"));
        seed += 1;
    }
    println!("{} clusters", seed - run.seed);
}
