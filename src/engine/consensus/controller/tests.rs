//! Tests what a controller refuses, and what it reports as done. It gets its frames without a socket.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::registry::{BrokerRegistry, GroupView, MAX_NAMES};
use super::witnesses::{WitnessRequest, Witnesses};
use super::{ControllerSettings, ControllerState, tools};
use crate::peers::{Request, Response};
use crate::types::Vote;
use rmq_protocol::bodies::pair::{
    Announcement, AnnouncementResponse, Leading, MAX_MEMBERS, OperatorRequest, Standing, WitnessOf,
};
use rmq_protocol::frame::{Frame, Response as FrameResponse};
use rmq_protocol::headers::five::{ElectMasterHeader, ForgetBrokersHeader};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::addresses::AddressList;
use rmq_util::clock::TimestampMs;

const NAME: &str = "broker-a";
const GROUP: u64 = 7;

fn connection() -> Arc<Connection> {
    let address = ([127, 0, 0, 1], 1).into();
    Connection::in_process(address, address, Box::new(drop))
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn frame(code: i32, fields: &Value, body: &[u8]) -> Frame {
    let header = json!({ "code": code, "flag": 0, "opaque": 1, "extFields": fields }).to_string();
    Frame::decode([&with_length(header.as_bytes()), body].concat().into()).unwrap()
}

fn leading(epoch: i32, in_sync: &[u64]) -> Leading {
    Leading {
        epoch,
        members: [0, 1].map(|id| (id, format!("n{id}"))).into(),
        in_sync: in_sync.to_vec(),
    }
}

fn announcement(name: &str, member: u64, leading: Option<Leading>) -> Announcement {
    Announcement {
        broker_name: name.to_owned(),
        address: format!("n{member}"),
        client_address: format!("n{member}"),
        standing: Standing::Member { group: GROUP, member, leading },
    }
}

fn heartbeat(term: u64) -> Request {
    Request::Append(AppendEntriesRequest {
        vote: Vote::new_committed(term, 0),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    })
}

#[track_caller]
fn assert_refused(result: Result<FrameResponse, FrameResponse>, reason: &str) {
    let Err(reply) = result else { panic!("a success instead of `{reason}`") };
    let remark = reply.remark.unwrap();
    assert!(remark.contains(reason), "{remark}");
}

/// A controller with a whole pair, which member 0 leads in epoch 1. Tools add 1 to the numbers of members.
struct PairController {
    state: Arc<ControllerState>,
    witness: WitnessOf,
    connections: [Arc<Connection>; 2],
    dir: TempDir,
}

impl PairController {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let settings = ControllerSettings {
            listen: ([127, 0, 0, 1], 0).into(),
            dir: dir.path().into(),
            writers: Default::default(),
            group: None,
            own_id: "n0".to_owned(),
            peers: Vec::new(),
            config_text: String::new(),
        };
        let witnesses = Witnesses::open(dir.path().into()).unwrap();
        let witness = witnesses.create(NAME, GROUP).unwrap();
        let waiting = Arc::new(Semaphore::new(1));
        let state = Arc::new(ControllerState {
            settings,
            registry: BrokerRegistry::default(),
            witnesses,
            waiting,
        });
        let controller = Self { state, witness, connections: [connection(), connection()], dir };
        controller.announce(0, Some(leading(1, &[0, 1])));
        controller.announce(1, None);
        controller
    }

    fn announce(&self, member: u64, leading: Option<Leading>) -> AnnouncementResponse {
        let connection = &self.connections[member as usize];
        self.state.registry.post(announcement(NAME, member, leading), connection).unwrap()
    }

    fn disconnect(&mut self, member: usize) {
        self.connections[member] = connection();
    }

    fn view(&self) -> GroupView {
        self.state.registry.view(NAME).unwrap()
    }

    async fn elect(&self, broker_id: i64) -> Result<FrameResponse, FrameResponse> {
        let header = ElectMasterHeader {
            cluster: "cluster".into(),
            broker_name: NAME.into(),
            broker_id,
            designated: true,
            invoked: TimestampMs(0),
        };
        tools::elect(self.state.clone(), header).await
    }

    async fn forget(&self, ids: Option<&str>) -> Result<FrameResponse, FrameResponse> {
        let header = ForgetBrokersHeader {
            cluster: None,
            broker_name: NAME.into(),
            ids: ids.map(str::to_owned),
            with_living: false,
            invoked: TimestampMs(0),
        };
        tools::forget(self.state.clone(), header).await
    }

    fn ask(
        &self,
        from: usize,
        witness: WitnessOf,
        request: &Request,
    ) -> Result<WitnessRequest, String> {
        let fields = json!({
            "brokerName": NAME,
            "group": witness.group.to_string(),
            "member": witness.member.to_string(),
            "leaseMillis": "1000",
        });
        let body = with_length(&postcard::to_vec(request).unwrap());
        self.state.witnesses.ask(&self.connections[from], &frame(0, &fields, &body))
    }

    fn witness_response(&self, from: usize, request: &Request) -> Response {
        self.ask(from, self.witness, request).unwrap().answer()
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_leader_is_not_shown_as_the_master() {
    let mut controller = PairController::new();
    controller.announce(1, Some(leading(2, &[1])));
    controller.announce(0, Some(leading(1, &[0, 1])));
    assert_eq!(controller.view().leader, Some(1));
    assert_eq!(controller.view().leading, Some(leading(2, &[1])));
    controller.disconnect(1);
    assert_eq!(controller.view().leader, None);
}

#[tokio::test(start_paused = true)]
async fn a_silent_broker_counts_as_gone() {
    let controller = PairController::new();
    assert_eq!(controller.announce(1, None).others.len(), 1);
    sleep(Duration::from_secs(6)).await;
    assert_eq!(controller.announce(1, None).others, []);
    assert_refused(controller.elect(2).await, "has no master");
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_is_not_in_sync_is_not_elected() {
    let controller = PairController::new();
    controller.announce(0, Some(leading(1, &[0])));
    assert_refused(controller.elect(2).await, "no broker 2 that is in sync");
}

#[tokio::test(start_paused = true)]
async fn an_election_succeeds_when_the_broker_leads() {
    let controller = PairController::new();
    let mut electing = pin!(controller.elect(2));
    assert!(electing.as_mut().now_or_never().is_none());
    assert_eq!(controller.announce(1, None).wish, None);
    assert_eq!(
        controller.announce(0, Some(leading(1, &[0, 1]))).wish,
        Some(OperatorRequest::HandOver(1))
    );
    assert_eq!(controller.announce(1, Some(leading(2, &[0, 1]))).wish, None);
    assert!(electing.await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn an_election_that_has_failed_does_not_happen_later() {
    let controller = PairController::new();
    assert_refused(controller.elect(2).await, "has not taken over in time");
    assert_eq!(controller.announce(0, Some(leading(1, &[0, 1]))).wish, None);
}

#[tokio::test(start_paused = true)]
async fn a_name_keeps_its_witness_while_a_member_runs() {
    let mut controller = PairController::new();
    controller.disconnect(0);
    assert_refused(controller.forget(None).await, "are running");
    assert_eq!(controller.state.witnesses.of(NAME), Some(controller.witness));
    controller.disconnect(1);
    assert!(controller.forget(None).await.is_ok());
    assert!(!controller.dir.path().join("broker-a.witness").exists());
    assert_refused(controller.forget(None).await, "no broker with the name");
}

#[tokio::test(start_paused = true)]
async fn a_witness_whose_file_stays_is_not_reported_as_forgotten() {
    let mut controller = PairController::new();
    controller.disconnect(0);
    controller.disconnect(1);
    let path = controller.dir.path().join("broker-a.witness");
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    assert!(controller.forget(None).await.is_err());
    assert_eq!(controller.state.witnesses.of(NAME), Some(controller.witness));
}

#[tokio::test(start_paused = true)]
async fn a_member_is_forgotten_when_it_has_stopped_and_the_leader_has_removed_it() {
    let mut controller = PairController::new();
    assert_refused(controller.forget(Some("2")).await, "broker 2 is running");
    controller.disconnect(1);
    assert_refused(controller.forget(Some("2;3")).await, "has no broker `3`");
    assert_refused(controller.forget(Some("2")).await, "has removed them in time");
    let mut forgetting = pin!(controller.forget(Some("2")));
    assert!(forgetting.as_mut().now_or_never().is_none());
    let mut alone = leading(1, &[0]);
    assert_eq!(
        controller.announce(0, Some(alone.clone())).wish,
        Some(OperatorRequest::Remove(vec![1]))
    );
    alone.members.remove(&1);
    controller.announce(0, Some(alone));
    assert!(forgetting.await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_old_address_of_a_member_does_not_hide_that_it_runs() {
    let controller = PairController::new();
    let old = Announcement { address: "old".to_owned(), ..announcement(NAME, 1, None) };
    controller.state.registry.post(old, &connection()).unwrap();
    assert_refused(controller.forget(Some("2")).await, "broker 2 is running");
}

#[tokio::test(start_paused = true)]
async fn running_brokers_are_not_dropped_to_make_room() {
    let registry = BrokerRegistry::default();
    let open = connection();
    for member in 0..=MAX_MEMBERS {
        let result = registry.post(announcement(NAME, member as u64, None), &open);
        assert_eq!(result.is_ok(), member < MAX_MEMBERS);
    }
    for number in 1..=MAX_NAMES {
        let result = registry.post(announcement(&number.to_string(), 0, None), &open);
        assert_eq!(result.is_ok(), number < MAX_NAMES);
    }
}

#[tokio::test(start_paused = true)]
async fn a_witness_does_not_answer_for_another_witness_or_group() {
    let controller = PairController::new();
    let witness = controller.witness;
    assert!(controller.ask(0, witness, &heartbeat(1)).is_ok());
    let predecessor = WitnessOf { member: witness.member + 1, ..witness };
    let of_other_group = WitnessOf { group: GROUP + 1, ..witness };
    for other in [predecessor, of_other_group] {
        assert!(controller.ask(0, other, &heartbeat(1)).is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_witness_is_neither_replaced_nor_run_twice() {
    let controller = PairController::new();
    let unrelated = GROUP + (1 << 40);
    assert_eq!(controller.state.witnesses.create(NAME, unrelated), Some(controller.witness));
    assert!(Witnesses::open(controller.dir.path().into()).is_err());
}

#[tokio::test]
async fn only_a_later_recovery_replaces_a_witness() {
    let controller = PairController::new();
    let recovered = controller.state.witnesses.create(NAME, GROUP + 1).unwrap();
    assert_eq!(recovered.group, GROUP + 1);
    assert_eq!(controller.state.witnesses.create(NAME, GROUP), Some(recovered));
}

#[tokio::test(start_paused = true)]
async fn a_lease_ends_only_with_the_connection_of_the_leader() {
    let mut controller = PairController::new();
    controller.witness_response(0, &heartbeat(2));
    controller.witness_response(1, &heartbeat(1));
    let candidacy = Request::PreVote(VoteRequest::new(Vote::new(3, 1), None));
    for member in [1, 0] {
        controller.disconnect(member);
        let answer = controller.witness_response(1, &candidacy);
        assert!(matches!(answer, Response::Vote(vote) if vote.vote_granted == (member == 0)));
    }
}

#[tokio::test(start_paused = true)]
async fn only_listed_addresses_change_something() {
    let mut controller = PairController::new();
    let settings = &mut Arc::get_mut(&mut controller.state).unwrap().settings;
    settings.writers.list = Some(AddressList::parse("127.0.0.2").unwrap());
    for (name, code) in
        [("elect", 1002), ("forget", 1011), ("witness", 51_100), ("announce", 51_150)]
    {
        let refusal = controller.state.begin(&connection(), &frame(code, &json!({}), &[])).err();
        assert_eq!(refusal.map(|reply| reply.code), Some(ResponseCode::NoPermission), "{name}");
    }
}
