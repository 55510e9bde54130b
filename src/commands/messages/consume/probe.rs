//! Distinguishes a quiet topic from a topic that cannot be read.
//!
//! A waiting consumer retries failed requests, so it receives nothing in both cases. The probe requests
//! offsets from each broker. It does not pull as a group, because a broker reports an offset reset only to the
//! first pull, which must be that of a member.

use std::collections::BTreeSet;

use rmq_admin::Admin;
use rmq_admin::view::GroupConfigRow;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::config::ClientConfig;
use rmq_client::session::namespace::with_namespace;
use rmq_protocol::names::{GroupName, MessageQueue, TopicName};
use rmq_util::text::escaping::quoted;

pub(super) struct Probe {
    consumer: PullConsumer,
    topics: Vec<TopicName>,
    /// Whether the user has named a group, whose offsets must then be readable too.
    has_group: bool,
    /// One queue of each topic on each broker that has had the topic. They are kept because a dead broker
    /// disappears from the route.
    queues: BTreeSet<MessageQueue>,
    /// The topics that did not exist at the start, and for which the command waits.
    pub late: Vec<TopicName>,
    /// Why a broker has refused the command as a member of its group, at the end.
    pub refusal: Option<ClientError>,
}

impl Probe {
    pub fn new(consumer: PullConsumer, topics: Vec<TopicName>, has_group: bool) -> Self {
        Self {
            consumer,
            topics,
            has_group,
            queues: BTreeSet::new(),
            late: Vec::new(),
            refusal: None,
        }
    }

    /// Moves the topics that do not exist to `late`. Only [`Probe::check_at_end`] fails for them.
    pub async fn find_late_topics(&mut self) -> Result<()> {
        for topic in &self.topics {
            match self.consumer.queues(topic).await {
                Ok(_) => {}
                Err(ClientError::NoRoute { .. }) => self.late.push(topic.clone()),
                Err(error) => return Err(error),
            }
        }
        self.topics.retain(|topic| !self.late.contains(topic));
        Ok(())
    }

    /// Like [`Probe::check`], and the late topics must exist too. An absent master is a gap of `admin`.
    pub async fn check_at_end(&mut self, admin: &Admin) -> Result<()> {
        self.topics.append(&mut self.late);
        for topic in &self.topics {
            admin.queues_for(&self.consumer, topic).await?;
        }
        self.check().await
    }

    /// Finds the brokers of the topics.
    pub async fn find_brokers(&mut self) -> Result<()> {
        let mut has_queues = false;
        for topic in &self.topics {
            let queues = self.consumer.queues(topic).await?;
            has_queues |= !queues.is_empty();
            self.queues.extend(queues.into_iter().filter(|queue| queue.queue_id.0 == 0));
        }
        match self.topics.first() {
            Some(topic) if !has_queues => Err(ClientError::no_readable_queue(topic)),
            _ => Ok(()),
        }
    }

    /// Fails unless every broker of the topics responds.
    async fn check(&mut self) -> Result<()> {
        self.find_brokers().await?;
        for queue in &self.queues {
            if self.has_group {
                self.consumer.committed(queue).await?;
            } else {
                self.consumer.max_offset(queue).await?;
            }
        }
        Ok(())
    }

    /// Whether the group has an offset in any queue of the topics.
    pub async fn has_offsets(&self) -> Result<bool> {
        for topic in &self.topics {
            for queue in self.consumer.queues(topic).await? {
                // Brokers also return 0 for a new queue in which the group has no offset.
                if self.consumer.committed(&queue).await?.is_some_and(|offset| offset.0 > 0) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Fails if waiting cannot help a member of a group, and warns of other obstacles.
    pub async fn check_before_joining(&mut self, cli: &Cli) -> CommandResult {
        match self.check().await {
            Ok(()) => self.warn_of_unread(cli).await?,
            Err(error) if error.is_refused() => return Err(error.into()),
            Err(error @ ClientError::NoNameServer { .. }) => return Err(error.into()),
            Err(error) => cli.out.warn(&format!("{error}; waiting")),
        }
        Ok(())
    }

    /// Warns of closed queues and absent masters, which a member does not notice.
    async fn warn_of_unread(&self, cli: &Cli) -> CommandResult {
        let admin = cli.read_only_admin()?;
        for topic in &self.topics {
            admin.queues_for(&self.consumer, topic).await?;
        }
        cli.out.only_warn_of_gaps();
        Ok(())
    }
}

/// Fails if a broker has disabled `group`. Settings that cannot be read are ignored, because a consumer
/// does not need the right to read them.
pub(super) async fn check_enabled(cli: &Cli, config: ClientConfig, group: &str) -> CommandResult {
    let group = GroupName::from(with_namespace(config.namespace.as_deref(), group));
    let Ok(rows) = cli.side_admin(config).group_configs(&group).await else {
        return Ok(());
    };

    let is_off =
        |row: &&GroupConfigRow| row.config.as_ref().is_some_and(|config| !config.consume_enable);
    let Some(GroupConfigRow { broker_name, .. }) = rows.iter().find(is_off) else { return Ok(()) };
    let headline = format!("consumer group `{group}` is disabled on {broker_name}");
    Err(CommandError::new(Kind::Refused, headline)
        .hint(format!("rmq group describe {}", quoted(&group))))
}

/// Fails if `group` does not exist and the context is read-only, because a broker creates a group at its first request.
pub(super) async fn check_not_created(
    cli: &Cli,
    config: ClientConfig,
    group: &str,
) -> CommandResult {
    let group = with_namespace(config.namespace.as_deref(), group);
    if !config.is_read_only || cli.side_admin(config).known_groups().await.has(&group) {
        return Ok(());
    }
    let headline =
        format!("the context is read-only, and consuming would create the group `{group}`");
    Err(CommandError::new(Kind::Refused, headline).hint("leave out --group"))
}
