//! Histories in which clients work at the same time, in real time, while disks and networks fail.
//!
//! Every answer is checked against a ledger. While a majority is sound, the clients must make
//! progress. After each fault, every copy must serve all messages and settings again. The only excuse
//! for a missing message is that bytes of its only record were damaged, and that the broker has
//! counted the loss.

/// Returns a finding unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($finding:tt)+) => {
        match $condition {
            true => {}
            false => return Err(format!($($finding)+)),
        }
    };
}

mod clients;
mod cluster;
mod faults;
mod ledger;
mod operator;
mod plan;

use std::time::Instant;

use futures_util::future::join_all;
use parking_lot::Mutex;
use rmq_protocol::message::received::ReceivedMessage;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use serde_json::Value;

use self::clients::Clients;
use self::cluster::{Cluster, HOST, soon};
use self::plan::Episode;
use super::{Finding, number, runtime, show_logs};
use crate::broker::losses::has_loss;
use crate::store::disk::faults::Calls;
use crate::support::ports::free_ports;
use crate::support::requests::request;
use crate::support::waiting::PATIENCE;

/// Histories that run at the same time in a long run. They mostly wait.
const AT_ONCE: usize = 4;
/// Episodes in a history of a long run.
const EPISODES: usize = 6;
/// The seeds of a plain run, each with its number of episodes: a single broker, a pair and a group.
const USUAL: [(u64, usize); 3] = [(0, 2), (1, 2), (2, 1)];

#[test]
fn no_fault_of_one_copy_loses_a_message() {
    show_logs();
    let began = Instant::now();
    let histories: Box<dyn Iterator<Item = (u64, usize)> + Send> =
        match (number("RMQ_MODEL_SEED"), number("RMQ_MODEL_SECONDS")) {
            (None, None) => Box::new(USUAL.into_iter()),
            (Some(seed), None) => Box::new([(seed, EPISODES)].into_iter()),
            (seed, Some(seconds)) => {
                let first = seed.unwrap_or_else(|| rand::random::<u32>().into());
                let seeds = (first..).take_while(move |_| began.elapsed().as_secs() < seconds);
                Box::new(seeds.map(|seed| (seed, EPISODES)))
            }
        };
    let histories = Mutex::new(histories);
    let next = || histories.lock().next();
    let failed = Mutex::new(Vec::new());
    let try_seeds = || {
        let mut ports = free_ports();
        while let Some((seed, episodes)) = next() {
            let started = Instant::now();
            match runtime().block_on(run(seed, plan::draw(seed, episodes), ports)) {
                Ok(()) => println!("RMQ_MODEL_SEED={seed} passed in {:.1?}", started.elapsed()),
                Err(finding) => {
                    println!("RMQ_MODEL_SEED={seed}: {finding}");
                    failed.lock().push(seed);
                    // A finding can interrupt the stop of a broker.
                    ports = free_ports();
                }
            }
        }
    };
    std::thread::scope(|scope| (0..AT_ONCE).for_each(|_| drop(scope.spawn(try_seeds))));
    assert_eq!(failed.into_inner(), [0u64; 0], "these seeds have findings");
}

#[test]
fn a_leader_that_cannot_write_its_log_hands_over() {
    let (group, _) = plan::draw(2, 0);
    let fault = plan::Fault::Failing(Calls::Writes, 1.0, None);
    let episode = Episode { victim: 0, fault, sequel: plan::Sequel::Nothing, seed: 0 };
    assert_eq!(runtime().block_on(run(0, (group, vec![episode]), free_ports())), Ok(()));
}

async fn run(
    seed: u64,
    (settings, episodes): (plan::Settings, Vec<Episode>),
    ports: [u16; 3],
) -> Result<(), Finding> {
    let ports = &ports[..settings.shape as usize];
    let addresses = ports.iter().map(|port| format!("{HOST}:{port}")).collect();
    let (running, ledger, pause) = Default::default();
    let clients = Clients { settings, addresses, running, ledger, pause };
    let mut cluster = Cluster::found(&clients, ports).await;
    let mut story = Vec::new();
    let mut result = cluster.prepare().await;
    if result.is_ok() {
        result = tokio::select! {
            found = clients.run(seed) => found,
            played = play(&mut cluster, episodes, &mut story) => played,
        };
    }
    tracing::warn!(?result, "the history ends");
    let story = format!("  {settings:?}\n  {}", story.join("\n  "));
    if result.is_ok() && number("RMQ_MODEL_SEED").is_some() {
        println!("{story}");
    }
    for machine in &cluster.machines {
        machine.conditions.failing.end();
        result = result.and(cluster::check_for_panic(machine).await);
    }
    let stopping = join_all(cluster.machines.iter().map(|machine| machine.running.broker.stop()));
    let stopped = tokio::time::timeout(PATIENCE, stopping).await;
    result = result.and(stopped.map(drop).map_err(|_| "a broker does not stop".to_owned()));
    result.map_err(|finding| format!("{finding}\n{story}"))
}

async fn play(
    cluster: &mut Cluster<'_>,
    episodes: Vec<Episode>,
    story: &mut Vec<String>,
) -> Result<(), Finding> {
    for episode in episodes {
        if Box::pin(faults::play(cluster, episode, story)).await?.is_break() {
            return Ok(());
        }
    }
    let ledger = &cluster.clients.ledger;
    let count = ledger.lock().sent.len();
    cluster.progress().await?;
    soon(async || {
        let question = request(RequestCode::SurveyGroup, "consumerGroup=Pops");
        let answer =
            cluster.clients.confirmed(&cluster.client, cluster.master().await?, &question).await;
        let survey: Value = serde_json::from_slice(answer.ok_or("no survey")?.body()).unwrap();
        let group = &survey["entries"][0];
        let open = ledger.lock().unfinished(count, |queue, offset| has_loss(group, queue, offset));
        ensure!(
            open.is_empty(),
            "neither received, nor dead letters, nor in {}: {open:?}",
            group["losses"]
        );
        Ok(())
    })
    .await
    .map_err(|finding| format!("{finding}; {}", whereabouts(cluster)))
}

/// The offsets and dead letters of the POP group on the master, which show where a missing message is.
fn whereabouts(cluster: &Cluster<'_>) -> String {
    let Some(master) = cluster.clients.master() else { return "no master".to_owned() };
    let broker = &cluster.machines[master.node].running.broker;
    let offsets = [0, 1].map(|id| broker.offsets().get("Pops", "Busy", QueueId(id)));
    let units = broker.store().units("%DLQ%Pops", QueueId(0), QueueOffset(0), 1000);
    let number = |unit| {
        ledger::number_of(&ReceivedMessage::decode(&broker.store().record_of(unit).ok()??).ok()?)
    };
    let letters = Vec::from_iter(units.iter().flatten().map(number));
    format!("the group is at {offsets:?}, and its dead letters are {letters:?}")
}
