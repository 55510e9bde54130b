//! Finds the messages that clients leave in a plain topic when their namespace gets a topic of that name.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;

use super::Stranding;
use crate::Admin;
use crate::servers::BrokerAt;
use rmq_client::error::Result;
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::health::in_any_namespace;
use rmq_protocol::names::{TopicName, is_group_topic, retry_topic};

impl Stranding {
    /// Examines the creation of `topic` on `master`.
    pub(super) async fn add_creation(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
    ) {
        let Some((namespace, plain)) = topic.split_once('%').filter(|_| !is_group_topic(topic))
        else {
            return;
        };
        let plain = TopicName::from(plain);
        if !self.is_missing(admin, master, topic, &plain).await {
            return;
        }

        let leaving = |what: &str| {
            format!(
                "clients of namespace {namespace} leave {what} of topic {plain} on {} behind",
                master.name
            )
        };
        let open =
            self.open_transactions(admin, master, &plain, &leaving("open transactions")).await;
        self.left_behind.extend(open);
        for (what, count) in [
            (
                "delayed messages",
                self.delayed(admin, master, &plain, 0).await.map(u64::cast_signed),
            ),
            ("unconsumed messages", self.unconsumed_in_all(admin, master, &plain).await),
            ("retries", self.retries(admin, master, &plain).await),
        ] {
            match count {
                Ok(0) => {}
                Ok(count) => self.left_behind.push(format!("{}: {count}", leaving(what))),
                Err(error) => {
                    self.left_behind.push(format!("{}, if there are any: {error}", leaving(what)))
                }
            }
        }
    }

    /// Whether clients have used the `plain` topic on `master` in place of `topic`. Records a risk if the
    /// plain topic exists and `master` does not tell.
    async fn is_missing(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &str,
        plain: &TopicName,
    ) -> bool {
        let missing = match self.missing_in_namespaces.entry(master.address.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(missing_on(admin, master).await),
        };
        match missing {
            Ok(missing) => missing.contains(topic) || missing.contains(&in_any_namespace(plain)),
            Err(error) => {
                if !admin.routed_masters(plain).await.is_ok_and(|masters| masters.is_empty()) {
                    let risk = format!("clients may leave messages in topic {plain} behind");
                    self.risks.push(format!("{risk} on {}: {error}", master.name));
                }
                false
            }
        }
    }

    async fn unconsumed_in_all(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
    ) -> Result<i64> {
        let settings = admin.topic_config_at(&master.address, topic).await?;
        let queues = settings.map_or(0, |settings| settings.read_queue_nums);
        self.unconsumed(admin, master, topic, 0..queues).await
    }

    /// The waiting and the due retries of the groups of `topic`. Call it after the offsets are read.
    async fn retries(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        topic: &TopicName,
    ) -> Result<i64> {
        let readers = self.committed.get(&master.address).into_iter().flat_map(|all| all.keys());
        let readers = readers.filter(|(read, _)| read == topic);
        let mut count = 0;
        for retries in Vec::from_iter(readers.map(|(_, group)| retry_topic(group))) {
            count += self.delayed(admin, master, &retries, 0).await?.cast_signed();
            count += self.unconsumed_in_all(admin, master, &retries).await?;
        }
        Ok(count)
    }
}

/// The topics that clients with a namespace lack on `master`. Apache's brokers give no plain topic instead.
async fn missing_on(admin: &Admin, master: &BrokerAt) -> Result<BTreeSet<String>> {
    let kind = admin.abilities(&master.address).await?.kind;
    if !matches!(kind, ServerKind::Rmq | ServerKind::Undisclosed) {
        return Ok(BTreeSet::new());
    }
    Ok(admin.health_report(&master.address).await?.missing_in_namespaces.into_iter().collect())
}
