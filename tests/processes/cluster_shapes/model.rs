//! Random histories in which one application uses all kinds of messages, each call through any entrance.
//!
//! The model is one broker: every call succeeds, every message arrives, and each message group and lite
//! topic keeps its order. Only the messages of a broker without a master have to wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use rmq_protocol::grpc::shared::MessageType;
use tokio::task::JoinSet;

use super::application::{Delivery, Part, message_with, send, subscription, synchronize};
use super::cluster::{Entrance, Shape, ShapedCluster};
use crate::support::lite_calls::Action;
use crate::support::waiting::Wait;

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
/// Calls between two events.
const CALLS: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Plain,
    Delayed,
    /// The producer commits it when it is asked.
    OpenTransaction,
    Grouped(&'static str),
    Lite(&'static str),
}

pub struct History {
    cluster: ShapedCluster,
    random: StdRng,
    /// By the numbers in the bodies.
    sent: Vec<Kind>,
    undelivered: BTreeSet<usize>,
    subscribed: BTreeSet<&'static str>,
    /// The broker of each message group and lite topic.
    homes: BTreeMap<Kind, &'static str>,
    outage: Option<Outage>,
    _streams: JoinSet<()>,
}

/// A broker that has no master.
struct Outage {
    broker: &'static str,
    /// Messages with a lower number may be stored there.
    first_later: usize,
}

impl History {
    pub async fn begin(shape: Shape, entrance: Entrance, seed: u64) -> Self {
        let cluster = ShapedCluster::start(shape, entrance);
        let mut streams = JoinSet::new();
        for port in BTreeSet::from_iter(cluster.nodes.iter().map(|node| node.entrance)) {
            for part in [Part::Producer, Part::Consumer, Part::LiteConsumer] {
                streams.spawn(part.stay_online(port));
            }
        }
        let mut history = Self {
            cluster,
            random: StdRng::seed_from_u64(seed),
            sent: Vec::new(),
            undelivered: BTreeSet::new(),
            subscribed: KEYS.into(),
            homes: BTreeMap::new(),
            outage: None,
            _streams: streams,
        };
        synchronize(history.any_entrance(), subscription(Action::Replace, &KEYS, None)).await;
        history.use_every_key().await;
        history
    }

    /// Kills a master and starts it again. In a pair, also changes the leader as planned.
    pub async fn play_round(&mut self) {
        self.make_calls().await;
        let broker = self.cluster.nodes.choose(&mut self.random).unwrap().name;
        let master = self.cluster.master_of(broker);
        println!("the master of {broker} is killed");
        self.cluster.kill(master);
        if self.cluster.shape != Shape::TwoPairs {
            self.outage = Some(Outage { broker, first_later: self.sent.len() });
        }
        if self.cluster.shape != Shape::OneBroker {
            self.make_calls().await;
            self.use_every_key().await;
        }
        println!("the node returns");
        self.cluster.run(master);
        self.cluster.until_whole();
        self.outage = None;
        self.use_every_key().await;
        if self.cluster.shape == Shape::TwoPairs {
            self.make_calls().await;
            println!("{}", self.cluster.rmq(&format!("cluster transfer-leader {broker}")));
            self.use_every_key().await;
            self.cluster.until_whole();
        }
    }

    pub async fn end(mut self) {
        self.subscribed = KEYS.into();
        synchronize(self.any_entrance(), subscription(Action::Add, &KEYS, None)).await;
        self.drain().await;
        assert_eq!(self.undelivered, BTreeSet::new());
        println!("{} messages", self.sent.len());
    }

    fn any_entrance(&mut self) -> u16 {
        self.cluster.running().choose(&mut self.random).unwrap().entrance
    }

    async fn make_calls(&mut self) {
        for _ in 0..CALLS {
            let key = *KEYS.choose(&mut self.random).unwrap();
            match self.random.random_range(0..10) {
                0 => self.send(Kind::Plain).await,
                1 => self.send(Kind::Delayed).await,
                2 => self.send(Kind::OpenTransaction).await,
                3 | 4 => self.send(Kind::Grouped(key)).await,
                5 | 6 => self.send(Kind::Lite(key)).await,
                7 | 8 => self.toggle_subscription(key).await,
                _ => self.consume().await,
            }
        }
    }

    async fn use_every_key(&mut self) {
        for key in KEYS {
            self.send(Kind::Grouped(key)).await;
            self.send(Kind::Lite(key)).await;
        }
        self.drain().await;
    }

    async fn toggle_subscription(&mut self, name: &'static str) {
        let mut action = Action::Remove;
        if !self.subscribed.remove(name) {
            self.subscribed.insert(name);
            action = Action::Add;
        }
        let port = self.any_entrance();
        println!("subscribed to {:?} through {port}", self.subscribed);
        synchronize(port, subscription(action, &[name], None)).await;
    }

    fn is_down(&self, broker: &str) -> bool {
        self.outage.as_ref().is_some_and(|outage| outage.broker == broker)
    }

    async fn send(&mut self, kind: Kind) {
        let home = self.homes.get(&kind).copied();
        if home.is_some_and(|home| self.is_down(home)) {
            return;
        }
        let mut port = self.any_entrance();
        // With local proxies, the SDK chooses the broker of a message group.
        if let (Kind::Grouped(_), Entrance::GrpcServerPort, Some(home)) =
            (kind, self.cluster.entrance, home)
        {
            let members = self.cluster.running().filter(|node| node.name == home);
            port = members.choose(&mut self.random).unwrap().entrance;
        }
        let number = self.sent.len();
        println!("{number}: {kind:?} through {port}");
        let message = message_with(&number.to_string(), |system| match kind {
            Kind::Plain => {}
            Kind::Delayed => {
                system.delivery_timestamp =
                    Some((SystemTime::now() + Duration::from_millis(300)).into())
            }
            Kind::OpenTransaction => system.message_type = MessageType::Transaction.into(),
            Kind::Grouped(key) => system.message_group = Some(key.to_owned()),
            Kind::Lite(name) => system.lite_topic = Some(name.to_owned()),
        });
        send(port, vec![message]).await;
        self.sent.push(kind);
        self.undelivered.insert(number);
    }

    /// The lite consumer always asks the first broker, as the simple one of the Java SDK does.
    async fn consume(&mut self) {
        let mut deliveries = Part::LiteConsumer.consume(self.any_entrance(), "broker-a").await;
        for broker in BTreeSet::from_iter(self.cluster.nodes.iter().map(|node| node.name)) {
            let port = self.any_entrance();
            if !self.is_down(broker) {
                deliveries.extend(Part::Consumer.consume(port, broker).await);
            }
        }
        for Delivery { body, broker } in deliveries {
            let number: usize = body.parse().unwrap();
            let kind = self.sent[number];
            self.undelivered.remove(&number);
            if matches!(kind, Kind::Grouped(_) | Kind::Lite(_)) {
                assert_eq!(
                    *self.homes.entry(kind).or_insert(broker),
                    broker,
                    "{kind:?} has two brokers"
                );
                let earlier =
                    self.undelivered.range(..number).find(|other| self.sent[**other] == kind);
                assert_eq!(earlier, None, "{number} has overtaken a message of {kind:?}");
            }
        }
    }

    fn must_arrive(&self, number: usize) -> bool {
        let kind = self.sent[number];
        if matches!(kind, Kind::Lite(name) if !self.subscribed.contains(name)) {
            return false;
        }
        self.outage.as_ref().is_none_or(|outage| number >= outage.first_later)
    }

    async fn drain(&mut self) {
        let wait = Wait::begin();
        while let Some(number) = self.undelivered.iter().find(|number| self.must_arrive(**number)) {
            wait.check(format!("message {number}, {:?}", self.sent[*number]));
            self.consume().await;
        }
    }
}
