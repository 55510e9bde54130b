//! Carries out a [`Plan`] so that producers get new queues only when the online consumers read them.
//!
//! A consumer that keeps its own offsets begins a new queue at its end, and would skip what was stored before.
//! So each topic is created read-only, and opened later. There is no state besides that permission: the next
//! plan opens the topics that an interrupted one has left read-only.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::consumers::{NewQueues, Subscribers, are_members_known};
use super::object::{Kind, Object};
use super::plan::{MissingModes, ObjectChange, Part, Plan, listed};
use super::wait::{AwaitedGroup, ConsumerWait, POLL, REPORT_PAUSE};
use super::{Master, Masters};
use crate::Admin;
use crate::servers::outcome::Failure;
use crate::toolkit::transfer::cluster_handle::is_temporary;
use rmq_client::error::Result;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig};
use rmq_protocol::names::{GroupName, TopicName};

pub struct PlanResult {
    /// An entry for each of [`Plan::differences`]: its failure, or `None` if it was removed.
    pub failures: Vec<Option<Failure>>,
    /// The groups for which topics have stayed read-only.
    pub awaited: Vec<AwaitedGroup>,
}

/// A topic that has yet to be opened on one master.
struct ClosedTopic {
    /// Position of its master in [`Plan::parts`].
    part: usize,
    /// Position of its entry in [`PlanResult::failures`].
    row: usize,
    name: TopicName,
    /// `None` before the first check of the consumers.
    awaited: Option<Vec<GroupName>>,
}

struct Opening<'o> {
    admin: &'o Admin,
    plan: &'o Plan,
    masters: &'o Masters,
    wait: &'o ConsumerWait,
    closed: Vec<ClosedTopic>,
    failures: Vec<Option<Failure>>,
    /// When the last read-only topic was created.
    began: Instant,
}

impl Plan {
    /// Like [`Plan::carry_out`], but waits for consumers. Calls `report` periodically with the
    /// awaited groups. Topics whose consumers are not ready within `wait.limit` stay read-only, and
    /// count as failed.
    pub async fn carry_out_with_wait(
        &self,
        admin: &Admin,
        masters: &Masters,
        wait: &ConsumerWait,
        report: impl Fn(&[AwaitedGroup]),
    ) -> PlanResult {
        let mut opening = Opening {
            admin,
            plan: self,
            masters,
            wait,
            closed: Vec::new(),
            failures: Vec::new(),
            began: Instant::now(),
        };
        opening.create_read_only().await;

        let mut next_report = Instant::now();
        while !opening.closed.is_empty() {
            let is_last_check = opening.began.elapsed() >= wait.limit;
            match opening.check_consumers().await {
                Ok(()) => opening.open_those_with_readers().await,
                Err(error) if is_temporary(&error) && !is_last_check => {}
                Err(error) => opening.fail_closed(|_| Failure::from(&error)),
            }
            if is_last_check || opening.closed.is_empty() {
                break;
            }

            let awaited = opening.awaited();
            if !awaited.is_empty() && Instant::now() >= next_report {
                report(&awaited);
                next_report = Instant::now() + REPORT_PAUSE;
            }
            tokio::time::sleep(POLL).await;
        }

        let awaited = opening.awaited();
        opening.fail_closed(|topic| {
            let groups = listed(topic.awaited.iter().flatten());
            Failure::because(format!("it stays read-only until these groups read it: {groups}"))
        });
        opening.end_joins().await;
        self.store_orders(admin, &mut opening.failures).await;
        PlanResult { failures: opening.failures, awaited }
    }
}

impl Opening<'_> {
    async fn create_read_only(&mut self) {
        for (position, part) in self.plan.parts.iter().enumerate() {
            let mut read_only = part.clone();
            for change in read_only.changes.iter_mut().filter(|change| change.opens_topic()) {
                change.new = change.new.as_ref().map(Object::read_only);
            }
            let failures = read_only.carry_out(self.admin).await;
            for (change, failure) in part.changes.iter().zip(failures) {
                if change.opens_topic() && failure.is_none() {
                    let name = change.subject.name.as_str().into();
                    let row = self.failures.len();
                    self.closed.push(ClosedTopic { part: position, row, name, awaited: None });
                }
                self.failures.push(failure);
            }
        }
        self.began = Instant::now();
    }

    /// Updates the awaited groups. A group that starts after the first check finds the new queues
    /// at once.
    async fn check_consumers(&mut self) -> Result<()> {
        let is_first = self.closed.iter().any(|topic| topic.awaited.is_none());
        let awaited: BTreeSet<_> =
            self.awaited().into_iter().map(|awaited| awaited.group).collect();
        let is_wanted = |group: &GroupName| is_first || awaited.contains(group);
        let addresses = Vec::from_iter(self.masters.all.iter().map(|master| master.at.clone()));
        // This comes before reading the subscribers, because a member can connect just before a
        // master stops awaiting it.
        let reconnecting = self.reconnecting_broadcasts(&is_wanted).await?;
        let subscribers = Subscribers::read(self.admin, &addresses, &is_wanted).await?;

        let nobody = BTreeMap::new();
        for topic in &mut self.closed {
            let online = subscribers.of(&topic.name).unwrap_or(&nobody);
            let master = &self.plan.parts[topic.part].master;
            let queues = NewQueues { master, topic: &topic.name, age: self.began.elapsed() };
            let mut awaited = Vec::new();
            for (name, group) in online {
                if !self.wait.skips(name) && !queues.are_read_by(self.admin, name, group).await? {
                    awaited.push(name.clone());
                }
            }

            for group in self.masters.broadcasters_of(&topic.name) {
                let was_checked =
                    topic.awaited.as_ref().is_none_or(|before| before.contains(group));
                if reconnecting.contains(&(topic.name.clone(), group.clone())) {
                    if !awaited.contains(group) {
                        awaited.push(group.clone());
                    }
                } else if was_checked && !online.contains_key(group) {
                    self.admin.warn(format!(
                        "{group} broadcasts {}, and is offline. Unless its members begin at the first offset, they skip what {} stores before they return",
                        topic.name, master.name
                    ));
                }
            }
            topic.awaited = Some(awaited);
        }
        Ok(())
    }

    /// The broadcasting groups of each closed topic whose running members no master may know yet.
    async fn reconnecting_broadcasts(
        &self,
        is_wanted: &(dyn Fn(&GroupName) -> bool + Sync),
    ) -> Result<BTreeSet<(TopicName, GroupName)>> {
        let mut reconnecting = BTreeSet::new();
        for topic in &self.closed {
            for group in self.masters.broadcasters_of(&topic.name) {
                if is_wanted(group)
                    && !self.wait.skips(group)
                    && !are_members_known(self.admin, self.masters, group, &topic.name).await?
                {
                    reconnecting.insert((topic.name.clone(), group.clone()));
                }
            }
        }
        Ok(reconnecting)
    }

    async fn open_those_with_readers(&mut self) {
        let is_read = |topic: &mut ClosedTopic| topic.awaited.as_ref().is_some_and(Vec::is_empty);
        let ready = Vec::from_iter(self.closed.extract_if(.., is_read));
        for topics in ready.chunk_by(|a, b| a.part == b.part) {
            if let Err(error) = self.open(&self.plan.parts[topics[0].part], topics).await {
                for topic in topics {
                    self.failures[topic.row] = Some(Failure::from(&error));
                }
            }
        }
    }

    /// Makes `topics` writable on the master of `part`, and records the result of each. Changes
    /// only the permission, because an operator can have changed the topics during the wait.
    async fn open(&mut self, part: &Part, topics: &[ClosedTopic]) -> Result<()> {
        let mut master = Master::empty(part.master.clone());
        master.read_catalog(self.admin).await?;
        let mut changes = Vec::new();
        let mut rows = Vec::new();
        for topic in topics {
            let Some(old) = master.topic(&topic.name) else {
                self.failures[topic.row] = Some(Failure::because("it was deleted meanwhile"));
                continue;
            };
            changes.push(ObjectChange {
                subject: Kind::Topic.named(&topic.name),
                old: Some(Object::Topic(old.clone())),
                new: Some(Object::Topic(TopicConfig {
                    perm: old.perm | PERM_WRITE,
                    ..old.clone()
                })),
                starts: BTreeMap::new(),
                modes: MissingModes::default(),
            });
            rows.push(topic.row);
        }

        // Only accounts and the white list are sent to copies.
        let opening = Part { master: master.at, copies: Vec::new(), changes, ends_join: false };
        for (row, failure) in rows.into_iter().zip(opening.carry_out(self.admin).await) {
            self.failures[row] = failure;
        }
        Ok(())
    }

    fn awaited(&self) -> Vec<AwaitedGroup> {
        let mut all = Vec::new();
        for topic in &self.closed {
            all.extend(topic.awaited.iter().flatten().map(|group| AwaitedGroup {
                group: group.clone(),
                topic: topic.name.clone(),
                broker: self.plan.parts[topic.part].master.name.clone(),
            }));
        }
        all
    }

    fn fail_closed(&mut self, failure: impl Fn(&ClosedTopic) -> Failure) {
        for topic in self.closed.drain(..) {
            self.failures[topic.row] = Some(failure(&topic));
        }
    }

    /// Tells each master that joins by itself to stop joining, if all its changes have succeeded.
    async fn end_joins(&mut self) {
        let mut first_row = 0;
        for part in &self.plan.parts {
            let failures = &self.failures[first_row..][..part.changes.len()];
            first_row += part.changes.len();
            if part.ends_join
                && failures.iter().all(Option::is_none)
                && let Err(error) = part.end_join(self.admin).await
            {
                self.admin
                    .warn(format!("{} is still joining by itself: {error}", part.master.name));
            }
        }
    }
}
