//! Warns and asks before a command consumes with a consumer group that an application is using.

use std::collections::{BTreeMap, BTreeSet};

use rmq_admin::Admin;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_client::consume::membership::has_members;
use rmq_client::consume::pull::PullConsumer;
use rmq_client::consume::subscription::Filter;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::Abilities;
use rmq_client::session::config::ClientConfig;
use rmq_client::session::namespace::with_namespace;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::heartbeat::{MessageModel, SubscriptionData};
use rmq_protocol::names::{GroupName, MessageQueue, TopicName};

/// How a command takes part in a consumer group.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Joins the group, and gets a share of the queues.
    Member,
    /// Joins the group in broadcasting mode.
    BroadcastMember,
    /// Stores offsets without joining the group.
    Committer,
}

/// Describes how a command is about to use a consumer group.
pub struct GroupUse<'a> {
    pub group: &'a str,
    pub role: Role,
    pub topics: Vec<TopicName>,
    pub filter: &'a Filter,
    /// Whether the command also commits messages that its `--where` does not match.
    pub commits_unmatched: bool,
}

impl GroupUse<'_> {
    /// Warns of the effects on the members that are online, and asks on a terminal.
    pub async fn confirm(mut self, cli: &Cli, config: ClientConfig) -> CommandResult {
        let namespace = config.namespace.as_deref();
        let group = GroupName::from(with_namespace(namespace, self.group));
        for topic in &mut self.topics {
            *topic = with_namespace(namespace, topic).into();
        }

        let warnings = match self.warnings(&cli.side_admin(config), &group).await {
            Ok(warnings) => warnings,
            Err(error @ ClientError::NoNameServer { .. }) => return Err(error.into()),
            Err(error) => vec![format!(
                "cannot check whether an application is using consumer group `{group}`: {error}"
            )],
        };
        cli.confirm_disturbance(&format!("consumes as consumer group `{group}`"), &warnings)
    }

    async fn warnings(&self, admin: &Admin, group: &GroupName) -> Result<Vec<String>> {
        match admin.group_connections(group).await {
            Ok(Some(online)) => Ok(self.effects_on(&online)),
            Ok(None) => Ok(Vec::new()),
            Err(error @ ClientError::NoNameServer { .. }) => Err(error),
            // The group is new, or the account may not read its subscriptions.
            Err(_) if has_members(admin.session(), group, &self.topics).await? => {
                Ok(vec![self.effect_of_role()])
            }
            Err(_) => Ok(Vec::new()),
        }
    }

    /// Returns a warning for each way in which the command disturbs the `online` members of the
    /// group.
    fn effects_on(&self, online: &ConsumerConnection) -> Vec<String> {
        let mut warnings = Vec::new();
        let shares_a_topic = online.shared_topics().any(|topic| self.topics.contains(topic));
        if online.connection_set.is_empty() || (self.role == Role::Committer && !shares_a_topic) {
            return warnings;
        }

        let group = self.group;
        // In a broadcasting group, a further broadcasting member takes no messages from the others.
        if self.role != Role::BroadcastMember || online.message_model != MessageModel::Broadcasting
        {
            warnings.push(self.effect_of_role());
        }

        for topic in &self.topics {
            match online.subscription_table.get(topic) {
                Some(theirs) if !self.has_filter_of(theirs) => warnings.push(format!(
                    "the members of `{group}` filter topic `{topic}` with `{}`, and this command \
                     with `{}`: the group can skip messages that its members need",
                    theirs.sub_string,
                    self.filter.expression().1
                )),
                None if self.role != Role::Committer => warnings.push(format!(
                    "the members of `{group}` do not subscribe to topic `{topic}`: some queues of \
                     their topics may not be consumed while this command runs"
                )),
                _ => {}
            }
        }

        if self.commits_unmatched && shares_a_topic {
            warnings.push(format!("`{group}` also skips the messages that --where does not match"));
        }
        warnings
    }

    fn effect_of_role(&self) -> String {
        let effect = match self.role {
            Role::Member | Role::BroadcastMember => "takes queues and their messages from them",
            Role::Committer => "moves their offsets",
        };
        format!(
            "consumer group `{}` has members online, and this command {effect}; to only look at \
             messages, leave out --group",
            self.group
        )
    }

    fn has_filter_of(&self, theirs: &SubscriptionData) -> bool {
        let tags = match self.filter {
            Filter::Sql(expression) => return expression.trim() == theirs.sub_string.trim(),
            Filter::Tags(tags) => tags.as_slice(),
            Filter::All => &[],
        };
        match Filter::tags(&theirs.sub_string) {
            Ok(Filter::All) => tags.is_empty(),
            Ok(Filter::Tags(their_tags)) => {
                tags.iter().collect::<BTreeSet<_>>() == their_tags.iter().collect()
            }
            _ => false,
        }
    }
}

/// Keeps `consumer`, which only looks, from taking an offset reset away from the members of its group.
/// Apache 5 reports a reset once, in its response to the next pull of the group.
pub(super) async fn leave_resets(admin: &Admin, consumer: &PullConsumer, queues: &[MessageQueue]) {
    let by_broker = BTreeMap::from_iter(queues.iter().map(|queue| (&queue.broker_name, queue)));
    for queue in by_broker.into_values() {
        // A broker that cannot be asked fails the pulls too.
        let Ok(master) = consumer.session().master_of(queue).await else { continue };
        if admin.abilities(&master).await.is_ok_and(Abilities::holds_resets) {
            return consumer.pull_as_tools();
        }
    }
}
