//! A master with messages becomes a group of brokers. Members are added and removed, and the leader
//! changes, while producers send to any member: those that do not lead pass the messages on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;
use rmq_admin::Admin;
use rmq_client::session::config::NamesrvAddrs;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::members::ChangeMembersHeader;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;

use crate::failover::send;
use crate::support::connection::Peer;
use crate::support::harness::{Harness, Log, Node};
use crate::support::runs::{pace, sized};
use crate::support::waiting::Wait;
use crate::support::waiting::{eventually, until};

const NAME: &str = "group";
const TOPIC: &str = "Failover";
const QUEUES: i32 = 2;
const MEMBERS: [&str; 3] = ["n0", "n1", "n2"];

/// A name server, and brokers that join and leave one failover group.
struct ChangingGroup {
    harness: Harness,
    namesrv: String,
    ports: [u16; 3],
}

impl ChangingGroup {
    fn new() -> Self {
        let mut harness = Harness::new();
        harness.start_and_wait(harness.name_server("names").with_own_home());
        let ports = MEMBERS.map(|name| harness.port(name));
        Self { namesrv: harness.name_servers(), ports, harness }
    }

    /// The member in `dLegerPeers`.
    fn member(&self, id: usize) -> String {
        self.harness.group_peers(&[MEMBERS[id]])
    }

    /// Starts the broker `id`, in a group with `peers` if there are any.
    fn start(&mut self, id: usize, peers: &[usize]) -> Arc<Node> {
        let mut settings = vec![
            format!("namesrvAddr={}", self.namesrv),
            format!("brokerName={NAME}"),
            "mappedFileSizeCommitLog=1048576".to_owned(),
        ];
        if !peers.is_empty() {
            let peers: Vec<String> = peers.iter().map(|id| self.member(*id)).collect();
            settings.push("enableDLegerCommitLog=true".to_owned());
            settings.push(format!("dLegerPeers={}", peers.join(";")));
            settings.push(format!("dLegerSelfId=n{id}"));
            settings.push(format!("groupDrainSeconds={}", sized(1, 35)));
        }
        let broker = self.harness.broker(MEMBERS[id], &settings);
        self.harness.start_and_wait(broker.with_own_home().with_log(Log::Discarded))
    }
}

/// Sends to one queue. After a failure, the next member is asked.
async fn produce(
    ports: Arc<Mutex<Vec<u16>>>,
    stop: Arc<AtomicBool>,
    sent: Arc<AtomicUsize>,
    queue: i32,
) -> Vec<(i64, String)> {
    let client = Client::new(Arc::new(NoRequests));
    let mut acknowledged = Vec::new();
    let mut number = 0;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        let body = format!("{queue}-{number:09}");
        let mut wait = Wait::begin();
        for turn in number.. {
            let port = {
                let ports = ports.lock();
                ports[turn % ports.len()]
            };
            if let Some(offset) = send(&client, &format!("127.0.0.1:{port}"), queue, &body).await {
                acknowledged.push((offset, body));
                sent.fetch_add(1, Ordering::Relaxed);
                break;
            }
            wait.sleep("no member takes the message").await;
        }
        pace().await;
    }
    acknowledged
}

#[test]
fn a_master_becomes_a_group_and_its_members_change_under_load() {
    let mut nodes = ChangingGroup::new();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = Client::new(Arc::new(NoRequests));
    let master = nodes.start(0, &[]);
    let address = format!("127.0.0.1:{}", nodes.ports[0]);
    let mut older = Vec::new();
    while older.len() < 100 {
        let body = format!("0-{:09}", 0);
        older.extend(runtime.block_on(send(&client, &address, 0, &body)));
    }
    assert!(master.stop());

    // A group of one member has all messages of the master.
    let first = nodes.start(0, &[0]);
    let ports = Arc::new(Mutex::new(vec![nodes.ports[0]]));
    let stop = Arc::<AtomicBool>::default();
    let sent: [Arc<AtomicUsize>; QUEUES as usize] = Default::default();
    let producers: Vec<_> = (0..QUEUES)
        .zip(sent.clone())
        .map(|(queue, sent)| runtime.spawn(produce(ports.clone(), stop.clone(), sent, queue)))
        .collect();
    let group = BrokerName::from(NAME);
    let admin = Admin::new(NamesrvAddrs::parse(&nodes.namesrv).unwrap());
    let change = |add: Option<String>, remove: Option<String>| {
        let header = ChangeMembersHeader { add, remove, lost: None };
        let mut wait = Wait::begin();
        loop {
            match runtime.block_on(admin.change_members(&group, &header)) {
                Ok(answer) if answer.is_done => return,
                other => wait.pause(format!("{other:?}")),
            }
        }
    };
    for id in 1..3 {
        nodes.start(id, &[0, id]);
        change(Some(nodes.member(id)), None);
        ports.lock().push(nodes.ports[id]);
    }
    runtime.block_on(admin.transfer_leader(&group, Some("n1"))).unwrap();
    let preferred = Request::of(RequestCode::UpdateBrokerConfig).with_body("preferredLeaderId=n0");
    assert_eq!(Peer::local(nodes.ports[1]).ask(&preferred).response_code(), ResponseCode::Success);
    let leads = |id: usize| {
        let address = format!("127.0.0.1:{}", nodes.ports[id]);
        // The list is incomplete while no member leads.
        let rows = runtime.block_on(admin.cluster_list());
        rows.iter().flatten().any(|row| row.broker_id == MASTER_ID && row.address == address)
    };
    let mut wait = Wait::begin();
    while !leads(0) {
        wait.pause("the preferred member does not lead");
    }
    // The leader leaves the group.
    ports.lock().remove(0);
    change(None, Some("n0".to_owned()));
    assert!(first.stop());
    let before = sent.each_ref().map(|count| count.load(Ordering::Relaxed));
    let more = sized(10, 100);
    until("each producer has sent more messages to the remaining members", || {
        sent.iter().zip(before).all(|(count, before)| count.load(Ordering::Relaxed) > before + more)
    });
    stop.store(true, Ordering::Relaxed);

    let leader = runtime.block_on(admin.transfer_leader(&group, None)).unwrap();
    let leader: usize = leader[1..].parse().unwrap();
    let mut peer = Peer::local(nodes.ports[leader]);
    for (queue, producer) in (0..QUEUES).zip(producers) {
        let acknowledged = runtime.block_on(producer).unwrap();
        // A new leader shows the last messages only after the others have confirmed it.
        let count = acknowledged.last().map_or(0, |(offset, _)| *offset as usize + 1);
        let messages = eventually("the leader shows all messages", || {
            Some(peer.read_queue(TOPIC, queue)).filter(|messages| messages.len() >= count)
        });
        let stored: Vec<String> =
            messages.iter().map(|m| String::from_utf8_lossy(&m.body).into_owned()).collect();
        assert!(acknowledged.len() > more, "{} messages", acknowledged.len());
        for (offset, body) in acknowledged {
            assert_eq!(stored.get(offset as usize), Some(&body), "queue {queue} offset {offset}");
        }
        assert!(stored.is_sorted(), "the order of a queue has changed");
        assert!(queue != 0 || stored.len() > older.len());
    }
}
