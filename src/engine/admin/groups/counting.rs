//! Corrects the progress that Apache's brokers report, so that a lag means the same on every broker.
//!
//! The lag is the number of stored messages that a group has not finished. Apache's offsets include
//! deleted messages, and those of Apache 5 leave out the messages that are delivered and unacknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::servers::{BrokerAt, one_of_each_name};
use crate::toolkit::transfer::cluster_handle::ClusterHandle;
use crate::toolkit::transfer::deliveries::OpenDeliveries;
use crate::toolkit::transfer::reading::records;
use crate::{Admin, Gap};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::snapshots::GroupOnBroker;
use rmq_protocol::bodies::stats::ConsumeStats;
use rmq_protocol::names::{BrokerName, GroupName, MessageQueue, QueueOffset};
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::join_all;

/// How a lag on Apache's brokers is counted.
#[derive(Clone)]
pub enum Counting {
    /// As the brokers report it. For `rmq mqadmin`, and for callers that use no lag.
    Reported,
    /// As brokers of rmq count it.
    Corrected(Arc<Corrections>),
}

impl Counting {
    pub(crate) fn of(admin: &Admin) -> Self {
        if admin.keeps_reported_lag {
            return Self::Reported;
        }
        Self::Corrected(Arc::new(Corrections::new(admin)))
    }
}

/// The corrections for one result. The deliveries of each broker are read once, at their first use.
pub struct Corrections {
    admin: Admin,
    brokers: OnceCell<Vec<BrokerAt>>,
    deliveries: Mutex<BTreeMap<BrokerName, Arc<OnceCell<OpenDeliveries>>>>,
}

impl Corrections {
    pub fn new(admin: &Admin) -> Self {
        Self { admin: admin.clone(), brokers: OnceCell::new(), deliveries: Mutex::default() }
    }

    /// Corrects the queues whose brokers have not counted the lag themselves.
    pub async fn correct_stats(&self, group: &GroupName, stats: &mut ConsumeStats) -> Result<()> {
        if stats.is_counted() {
            return Ok(());
        }
        let find_brokers = || async {
            self.admin
                .for_auxiliary_query()
                .view()
                .await
                .map(|view| one_of_each_name(view.present()))
        };

        for broker in self.brokers.get_or_try_init(find_brokers).await? {
            let mut lagging_topics = BTreeSet::new();
            for (queue, progress) in stats.offset_table.iter_mut() {
                // Only a broker that counts the lag itself reports `finished`.
                if queue.broker_name != broker.name || progress.finished.is_some() {
                    continue;
                }
                if progress.lag() > 0 {
                    lagging_topics.insert(queue.topic.clone());
                }
                let unacknowledged =
                    self.open_before(broker, group, queue, progress.consumer_offset).await;
                progress.unacknowledged = unacknowledged.len() as i64;
            }

            for topic in lagging_topics {
                match self.admin.topic_ends_at(&broker.address, &topic).await {
                    Ok(ends) => {
                        for (queue, ends) in ends.unwrap_or_default().offset_table {
                            let Some(progress) = stats.offset_table.get_mut(&queue) else {
                                continue;
                            };
                            // Deleted messages count as finished, which subtracts them from the
                            // lag.
                            let deleted = ends.min_offset.since(progress.consumer_offset);
                            progress.finished = Some(deleted.max(0));
                        }
                    }
                    Err(error) => self.record_failure(broker, "include deleted", &error),
                }
            }
        }
        Ok(())
    }

    /// Adds the unacknowledged messages to the `state` of a group on `broker`.
    pub(super) async fn correct_group_state(&self, broker: &BrokerAt, state: &mut GroupOnBroker) {
        let GroupOnBroker { group, topics, .. } = state;
        for topic in topics {
            let corrections = topic.queues.iter_mut().map(|progress| async {
                let queue = MessageQueue {
                    topic: topic.topic.clone(),
                    broker_name: broker.name.clone(),
                    queue_id: progress.id,
                };

                let open = self.open_before(broker, group, &queue, progress.next).await;
                progress.unacknowledged = open.len() as i64;
                if let Some(oldest) = open.first() {
                    let age_ms = self.admin.age_ms(broker, &queue, *oldest).await;
                    progress.behind_ms = progress.behind_ms.max(age_ms);
                }
            });
            join_all(corrections.collect::<Vec<_>>()).await;
        }
    }

    /// The unacknowledged messages of `queue` before the offset `committed`, oldest first.
    async fn open_before(
        &self,
        broker: &BrokerAt,
        group: &GroupName,
        queue: &MessageQueue,
        committed: QueueOffset,
    ) -> Vec<QueueOffset> {
        if committed.0 <= 0 {
            return Vec::new();
        }

        let cell = self.deliveries.lock().entry(broker.name.clone()).or_default().clone();
        let deliveries = cell.get_or_init(|| Box::pin(self.read_deliveries(broker))).await;
        match deliveries.offsets.get(&(queue.topic.clone(), group.clone(), queue.queue_id)) {
            Some(offsets) => offsets.range(..committed).copied().collect(),
            None => Vec::new(),
        }
    }

    async fn read_deliveries(&self, broker: &BrokerAt) -> OpenDeliveries {
        let cluster = ClusterHandle::of_broker(self.admin.clone(), broker);
        let found = match self.admin.abilities(&broker.address).await {
            Ok(server) if server.commits_at_delivery() => {
                cluster.open_deliveries(&broker.name).await
            }
            Ok(_) => return OpenDeliveries::default(),
            Err(error) => Err(error),
        };

        let found = found.unwrap_or_else(|error| {
            self.record_failure(broker, "lack unacknowledged", &error);
            OpenDeliveries::default()
        });

        if let Some(limitation) = found.limitation {
            self.warn(broker, "lack unacknowledged", limitation);
        }
        found
    }

    /// Records a gap if the broker is unreachable, and a warning if it has rejected the request.
    fn record_failure(&self, broker: &BrokerAt, effect: &str, error: &ClientError) {
        if error.is_unreachable() {
            self.admin.add_gap(Gap::from(error));
        } else {
            self.warn(broker, effect, &error.to_string());
        }
    }

    fn warn(&self, broker: &BrokerAt, effect: &str, cause: &str) {
        self.admin.warn(format!("the lag on {} can {effect} messages: {cause}", broker.name));
    }
}

impl Admin {
    /// The age of the message at `offset`; `None` if the message cannot be read.
    pub(super) async fn age_ms(
        &self,
        broker: &BrokerAt,
        queue: &MessageQueue,
        offset: QueueOffset,
    ) -> Option<i64> {
        let cluster = ClusterHandle::of_broker(self.clone(), broker);
        let bytes = cluster.record_at(queue, offset).await.ok()?;
        let (record, _) = records(&bytes).next()?;
        Some(TimestampMs::now().since(record.store_timestamp).max(0))
    }
}
