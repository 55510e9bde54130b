//! Tells a quiet topic from one that cannot be read.
//!
//! A waiting consumer repeats failed requests, so it sees silence in both cases. The probe asks each
//! broker for offsets. It does not pull, because a broker reports a reset of the group only to the
//! first pull, which must be that of a member.

use crate::commands::cli::error::CommandResult;
use crate::commands::cli::invocation::Cli;
use crate::engine::client::consume::pull::PullConsumer;
use crate::engine::client::error::{ClientError, Result};
use crate::engine::protocol::names::{MessageQueue, TopicName};

pub(super) struct Probe {
    consumer: PullConsumer,
    topics: Vec<TopicName>,
    /// Whether the user has named a group, whose offsets must then be readable too.
    has_group: bool,
    /// A queue of each topic on each broker that has had the topic. The route forgets a dead broker.
    queues: Vec<MessageQueue>,
}

impl Probe {
    pub fn new(consumer: PullConsumer, topics: Vec<TopicName>, has_group: bool) -> Self {
        Self { consumer, topics, has_group, queues: Vec::new() }
    }

    /// Finds the brokers of the topics.
    pub async fn find_brokers(&mut self) -> Result<()> {
        for topic in &self.topics {
            let mut queues = self.consumer.queues(topic).await?;
            if queues.is_empty() {
                return Err(ClientError::NoQueue {
                    topic: topic.clone(),
                    wanted: "readable".into(),
                });
            }
            queues.retain(|queue| queue.queue_id.0 == 0 && !self.queues.contains(queue));
            self.queues.append(&mut queues);
        }
        Ok(())
    }

    /// Fails unless every broker of the topics answers.
    pub async fn check(&mut self) -> Result<()> {
        self.find_brokers().await?;
        for queue in &self.queues {
            self.consumer.max_offset(queue).await?;
            if self.has_group {
                self.consumer.committed(queue).await?;
            }
        }
        Ok(())
    }

    /// Fails if waiting cannot help a member of a group, and warns of other obstacles.
    pub async fn check_before_joining(&mut self, cli: &Cli) -> CommandResult {
        match self.check().await {
            Ok(()) => {}
            Err(error) if error.is_refused() => return Err(error.into()),
            Err(error @ ClientError::NoNameServer { .. }) => return Err(error.into()),
            Err(error) => cli.out.warn(&format!("{error}; waiting")),
        }
        Ok(())
    }
}
