//! Finds the messages that a change of a topic would make unreadable for consumers, or put out of order.

mod namespaces;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::change::TopicSpec;
use super::holders::Holders;
use crate::Admin;
use crate::servers::BrokerAt;
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::tables::Committed;
use rmq_client::error::Result;
use rmq_protocol::bodies::topic_config::{PERM_READ, PERM_WRITE, TopicConfig};
use rmq_protocol::names::{MessageQueue, TopicName};

/// Descriptions of the harm that changes of topics can do.
#[derive(Default)]
pub struct Stranding {
    /// Stored messages are affected, so the changes need a confirmation.
    pub losses: Vec<String>,
    /// The topics with unconsumed messages whose message groups move. That needs a confirmation too.
    pub reordered: BTreeSet<TopicName>,
    /// The messages that clients leave in a plain topic when their namespace gets it. That needs one too.
    pub left_behind: Vec<String>,
    pub risks: Vec<String>,
    /// The topics that the namespaces of its clients lack on each master, by its address.
    missing_in_namespaces: BTreeMap<String, Result<BTreeSet<String>>>,
    /// The offsets of each master, by its address. They are read once for all topics.
    committed: BTreeMap<String, Committed>,
    /// The number of delayed messages for each queue of each master, likewise.
    delayed: BTreeMap<String, BTreeMap<MessageQueue, u64>>,
    /// The number of open transactions of each topic on each master, likewise.
    transactions: BTreeMap<String, BTreeMap<TopicName, i64>>,
}

impl Stranding {
    /// Examines the change to `new` on `master`, where the topic has the `old` settings.
    pub async fn add(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        old: Option<&TopicConfig>,
        new: &TopicSpec,
    ) {
        let place = format!("topic {} on {}", new.topic, master.name);
        if new.write_queues > new.read_queues {
            self.risks.push(format!("{place} has write queues that consumers do not read"));
        }

        let Some(old) = old else { return self.add_creation(admin, master, &new.topic).await };
        let queues = old.read_queue_nums;
        if new.read_queues < queues {
            // Transactions come first: a message that is committed meanwhile then counts as unconsumed.
            let risk = format!("open transactions of {place} may commit into the removed queues");
            let open = self.open_transactions(admin, master, &new.topic, &risk).await;
            self.losses.extend(open);
            let count = self.unconsumed(admin, master, &new.topic, new.read_queues..queues).await;
            self.losses.extend(describe_unreadable(&place, count));
            let count = self.delayed(admin, master, &new.topic, new.read_queues).await;
            match count {
                Ok(0) => {}
                Ok(count) => self.losses.push(format!(
                    "delayed messages of {place} wait for the removed queues: {count}"
                )),
                // An account that manages topics need not have the right to read delayed messages.
                Err(error) => self.risks.push(format!(
                    "delayed messages of {place} may wait for the removed queues: {error}"
                )),
            }
        }

        // The queue of a key depends on the number of writable queues. A topic that is closed everywhere
        // and opened again moves no key, but that cannot be known here.
        let writable = |queues: i32, perm: i32| if perm & PERM_WRITE == 0 { 0 } else { queues };
        if old.has_ordered_messages() {
            if writable(new.write_queues, new.perm) != writable(old.write_queue_nums, old.perm)
                && self.has_unconsumed_anywhere(admin, &new.topic).await
            {
                self.reordered.insert(new.topic.clone());
            }
        } else if new.write_queues > queues
            && old.message_type().is_none()
            && self.may_lose_order(admin, master, &new.topic, queues).await
        {
            self.risks.push(format!("with more queues, new messages of {place} can overtake unconsumed ones with the same key; to keep their order, stop the producers until `rmq group lag` shows no lag"));
        }

        // Removing the read permission is the usual way to pause all consumers, so it is only a
        // risk.
        if old.perm & !new.perm & PERM_READ != 0 {
            let count = self.unconsumed(admin, master, &new.topic, 0..queues).await;
            self.risks.extend(describe_unreadable(&place, count));
        }
    }

    /// Examines the creation of a topic that `holders` have, with the settings `new`, on another master.
    pub async fn add_master(&mut self, admin: &Admin, holders: &Holders, new: &TopicSpec) {
        if holders.has_ordered_messages
            && new.perm & PERM_WRITE != 0
            && new.write_queues > 0
            && !self.reordered.contains(&new.topic)
            && self.has_unconsumed_anywhere(admin, &new.topic).await
        {
            self.reordered.insert(new.topic.clone());
        }
    }

    /// Examines the deletion of `topic` on `master`, for the messages that are not in its queues yet.
    pub async fn add_deletion(&mut self, admin: &Admin, master: &BrokerAt, topic: &TopicName) {
        let fate = format!("of topic {topic} on {} are never delivered", master.name);
        let open = self
            .open_transactions(admin, master, topic, &format!("open transactions {fate}"))
            .await;
        self.losses.extend(open);
        match self.delayed(admin, master, topic, 0).await {
            Ok(0) => {}
            Ok(count) => self.losses.push(format!("delayed messages {fate}: {count}")),
            Err(error) => self.risks.push(format!("delayed messages {fate}: {error}")),
        }
    }

    /// Describes the open transactions of `topic` with the text `risk`, if it has any. They are known only by
    /// topic, not by queue.
    async fn open_transactions(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
        risk: &str,
    ) -> Option<String> {
        let by_topic = match self.transactions.entry(master.address.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let cluster = ClusterHandle::of_broker(admin.clone(), master);
                match cluster.open_transactions(&master.name).await {
                    Ok(by_topic) => {
                        let counts = by_topic.into_iter().map(|(topic, open)| (topic, open.count));
                        new.insert(counts.collect())
                    }
                    // An account that manages topics need not have the right to read transactions.
                    Err(error) if error.is_beyond_account_or_version() => {
                        self.risks.push(format!("{risk}: {error}"));
                        return None;
                    }
                    Err(error) => return Some(format!("{risk}: {error}")),
                }
            }
        };

        // Transactions whose topic cannot be read have the empty name.
        if let Some(count) = by_topic.get("") {
            self.risks.push(format!("{risk}: up to {count}"));
        }
        by_topic.get(topic).map(|count| format!("{risk}: {count}"))
    }

    /// Whether any master may have unconsumed messages of `topic`. A change on one master also moves the
    /// keys of the others.
    async fn has_unconsumed_anywhere(&mut self, admin: &Admin, topic: &TopicName) -> bool {
        let Ok((route, view)) = admin.for_auxiliary_query().route_and_view(topic).await else {
            return true;
        };
        if !view.absent().is_empty() {
            return true;
        }
        for master in view.masters().present() {
            let queues = route.queue_datas.iter().find(|queues| queues.broker_name == master.name);
            let ids = 0..queues.map_or(0, |queues| queues.read_queue_nums);
            if !matches!(self.unconsumed(admin, &master, topic, ids).await, Ok(0)) {
                return true;
            }
        }
        false
    }

    async fn may_lose_order(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
        queues: i32,
    ) -> bool {
        match self.unconsumed(admin, master, topic, 0..queues).await {
            Ok(count) => count > 0,
            Err(error) => !error.is_refused(),
        }
    }

    /// Counts the delayed messages for the queues of `topic` from the id `first` on.
    async fn delayed(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
        first: i32,
    ) -> Result<u64> {
        let by_queue = match self.delayed.entry(master.address.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let cluster = ClusterHandle::of_broker(admin.clone(), master);
                let mut backlog = cluster.backlog(&master.name).await?;
                let mut by_queue = BTreeMap::new();
                while let Some(messages) = backlog.next().await? {
                    for message in messages {
                        *by_queue.entry(message.queue).or_default() += 1;
                    }
                }
                new.insert(by_queue)
            }
        };
        let is_removed = |queue: &MessageQueue| queue.topic == *topic && queue.queue_id.0 >= first;
        Ok(by_queue.iter().filter(|(queue, _)| is_removed(queue)).map(|(_, count)| count).sum())
    }

    async fn unconsumed(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
        ids: Range<i32>,
    ) -> Result<i64> {
        let cluster = ClusterHandle::of_broker(admin.clone(), master);
        let committed = match self.committed.entry(master.address.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(cluster.committed_by_groups(&master.name).await?),
        };
        cluster.unconsumed_at(&master.name, topic, ids, committed).await
    }
}

fn describe_unreadable(place: &str, count: Result<i64>) -> Option<String> {
    match count {
        Ok(0) => None,
        Ok(count) => Some(format!("unconsumed messages of {place} become unreadable: {count}")),
        Err(error) => Some(format!("messages of {place} may become unreadable: {error}")),
    }
}
