//! Decides which fault happens to which node or link, and when. This schedule depends only on the
//! seed of the run.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::faults::administer;
use crate::faults::cluster::{LinkedCluster, Names, SYNC_FLUSH_PAIR, pair_of_seat, seat_of};
use crate::faults::extent::{Extent, SHORT, USUAL_SEED};
use crate::faults::groups::SeenByGroup;
use crate::faults::nodes;
use crate::faults::promote::{fail_over, promote};
use crate::faults::rot::rot;
use crate::support::link::Weather;

/// Mean time between the starts of two faults.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum duration of most faults. In long runs, one in twenty may last up to [`LONG`], which
/// exceeds every timeout of a client.
const MOST: Duration = Duration::from_millis(1500);
const LONG: Duration = Duration::from_secs(9);
/// Seconds by which a clock may be ahead or behind.
const HOUR: i64 = 3600;

/// A kind of fault. `RMQ_FAULTS_ONLY` selects kinds by their names in [`KINDS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Links stall, slow down, refuse connections and break.
    Links,
    /// SIGKILL, and a new start at the end.
    Kill,
    /// A clean stop, and a new start at the end.
    Stop,
    /// SIGSTOP, and SIGCONT at the end.
    Freeze,
    /// A broker is killed and loses all data that is not on its disk.
    Power,
    /// One byte of a message changes while its broker is stopped.
    Rot,
    /// One byte of a consume queue changes while its broker is stopped.
    QueueRot,
    /// A broker's wall clock is set an hour back or forward.
    Clock,
    /// Changes of topics, settings and accounts, and deletion of old files.
    Admin,
    /// A slave and its master exchange their roles.
    Promote,
}

/// All kinds with their names.
pub const KINDS: [(&str, Kind); 10] = [
    ("links", Kind::Links),
    ("kill", Kind::Kill),
    ("stop", Kind::Stop),
    ("freeze", Kind::Freeze),
    ("power", Kind::Power),
    ("rot", Kind::Rot),
    ("queue-rot", Kind::QueueRot),
    ("clock", Kind::Clock),
    ("admin", Kind::Admin),
    ("promote", Kind::Promote),
];

/// What happens to a link.
#[derive(Clone, Debug, PartialEq, Eq)]
enum LinkFault {
    /// The link has this state until the end of the fault.
    Weather(Weather),
    /// All connections break.
    Cut,
    /// All connections break, but the server does not notice it and soon has two from each client.
    CutNearEnd,
}

/// A fault and its target.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fault {
    Link(String, LinkFault),
    /// A fault of a node. The number is the seed for details of the fault.
    Node(String, Kind, u64),
}

/// A fault with its start and duration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    at: Duration,
    lasts: Duration,
    what: Fault,
}

/// Plans the faults of a run, ordered by their start. One half of them affects links. The other
/// half cycles through the remaining `kinds`, in a new random order each time, so that a short run
/// has all of them.
pub fn plan(extent: Extent, kinds: &[Kind], names: &Names) -> Vec<Planned> {
    let Extent { seed, length, .. } = extent;
    let mut random = StdRng::seed_from_u64(seed);
    let mut at = Duration::ZERO;
    let mut planned = Vec::new();
    let of_nodes: Vec<Kind> = kinds.iter().copied().filter(|kind| *kind != Kind::Links).collect();
    let mut turn = Vec::new();
    loop {
        at += extent.of_fault(PAUSE).mul_f64(random.random_range(0.0..2.0));
        if at >= length {
            return planned;
        }
        let is_long = length > LONG * 4 && random.random_bool(0.05);
        let most = if is_long { LONG } else { extent.of_fault(MOST) };
        let lasts = most.mul_f64(random.random_range(0.0..1.0));
        let hits_link = kinds.contains(&Kind::Links) && random.random_bool(0.5);
        let what = if hits_link || of_nodes.is_empty() {
            Fault::Link(one_of(&mut random, &names.links), hit_link(&mut random))
        } else {
            if turn.is_empty() {
                turn.clone_from(&of_nodes);
                turn.shuffle(&mut random);
            }
            let kind = turn.pop().unwrap();
            let hits_name_server =
                matches!(kind, Kind::Kill | Kind::Stop | Kind::Freeze) && random.random_bool(0.3);
            let among = if hits_name_server { &names.name_servers } else { &names.brokers };
            Fault::Node(one_of(&mut random, among), kind, random.random())
        };
        planned.push(Planned { at, lasts, what });
    }
}

fn one_of(random: &mut StdRng, names: &[String]) -> String {
    names[random.random_range(0..names.len())].clone()
}

fn hit_link(random: &mut StdRng) -> LinkFault {
    let fine = Weather::default();
    match random.random_range(0..7) {
        0 => LinkFault::Weather(Weather { no_way_there: true, no_way_back: true, ..fine }),
        1 => LinkFault::Weather(Weather { no_way_there: true, ..fine }),
        2 => LinkFault::Weather(Weather { no_way_back: true, ..fine }),
        3 => LinkFault::Weather(Weather { refuses: true, ..fine }),
        4 => {
            let delay = Duration::from_millis(random.random_range(1..200));
            LinkFault::Weather(Weather { delay, ..fine })
        }
        5 => LinkFault::CutNearEnd,
        _ => LinkFault::Cut,
    }
}

/// How often each kind of fault happened.
pub struct Done(BTreeMap<&'static str, usize>);

impl fmt::Display for Done {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<_> = self.0.iter().map(|(name, times)| format!("{times} {name}")).collect();
        f.write_str(&words.join(", "))
    }
}

/// Carries out every fault of `plan` at its time. If two faults of one node or link would overlap,
/// the second waits. In the end, all nodes run and all links work.
pub async fn carry_out(
    cluster: &Arc<LinkedCluster>,
    seen: &SeenByGroup,
    plan: Vec<Planned>,
) -> Done {
    let began = Instant::now();
    let mut running = JoinSet::new();
    let mut done = BTreeMap::new();
    for Planned { at, lasts, what } in plan {
        tokio::time::sleep_until(began + at).await;
        let cluster = cluster.clone();
        let seen = seen.clone();
        running.spawn(async move {
            match what {
                Fault::Link(name, fault) => disturb_link(&cluster, &name, fault, lasts).await,
                Fault::Node(name, kind, seed) => {
                    hit_node(&cluster, &seen, &name, kind, lasts, seed).await
                }
            }
        });
    }
    for name in running.join_all().await {
        *done.entry(name).or_default() += 1;
    }
    Done(done)
}

/// Returns the name of the fault for the summary.
async fn disturb_link(
    cluster: &LinkedCluster,
    name: &str,
    fault: LinkFault,
    lasts: Duration,
) -> &'static str {
    let link = cluster.links[name].lock().await;
    match fault {
        LinkFault::Weather(weather) => {
            link.set(weather);
            if weather.refuses {
                link.cut();
            }
            tokio::time::sleep(lasts).await;
            link.set(Weather::default());
            match weather {
                Weather { refuses: true, .. } => "refusals",
                Weather { no_way_there: true, no_way_back: true, .. } => "partitions",
                Weather { no_way_there: false, no_way_back: false, .. } => "delays",
                _ => "one-way partitions",
            }
        }
        LinkFault::CutNearEnd => {
            link.cut_near_end();
            "doubled connections"
        }
        LinkFault::Cut => {
            link.cut();
            "cuts"
        }
    }
}

/// Returns the name of the fault for the summary.
async fn hit_node(
    cluster: &LinkedCluster,
    seen: &SeenByGroup,
    name: &str,
    kind: Kind,
    lasts: Duration,
    seed: u64,
) -> &'static str {
    match kind {
        Kind::Links => unreachable!("a link is no node"),
        Kind::Kill => {
            let node = cluster.nodes[name].lock().await;
            node.kill();
            tokio::time::sleep(lasts).await;
            node.start();
            "kills"
        }
        Kind::Stop => {
            let node = cluster.nodes[name].lock().await;
            node.stop_in_task().await;
            tokio::time::sleep(lasts).await;
            node.start();
            "stops"
        }
        Kind::Freeze => {
            let node = cluster.nodes[name].lock().await;
            node.freeze();
            tokio::time::sleep(lasts).await;
            node.thaw();
            "freezes"
        }
        Kind::Power => cut_power(cluster, name, lasts).await,
        Kind::Rot | Kind::QueueRot => match rot(cluster, seen, name, kind, lasts, seed).await {
            true if kind == Kind::QueueRot => "rotten queue entries",
            true => "rotten bytes",
            false => "restarts without an old message to rot",
        },
        Kind::Clock => {
            if nodes::faketime().is_none() {
                return "clocks left alone";
            }
            let ahead = [-HOUR, 0, HOUR][(seed % 3) as usize];
            cluster.nodes[name].lock().await.set_clock(ahead);
            "clock jumps"
        }
        Kind::Admin => {
            administer::change(cluster, name, seed).await;
            "administrative changes"
        }
        Kind::Promote => {
            if promote(cluster, pair_of_seat(seat_of(name))).await {
                "promotions"
            } else {
                "promotions put off"
            }
        }
    }
}

/// Cuts the power of a broker. A master that answers before it flushes loses acknowledged messages,
/// so its slave is promoted. Brokers without their own file systems are only killed.
async fn cut_power(cluster: &LinkedCluster, name: &str, lasts: Duration) -> &'static str {
    let seat = seat_of(name);
    let pair = pair_of_seat(seat_of(name));
    if pair != SYNC_FLUSH_PAIR && cluster.master(pair) == seat && !cluster.disks.is_empty() {
        fail_over(cluster, pair, lasts).await;
        return "power cuts with a promotion";
    }
    let node = cluster.nodes[name].lock().await;
    // The broker may have become the master meanwhile.
    let is_slave = cluster.slave(pair) == seat;
    node.kill();
    let disk = cluster.disks.get(name).filter(|_| is_slave || pair == SYNC_FLUSH_PAIR);
    if let Some(disk) = disk {
        disk.cut_power();
    }
    tokio::time::sleep(lasts).await;
    node.start();
    if disk.is_none() {
        return "kills";
    }
    if is_slave {
        // Until it has replicated them again, the slave lacks messages that it had reported to its
        // master.
        cluster.until_follows(pair).await;
    }
    "power cuts"
}

#[test]
fn a_seed_is_a_plan() {
    let names = ["a1", "ns-0", "to-a1"].map(|name| vec![name.to_owned()]);
    let [brokers, name_servers, links] = names;
    let names = Names { brokers, name_servers, links };
    let kinds = KINDS.map(|(_, kind)| kind);
    let plan_of = |seed| plan(Extent { seed, length: SHORT, is_short: true }, &kinds, &names);
    assert_eq!(plan_of(1), plan_of(1));
    assert_ne!(plan_of(1), plan_of(2));
    assert!(plan_of(3).is_sorted_by_key(|planned| planned.at));
    let has = |kind| {
        let is_it = |planned: &Planned| matches!(planned.what, Fault::Node(_, of, _) if of == kind);
        plan_of(USUAL_SEED).iter().any(is_it)
    };
    assert!(kinds.into_iter().all(|kind| has(kind) == (kind != Kind::Links)));
}
