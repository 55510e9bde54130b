//! The members of a failover group keep what the group has confirmed, whatever their files say.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::SeedableRng;
use rand::rngs::StdRng;
use rmq_protocol::frame::{Request, Response};
use rmq_protocol::headers::members::TransferLeaderHeader;
use rmq_protocol::headers::messages::send::SendMessageResponseHeader;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::Value;
use tokio::net::TcpListener;

use super::{Node, files_in, replace_in, request, restore, send, super_user, topic};
use crate::broker::five::users::{ON, as_user};
use crate::support::async_connection::AsyncPeer;
use crate::support::damage::Damage;
use crate::support::ports::free_ports;
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::{eventually, until};

const ACCOUNT_FILE: &str = "conf/plain_acl.yml";
const ACCOUNTS: &str = "globalWhiteRemoteAddresses: [127.0.0.1]
accounts:
- {accessKey: operator, secretKey: operator-secret, admin: true}
- {accessKey: retired, secretKey: retired-secret}
";

/// Starts three members. The first one leads.
async fn start(settings: &str) -> [Node; 3] {
    let ports: [u16; 3] = free_ports();
    let peers = [0, 1, 2].map(|id| format!("n{id}-127.0.0.1:{}", ports[id])).join(";");
    let common = format!("{settings}enableDLegerCommitLog=true\ndLegerPeers={peers}");
    let mut nodes = [0, 1, 2].map(|id| Node::new(&format!("{common}\ndLegerSelfId=n{id}\n")));
    for node in &mut nodes {
        fs::create_dir(node.path("conf")).unwrap();
        fs::write(node.path(ACCOUNT_FILE), ACCOUNTS).unwrap();
        node.start().await;
    }
    let_lead(&nodes, 0).await;
    nodes
}

fn leads(node: &Node) -> bool {
    !node.broker().config().is_slave()
}

async fn let_lead(nodes: &[Node], id: usize) {
    let header = TransferLeaderHeader { transferee_id: Some(format!("n{id}")) };
    let mut wait = Wait::begin();
    while !leads(&nodes[id]) {
        let answer =
            nodes[id].call(Request::with_header(RequestCode::TransferLeader, &header)).await;

        wait.sleep(format!("n{id} leads: {:?}", answer.remark)).await;
    }
}

/// Lets a member lead until all have applied its settings.
async fn spread_from(nodes: &[Node], id: usize) {
    let_lead(nodes, id).await;
    let mark = format!("Mark{}", rand::random::<u32>());
    nodes[id].confirm(topic(&mark, 1)).await;
    until("all members follow", || nodes.iter().all(|node| node.queues(&mark).is_some())).await;
}

async fn stop(nodes: &mut [Node]) {
    for node in nodes {
        node.stop().await;
    }
}

fn accounts(node: &Node) -> String {
    node.broker().acl().as_ref().unwrap().files().remove(0).1
}

async fn until_accounts_are(nodes: &[Node], text: &str) {
    let has = |node: &Node| {
        accounts(node) == text
            && fs::read(node.path(ACCOUNT_FILE)).is_ok_and(|file| file == text.as_bytes())
    };
    until(text, || nodes.iter().all(has)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsaved_old_and_lost_tables_of_a_member_do_not_spread() {
    let mut nodes = start("").await;
    let folder = nodes[1].path("config");
    let blocked = nodes[1].block("config/topics.json");
    nodes[0].fill().await;
    until("the follower has applied all", || nodes[1].is_filled()).await;
    nodes[1].stop().await;
    fs::remove_dir(blocked).unwrap();
    let old = files_in(&folder);
    for case in ["unsaved", "old", "lost"] {
        if case == "old" {
            restore(&folder, &old);
        } else if case == "lost" {
            fs::remove_dir_all(&folder).unwrap();
            fs::remove_dir_all(nodes[1].path("group/tables")).unwrap();
        }
        nodes[1].start().await;
        spread_from(&nodes, 1).await;
        assert!(nodes.iter().all(Node::is_filled), "{case}");
        assert_eq!(nodes[1].reported("tablesMended").await.contains("topics"), case != "unsaved");
        nodes[1].stop().await;
    }
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_that_no_member_has_followed_survives_the_leader() {
    let mut nodes = start("").await;
    nodes[0].fill().await;
    spread_from(&nodes, 0).await;
    nodes[0].reset().await;
    nodes[0].broker().group_member().unwrap().stop().await;
    let next =
        eventually("another member leads", || nodes[1..].iter().find(|node| leads(node))).await;
    next.assert_reset_holds().await;
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_gives_its_offsets_to_a_follower() {
    let mut nodes = start("").await;
    let report = || Request::of(RequestCode::GetAllConsumerOffset).with_body(r#"{"member":2}"#);
    assert_eq!(nodes[0].call(report()).await.response_code(), ResponseCode::Success);
    assert_eq!(nodes[1].call(report()).await.response_code(), ResponseCode::ServiceNotAvailable);
    let of_operator = Request::of(RequestCode::GetAllConsumerOffset);
    assert_eq!(nodes[1].call(of_operator).await.response_code(), ResponseCode::Success);
    stop(&mut nodes).await;
}

/// Plays a leader that has delivered nothing. Its log grows by 100 kB with each of the `copies` that
/// followers make of its progress, so that these wait for the log.
async fn serve_old_progress(listener: TcpListener, copies: Arc<AtomicU64>) {
    loop {
        let mut follower = AsyncPeer::accept(&listener).await;
        let copies = copies.clone();
        tokio::spawn(async move {
            while let Some(asked) = follower.next().await {
                let body = if asked.request_code() == RequestCode::GetBrokerRuntimeInfo {
                    let end = (copies.fetch_add(1, Ordering::SeqCst) + 1) * 100_000;
                    format!(r#"{{"table":{{"commitLogMaxOffset":"{end}"}}}}"#)
                } else {
                    r#"{"offsetTable":{}}"#.to_owned()
                };
                let mut answer = Vec::new();
                Response::with_body(body).encode(&asked, &mut answer);
                follower.write(&answer).await;
            }
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_copy_does_not_replace_the_progress_that_a_leader_hands_over() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = format!("advertise={}\n", listener.local_addr().unwrap());
    let copies = Arc::new(AtomicU64::new(0));
    tokio::spawn(serve_old_progress(listener, copies.clone()));
    let copies = || copies.load(Ordering::SeqCst);
    let has_progress = |node: &Node| !node.broker().delay().to_table().offset_table.is_empty();
    let mut nodes = start(&settings).await;
    nodes[0].confirm(topic("T", 1)).await;
    until("the followers have copies", || copies() >= 2).await;
    let mut delayed = send("T");
    delayed.fields.set("properties", "DELAY\u{1}1".to_owned());
    nodes[0].confirm(delayed).await;
    until("the message is delivered", || has_progress(&nodes[0])).await;
    let_lead(&nodes, 1).await;
    until("the progress is handed over", || has_progress(&nodes[2])).await;
    nodes[0].stop().await;

    let before = copies();
    nodes[1].confirm(send("T").with_body(vec![1; before as usize * 100_000])).await;
    until("the follower is done with its old copy", || copies() > before).await;
    assert!(has_progress(&nodes[2]));
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_account_file_is_written_again() {
    let mut nodes = start("aclEnable=true\n").await;
    spread_from(&nodes, 0).await;
    for node in &nodes {
        node.confirm(request(RequestCode::DeleteAclConfig, "accessKey=retired")).await;
    }
    assert_ne!(
        nodes[0]
            .call(request(RequestCode::DeleteAclConfig, "accessKey=unknown"))
            .await
            .response_code(),
        ResponseCode::Success
    );
    let good = accounts(&nodes[0]);
    let path = nodes[1].path(ACCOUNT_FILE);
    let mut random = StdRng::seed_from_u64(1);
    for (damage, is_stopped) in
        Damage::ALL.into_iter().flat_map(|damage| [(damage, false), (damage, true)])
    {
        until_accounts_are(&nodes, &good).await;
        if is_stopped {
            nodes[1].stop().await;
        }
        match damage.apply(good.as_bytes(), Some(ACCOUNTS.as_bytes()), &mut random) {
            Some(bytes) => fs::write(&path, bytes).unwrap(),
            None => fs::remove_file(&path).unwrap(),
        }
        if is_stopped {
            nodes[1].start().await;
            assert_eq!(accounts(&nodes[1]), good, "{damage:?}");
        }
    }
    spread_from(&nodes, 1).await;
    until_accounts_are(&nodes, &good).await;
    // The member reports the repair when the new file is flushed.
    let mut wait = Wait::begin();
    while nodes[1].reported("tablesMended").await != "accounts.json" {
        wait.sleep("the repair is reported").await;
    }
    for on_leader in [ACCOUNTS, &good[..good.len() - 3], ""] {
        fs::write(&path, on_leader).unwrap();
        until_accounts_are(&nodes, &good).await;
    }
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_file_is_edited_on_a_running_member_or_on_a_stopped_majority() {
    let mut nodes = start("aclEnable=true\n").await;
    spread_from(&nodes, 0).await;
    for (id, old, new) in [(0, "retired", "retirez"), (1, "retirez", "returned")] {
        replace_in(&nodes[id].path(ACCOUNT_FILE), old, new);
        until_accounts_are(&nodes, &ACCOUNTS.replace("retired", new)).await;
    }
    stop(&mut nodes).await;
    let (shorter, _) = ACCOUNTS.rsplit_once("- {").unwrap();
    nodes[1..].iter().for_each(|node| fs::write(node.path(ACCOUNT_FILE), shorter).unwrap());
    for node in &mut nodes {
        node.start().await;
    }
    until_accounts_are(&nodes, shorter).await;
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_user_of_the_configuration_stays_deleted() {
    let mut nodes = start(ON).await;
    nodes[0].confirm(super_user("second")).await;
    spread_from(&nodes, 0).await;
    nodes[0].confirm(request(RequestCode::DeleteUser, "username=root")).await;
    stop(&mut nodes).await;
    for node in &mut nodes {
        node.settings += "innerClientAuthenticationCredentials={\"accessKey\":\"third\",\"secretKey\":\"secret\"}\n";
        node.start().await;
    }
    for node in &nodes {
        let mut wait = Wait::begin();
        while as_user(&node.address(), "third")
            .call(request(RequestCode::GetBrokerRuntimeInfo, ""))
            .await
            .response_code()
            != ResponseCode::Success
        {
            wait.sleep("the new user of the configuration exists").await;
        }
        assert_eq!(
            node.call(request(RequestCode::GetBrokerRuntimeInfo, "")).await.response_code(),
            ResponseCode::NoPermission
        );
    }
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_that_a_follower_passes_on_keep_their_order() {
    let mut nodes = start("").await;
    nodes[0].confirm(topic("T", 1)).await;
    spread_from(&nodes, 0).await;
    let mut raw = AsyncPeer::connect(&nodes[1].address()).await;
    let mut stored = Vec::new();
    let wait = Wait::begin();
    // On a busy machine, some sends time out.
    for first in (0..).step_by(100) {
        wait.check("300 sends are stored");
        let sends = (first..first + 100).flat_map(|number| send("T").encode(number, false));
        raw.write(&Vec::from_iter(sends)).await;
        for _ in 0..100 {
            let answer = raw.frame().await;
            if answer.response_code() == ResponseCode::Success {
                stored.push((
                    answer.header::<SendMessageResponseHeader>().unwrap().queue_offset,
                    answer.opaque,
                ));
            }
        }
        if stored.len() >= 300 {
            break;
        }
    }
    stored.sort_unstable();
    assert!(stored.is_sorted_by_key(|(_, number)| *number), "{stored:?}");
    stop(&mut nodes).await;
}

/// After a crash, the newest records have no checksums yet, and only the journal knows their bytes.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_has_changed_before_its_checksum_was_saved_is_repaired() {
    const LOG: &str = "commitlog/00000000000000000000";
    let mut nodes = start("").await;
    nodes[0].confirm(topic("T", 1)).await;
    let mut message = send("T");
    message.fields.set("properties", "colour\u{1}green");
    nodes[0].confirm(message).await;
    spread_from(&nodes, 0).await;
    nodes[1].stop().await;
    let mut log = fs::read(nodes[1].path(LOG)).unwrap();
    let at = log.windows(5).position(|text| text == b"green").unwrap();
    log[at] ^= 1;
    fs::write(nodes[1].path(LOG), log).unwrap();
    fs::remove_file(nodes[1].path("checkpoint")).unwrap();
    fs::write(nodes[1].path("abort"), "").unwrap();
    nodes[1].start().await;
    until("the record is repaired", || fs::read(nodes[1].path(LOG)).unwrap()[at] == b'g').await;
    stop(&mut nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_knows_the_ages_of_the_topics() {
    let mut nodes = start("").await;
    nodes[0].fill().await;
    let ages = nodes[0].ages().await;
    assert!(ages.iter().all(Value::is_object), "{ages:?}");
    spread_from(&nodes, 1).await;
    assert_eq!(nodes[1].ages().await, ages);
    stop(&mut nodes).await;
}
