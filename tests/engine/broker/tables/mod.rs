//! Damages the tables of single brokers, pairs and groups, and lets their saves fail. What was confirmed
//! must stay, on every copy.

mod group;
mod pair;
mod single;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rmq_broker::Broker;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::names::QueueId;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use serde_json::Value;

use super::five::request;
use super::five::users::root;
use super::support::{TestBroker, TestClient, consumer};
use crate::support::ports::free_port;

/// A broker that keeps its port and its folder, which is also its home directory.
struct Node {
    dir: tempfile::TempDir,
    port: u16,
    settings: String,
    running: Option<TestBroker>,
}

impl Node {
    fn new(settings: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let settings = format!("{settings}rocketmqHome={}\n", dir.path().display());
        Self { dir, port: free_port(), settings, running: None }
    }

    async fn started(settings: &str) -> Self {
        let mut node = Self::new(settings);
        node.start().await;
        node
    }

    async fn start(&mut self) {
        self.stop().await;
        let started = TestBroker::start_on(self.port, self.dir.path(), &self.settings, None).await;
        self.running = Some(started.unwrap());
    }

    async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.broker.stop().await;
        }
    }

    fn broker(&self) -> &Arc<Broker> {
        &self.running.as_ref().unwrap().broker
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn call(&self, request: Request) -> Frame {
        root(&self.address()).call(request).await
    }

    async fn confirm(&self, request: Request) {
        let answer = self.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
    }

    /// Creates the topic T with 3 queues and 9 messages, and the group G at offset 4.
    async fn fill(&self) {
        self.confirm(topic("T", 3)).await;
        self.confirm(
            request(RequestCode::UpdateAndCreateSubscriptionGroup, "")
                .with_body(r#"{"groupName":"G","retryMaxTimes":7}"#),
        )
        .await;
        for _ in 0..9 {
            self.confirm(send("T")).await;
        }
        self.running.as_ref().unwrap().dispatched();
        self.confirm(commit("G", 4)).await;
    }

    fn is_filled(&self) -> bool {
        let retries = self.broker().groups().get("G").map(|group| group.retry_max_times);
        (self.queues("T"), retries, self.offset("G")) == (Some(3), Some(7), Some(4))
    }

    fn queues(&self, topic: &str) -> Option<i32> {
        self.broker().topics().get(topic).map(|topic| topic.read_queue_nums)
    }

    fn offset(&self, group: &str) -> Option<i64> {
        self.broker().offsets().get(group, "T", QueueId(0)).map(|offset| offset.0)
    }

    /// When the broker has started for the first time, and since when it has the topic T.
    async fn ages(&self) -> [Value; 2] {
        let answer = self.call(request(RequestCode::SurveyTopics, "")).await;
        let page: Value = serde_json::from_slice(answer.body()).unwrap();
        let entries = page["entries"].as_array().unwrap();
        ["SELF_TEST_TOPIC", "T"].map(|topic| {
            let entry = entries.iter().find(|entry| entry["topic"] == topic);
            entry.unwrap()["age"].clone()
        })
    }

    /// A value of the runtime information; empty if it is missing.
    async fn reported(&self, key: &str) -> String {
        let mut info =
            KvTable::decode(self.call(request(RequestCode::GetBrokerRuntimeInfo, "")).await.body())
                .unwrap();
        info.table.remove(key).unwrap_or_default()
    }

    /// Lets saves of a file fail until the result is removed.
    fn block(&self, file: &str) -> PathBuf {
        let path = self.path(&format!("{file}.tmp"));
        crate::support::waiting::until_ok(|| fs::create_dir(&path));
        path
    }

    async fn member(&self) -> TestClient {
        let member = TestClient::new(&self.address());
        member.heartbeat(&consumer("member", "G", &["T"])).await;
        member
    }

    /// Moves G to offset 1 while a member is online.
    async fn reset(&self) {
        let _member = self.member().await;
        self.confirm(request(
            RequestCode::InvokeBrokerToResetOffset,
            "topic=T group=G timestamp=0 isForce=true queueId=0 offset=1",
        ))
        .await;
    }

    /// A member that has not heard of the reset commits and pulls.
    async fn assert_reset_holds(&self) {
        let member = self.member().await;
        member.call(commit("G", 9)).await;
        let pull = "consumerGroup=G topic=T queueId=0 queueOffset=9 maxMsgNums=1 sysFlag=1 commitOffset=9 \
                    suspendTimeoutMillis=0 subVersion=1";
        let answer = member.call(request(RequestCode::PullMessage, pull)).await;
        let next = answer.fields().get("nextBeginOffset").unwrap();
        assert_eq!(
            (answer.response_code(), next.as_deref(), self.offset("G")),
            (ResponseCode::PullOffsetMoved, Some("1"), Some(1))
        );
    }
}

fn topic(name: &str, queues: i32) -> Request {
    let queues = format!("readQueueNums={queues} writeQueueNums={queues}");
    request(
        RequestCode::UpdateAndCreateTopic,
        &format!("topic={name} {queues} perm=6 topicFilterType=SINGLE_TAG"),
    )
}

fn send(topic: &str) -> Request {
    let fields = "producerGroup=P defaultTopic=TBW102 defaultTopicQueueNums=1 queueId=0";
    request(RequestCode::SendMessage, &format!("topic={topic} {fields}")).with_body("m")
}

fn commit(group: &str, offset: i64) -> Request {
    request(
        RequestCode::UpdateConsumerOffset,
        &format!("consumerGroup={group} topic=T queueId=0 commitOffset={offset}"),
    )
}

fn super_user(name: &str) -> Request {
    request(RequestCode::CreateUser, &format!("username={name}"))
        .with_body(r#"{"password":"secret","userType":"Super"}"#)
}

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn files_in(folder: &Path) -> Files {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

fn restore(folder: &Path, files: &Files) {
    fs::remove_dir_all(folder).unwrap();
    fs::create_dir(folder).unwrap();
    files.iter().for_each(|(path, content)| fs::write(path, content).unwrap());
}

fn replace_in(path: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(old), "{text}");
    fs::write(path, text.replace(old, new)).unwrap();
}
