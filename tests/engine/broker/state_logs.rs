//! Starts a master whose tables are older than its log, as after a promotion, with each note of each
//! journal damaged, unreadable for a while, or deleted. No group may skip a message.
#![allow(clippy::print_stdout, reason = "a failure shows which note it is about")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::Moment;
use rmq_util::clock::TimestampMs;
use serde_json::Value;
use tempfile::TempDir;

use crate::broker::damaged_store::flip;
use crate::broker::lite::client::{GROUP, LiteClient, PARENT, QUICK, group, parent};
use crate::broker::losses::survey;
use crate::broker::member_filters::Member;
use crate::broker::support::{TestBroker, TestClient};
use crate::support::damage::Files;
use crate::support::gated_disk::{Fault, Gate, GatedDisk};
use crate::support::ports::free_port;
use crate::support::requests::{commit, create_group, create_topic, request, set_policy};
use crate::support::waiting::Wait;
use crate::support::waiting::in_task::until;

const NOTES: &str = "rmq_sys_pop_progress";
const JOURNALS: [Journal; 6] = [
    Journal::Cursors,
    Journal::Losses,
    Journal::Filters,
    Journal::Marks,
    Journal::Backlogs,
    Journal::Subscriptions,
];
/// Each round writes a note to every journal. It uses its name for a tag, a lite topic and a topic.
const ROUNDS: [&str; 3] = ["a", "b", "c"];
const FILE_LEN: i64 = 65_536;

/// In the order of their queues.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Journal {
    Cursors,
    Losses,
    Filters,
    Marks,
    Backlogs,
    Subscriptions,
}

#[derive(Clone, Copy, Debug)]
struct Note {
    journal: Journal,
    at: i64,
}

#[derive(Clone, Copy, PartialEq)]
enum Layout {
    OneFile,
    FileForEachRound,
}

/// The store of a stopped master.
struct History {
    root: TempDir,
    port: u16,
    files: Files,
    notes: Vec<Note>,
}

struct Master {
    running: TestBroker,
    peer: TestClient,
    clock: Arc<Gate>,
}

impl History {
    async fn write(layout: Layout) -> Self {
        let root = tempfile::tempdir().unwrap();
        let port = free_port();
        let master = Master::start(root.path(), port, "").await;
        master.create_groups().await;
        master.stop().await;
        let old_tables = Files::of(&root.path().join("config"));

        let master = Master::start(root.path(), port, "").await;
        let mut members = vec![Member::join(&master.running, "first", "paid").await];
        for name in ROUNDS {
            let before = JOURNALS.map(|journal| master.notes_of(journal).len());
            members.push(Member::join(&master.running, name, name).await);
            master.run_round(name, &mut members[0]).await;
            for (journal, count) in JOURNALS.into_iter().zip(before) {
                until("the journal has a new note", || master.notes_of(journal).len() > count)
                    .await;
            }
            if layout == Layout::FileForEachRound {
                master.begin_next_file();
            }
        }
        let queues = std::fs::read_dir(root.path().join("consumequeue").join(NOTES)).unwrap();
        assert_eq!(queues.count(), JOURNALS.len(), "the list has every journal");
        let notes = JOURNALS.map(|journal| master.notes_of(journal)).concat();
        master.running.store("Filler", 0, b"the last record", "");
        master.stop().await;
        old_tables.restore(&root.path().join("config"));
        Self { files: Files::of(root.path()), root, port, notes }
    }

    async fn start(&self, keys: &str) -> Master {
        Master::start(self.root.path(), self.port, keys).await
    }

    fn log_file(&self, number: i64) -> PathBuf {
        self.root.path().join(format!("commitlog/{:020}", number * FILE_LEN))
    }

    /// Damages the body of a note, or makes it intact again.
    fn flip(&self, note: Note) {
        flip(&self.log_file(0), note.at + 88);
    }
}

impl Master {
    async fn start(root: &Path, port: u16, keys: &str) -> Self {
        let keys = format!(
            "mappedFileSizeCommitLog={FILE_LEN}\ncleanResourceInterval=3600000\n{QUICK}{keys}"
        );
        let clock = Arc::default();
        let running = TestBroker::try_start(GatedDisk::behind(&clock), port, root, &keys, None)
            .await
            .unwrap();
        Self { peer: TestClient::new(&running.address), running, clock }
    }

    async fn stop(self) {
        self.running.broker.stop().await;
    }

    async fn ok(&self, request: Request) -> Frame {
        let answer = self.peer.call(request).await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        answer
    }

    async fn create_groups(&self) {
        let requests = [
            create_topic("T"),
            create_group("g"),
            commit("g", ("T", 0), 0),
            parent(1, ""),
            group(GROUP, 9, &[]),
            create_group("archive"),
            set_policy("group archive", "+rmq.keepUnread=*"),
        ];
        for request in requests {
            self.ok(request).await;
        }
        LiteClient::connect(&self.running, "lite").await.subscribe(&ROUNDS).await;
    }

    /// Leaves a message unacknowledged, one for another filter, and one in a lite topic. The marked group
    /// loses a message with its topic.
    async fn run_round(&self, name: &str, first: &mut Member) {
        self.store_tagged("paid", &format!("paid-{name}"));
        self.store_tagged(name, name);
        assert_eq!(first.receive().await, format!("paid-{name}"));
        self.ok(create_topic(name)).await;
        self.ok(commit("archive", (name, 0), 0)).await;
        self.running.store(name, 0, b"unread", "");
        self.ok(request(RequestCode::DeleteTopicInBroker, &format!("topic={name}"))).await;
        let lite = LiteClient::connect(&self.running, "saved").await;
        lite.subscribe(&[name]).await;
        lite.send(name).await;
    }

    fn store_tagged(&self, tag: &str, body: &str) {
        self.running.store("T", 0, body.as_bytes(), &format!("TAGS\u{1}{tag}\u{2}"));
    }

    fn begin_next_file(&self) {
        let file = || self.running.broker.store().max_physical_offset().0 / FILE_LEN;
        let current = file();
        while file() == current {
            self.running.store("Filler", 0, &[0; 10_000], "");
        }
    }

    fn notes_of(&self, journal: Journal) -> Vec<Note> {
        let stored = self.running.stored(NOTES, journal as i32);
        stored.iter().map(|note| Note { journal, at: note.physical_offset.0 }).collect()
    }

    fn clean(&self) -> usize {
        let moment = Moment { time: TimestampMs::now(), hour: 4 };
        tokio::task::block_in_place(|| self.running.broker.store().clean(moment)).unwrap().log_files
    }

    /// Checks that the groups get the messages of `rounds`, and a new one for a member that connects late.
    async fn assert_delivers(&self, rounds: &[&'static str]) {
        self.store_tagged("c", "new");
        let mut first = Member::join(&self.running, "first", "paid").await;
        let mut paid = first.receive().await;
        let mut late = Member::join(&self.running, "late", "a || b || c").await;
        assert_eq!(late.receive().await, [rounds, &["new"]].concat().join(" "));
        if paid.split_whitespace().count() < rounds.len() {
            // The cursor is loaded, so the messages of the last minute are still invisible. The older ones
            // have just had their only retry.
            self.clock.skip(61_000);
            paid = format!("{paid} {}", first.receive().await);
        }
        assert_eq!(paid.trim().replace("paid-", ""), rounds.join(" "));

        let lite = LiteClient::connect(&self.running, "lite").await;
        lite.subscribe(&ROUNDS).await;
        assert_eq!(self.running.stored(PARENT, 0).len(), rounds.len());
        assert_eq!(lite.take(rounds.len()).await, rounds.join(" "));
    }

    /// Waits until the ledger and the mark know all deleted topics, except the one of a `lost` note.
    async fn assert_remembers(&self, lost: Option<Journal>) {
        for name in ROUNDS {
            self.ok(create_topic(name)).await;
        }
        let least = |journal| ROUNDS.len() - usize::from(lost == Some(journal));
        let mut wait = Wait::begin();
        loop {
            let losses =
                survey(&self.peer, "archive").await["losses"].as_array().map_or(0, Vec::len);
            let policies = self.ok(Request::of(RequestCode::SurveyPolicies)).await;
            let policies: Value = serde_json::from_slice(policies.body()).unwrap();
            let covered = policies["entries"][0]["covered"].as_array().map_or(0, Vec::len);
            if losses >= least(Journal::Losses) && covered >= least(Journal::Marks) {
                return;
            }
            wait.sleep(format!("{losses} losses, {covered} covered topics")).await;
        }
    }
}

fn expire(log_file: &Path) {
    std::fs::File::open(log_file).unwrap().set_modified(UNIX_EPOCH).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_note_skips_no_message() {
    let history = History::write(Layout::OneFile).await;
    for note in &history.notes {
        println!("{note:?}");
        history.files.restore(history.root.path());
        history.flip(*note);
        let master = history.start("").await;
        master.assert_delivers(&ROUNDS).await;
        master.assert_remembers(Some(note.journal)).await;
        master.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_note_that_is_unreadable_for_a_while_skips_no_message_and_counts_later() {
    let history = History::write(Layout::OneFile).await;
    for note in &history.notes {
        println!("{note:?}");
        history.files.restore(history.root.path());
        history.flip(*note);
        // Such a master gives up no record while its slave is away.
        let master = history.start("brokerRole=SYNC_MASTER").await;
        history.flip(*note);
        master.assert_delivers(&ROUNDS).await;
        master.assert_remembers(None).await;
        master.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_after_the_deletion_of_notes_skips_no_message() {
    let history = History::write(Layout::FileForEachRound).await;
    for deleted in 1..=ROUNDS.len() {
        history.files.restore(history.root.path());
        let master = history.start("").await;
        (0..deleted).for_each(|number| expire(&history.log_file(number as i64)));
        assert_eq!(master.clean(), deleted);
        let killed = Files::of(history.root.path());
        master.stop().await;
        killed.restore(history.root.path());
        let master = history.start("").await;
        master.assert_delivers(&ROUNDS[deleted..]).await;
        let subscriber = LiteClient::connect(&master.running, "saved").await;
        subscriber.send("a1").await;
        assert_eq!(subscriber.take(1).await, "a1");
        master.assert_remembers(None).await;
        master.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_expires_while_the_marks_are_unreadable() {
    let history = History::write(Layout::OneFile).await;
    let newest = *history.notes.iter().rfind(|note| note.journal == Journal::Marks).unwrap();
    history.flip(newest);
    let master = history.start("brokerRole=SYNC_MASTER").await;
    master.begin_next_file();
    expire(&history.log_file(0));
    assert_eq!(master.clean(), 0);
    history.flip(newest);
    until("the file expires", || {
        expire(&history.log_file(0));
        master.clean() == 1
    })
    .await;
    master.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_of_a_deleted_topic_skips_nothing_in_its_successor() {
    let history = History::write(Layout::OneFile).await;
    let master = history.start("").await;
    master.clock.set_fault(Some(Fault::WritesOf(NOTES)));
    master.ok(request(RequestCode::DeleteTopicInBroker, "topic=T")).await;
    master.ok(create_topic("T")).await;
    // A message fails too if it is written together with a note.
    while master.running.stored("T", 0).len() < 10 {
        master.store_tagged("paid", "new");
    }
    master.stop().await;
    let master = history.start("").await;
    assert_eq!(
        Member::join(&master.running, "first", "paid").await.receive().await,
        ["new"; 10].join(" ")
    );
    master.stop().await;
}
