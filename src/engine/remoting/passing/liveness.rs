//! Finds out which of the brokers that get passed calls have stopped answering.
//!
//! A frozen broker stays in the routes for two minutes, and clients cancel their calls before a link
//! times out. So each address in use has one task that probes it for all clients.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::seq::IndexedRandom;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::link::Link;
use crate::tls::ClientTls;
use rmq_protocol::bodies::route::{BrokerData, QueueData, TopicRouteData};
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_util::tasks::boxed;

/// Pause between two probes.
const PERIOD: Duration = Duration::from_millis(250);
/// Timeout of a probe. It leaves a call time for another broker within the 3 s that SDKs wait.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which an address that no call needs is no longer probed.
const UNUSED: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Answers,
    /// New calls fail at once. A broker that is stopping still answers the running ones.
    Refuses,
    Hangs,
}

#[derive(Clone, Default)]
pub struct NodeAddress {
    pub in_routes: String,
    /// It differs if the node has the port of a local proxy.
    pub grpc: String,
}

impl NodeAddress {
    pub fn of(address: &str) -> Self {
        Self { in_routes: address.to_owned(), grpc: address.to_owned() }
    }
}

struct Probe {
    contact: watch::Receiver<Contact>,
    used: Instant,
    _task: JoinSet<()>,
}

pub struct Liveness {
    tls: Option<Arc<ClientTls>>,
    probes: Mutex<HashMap<String, Probe>>,
}

impl Liveness {
    pub fn new(tls: Option<Arc<ClientTls>>) -> Self {
        Self { tls, probes: Mutex::default() }
    }

    /// False if the last probe of `address` has failed.
    pub fn may_answer(&self, address: &str) -> bool {
        let mut probes = self.probes.lock();
        let Some(probe) = probes.get_mut(address) else { return true };
        probe.used = Instant::now();
        *probe.contact.borrow() == Contact::Answers
    }

    /// Waits for `work` that needs `node`. Returns `None` if a probe times out meanwhile.
    pub async fn unless_hanging<T>(
        &self,
        node: &NodeAddress,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut contact = self.watch(node);
        let hanging = async {
            while contact.changed().await.is_ok() {
                if *contact.borrow() == Contact::Hangs {
                    return true;
                }
            }
            false
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            true = hanging => None,
        }
    }

    /// The member of `broker` for a call after `failed` attempts: the master first, then the others in turn.
    pub fn member_of<'b>(&self, broker: &'b BrokerData, failed: usize) -> Option<&'b str> {
        let answering = broker.broker_addrs.values().filter(|address| self.may_answer(address));
        let answering = Vec::from_iter(answering);
        match failed.checked_rem(answering.len()) {
            Some(index) => Some(answering[index]),
            None => broker.address_for(failed),
        }
    }

    /// A random broker whose master may answer and has the `permission`, other than the one named `except`.
    /// Writes are spread by the numbers of queues.
    pub fn any_master<'r>(
        &self,
        route: &'r TopicRouteData,
        permission: i32,
        except: &str,
    ) -> Option<&'r BrokerData> {
        let weight = |queues: &QueueData| {
            let master = route.broker(&queues.broker_name).and_then(BrokerData::master_addr);
            let is_allowed = queues.perm & permission != 0 && *queues.broker_name != *except;
            if !is_allowed || !master.is_some_and(|address| self.may_answer(address)) {
                return 0;
            }
            if permission == PERM_WRITE { i64::from(queues.write_queue_nums.max(0)) } else { 1 }
        };
        let chosen = route.queue_datas.choose_weighted(&mut rand::rng(), weight).ok()?;
        route.broker(&chosen.broker_name)
    }

    /// Ends the probes that were not needed for a while.
    pub fn expire(&self) {
        self.probes.lock().retain(|_, probe| probe.used.elapsed() < UNUSED);
    }

    fn watch(&self, node: &NodeAddress) -> watch::Receiver<Contact> {
        let mut probes = self.probes.lock();
        let probe = probes.entry(node.in_routes.clone()).or_insert_with(|| {
            let (report, contact) = watch::channel(Contact::Answers);
            let mut task = JoinSet::new();
            task.spawn(boxed(keep_probing(node.grpc.clone(), self.tls.clone(), report)));
            Probe { contact, used: Instant::now(), _task: task }
        });
        probe.used = Instant::now();
        probe.contact.mark_unchanged();
        probe.contact.clone()
    }
}

async fn keep_probing(
    address: String,
    tls: Option<Arc<ClientTls>>,
    report: watch::Sender<Contact>,
) {
    let mut kept = None;
    loop {
        let probing = async {
            let link = match kept.take() {
                Some(link) => link,
                None => Link::open(&address, tls.clone()).await?,
            };
            link.probe().await.map(|()| link)
        };
        let contact = match timeout(TIMEOUT, probing).await {
            Ok(Ok(link)) => {
                kept = Some(link);
                Contact::Answers
            }
            Ok(Err(_)) => Contact::Refuses,
            Err(_) => Contact::Hangs,
        };
        // Only a timeout wakes the waiting calls.
        report.send_if_modified(|known| {
            *known = contact;
            contact == Contact::Hangs
        });
        sleep(PERIOD).await;
    }
}
