//! Plays purges, retention, and the marks of groups.

use rmq_protocol::names::{QueueId, QueueOffset};

use super::History;
use crate::broker::model::Finding;
use crate::broker::model::steps::{PolicyStep, TOPICS};
use crate::support::requests::{purge, set_policy};

const RETENTION_MS: i64 = 30_000;

impl History {
    pub(super) async fn change_policy(&mut self, step: PolicyStep) -> Result<(), Finding> {
        match step {
            PolicyStep::Purge(topic) => {
                self.confirmed(purge(&format!("topic={topic}"))).await?;
                self.expected.purged(topic);
            }
            PolicyStep::PurgeHalf(topic, queue) => {
                let id = self.queue(topic, queue);
                let half =
                    QueueOffset(self.seen.get(&(topic, id)).map_or(0, |end| (end.0 + 1) / 2));
                self.confirmed(purge(&format!("topic={topic},queueId={id},offset={half}"))).await?;
                self.expected.purged_to((topic, id), half, false)?;
            }
            PolicyStep::Expire(topic) => self.expire(topic).await?,
            PolicyStep::Keep(group, is_on) => {
                let mark = if is_on {
                    format!("+rmq.keepUnread={}", TOPICS.join(" "))
                } else {
                    "-rmq.keepUnread".to_owned()
                };
                self.confirmed(set_policy(&format!("group {}", group.name()), &mark)).await?;
                self.marked.retain(|own| *own != group);
                if is_on { self.marked.push(group) } else { self.expected.unmarked(group) }
            }
        }
        Ok(())
    }

    /// The broker distrusts jumps of its clock, so the model only knows what must not expire.
    async fn expire(&mut self, topic: &'static str) -> Result<(), Finding> {
        // Cleaning would move the queues too.
        if self.machine.is_full() {
            return Ok(());
        }
        let running = &self.machine.running;
        let before = Vec::from_iter(
            (0..self.queues[topic]).map(|id| (QueueId(id), running.stored(topic, id))),
        );
        for change in [&format!("+rmq.retention={}s", RETENTION_MS / 1000), "-rmq.retention"] {
            self.confirmed(set_policy(&format!("topic {topic}"), change)).await?;
        }
        for (id, messages) in before {
            let start = running.broker.store().min_offset(topic, id);
            let mut expired = messages.iter().filter(|message| message.queue_offset < start);
            if let Some(young) = expired
                .find(|own| self.clock.now().since(own.store_timestamp) + self.skew < RETENTION_MS)
            {
                return Err(format!("has expired too early: {young:?}"));
            }
            self.expected.purged_to((topic, id), start, true)?;
        }
        Ok(())
    }
}
