//! Finds the names of consumer groups, and their retry topics.
//!
//! A group that pulls has the retry topic `%RETRY%GROUP`. On Apache 5, a group that pops has none until a
//! message is retried, and then one for each topic: `%RETRY%GROUP_TOPIC` or `%RETRY%GROUP+TOPIC`. Only the
//! brokers know whether `%RETRY%A_B` belongs to the group `A` or `A_B`.

use std::collections::BTreeSet;

use crate::{Admin, for_all};
use rmq_client::error::Result;
use rmq_protocol::names::{GroupName, RETRY_TOPIC_PREFIX, TopicName, owner_of};

impl Admin {
    /// Returns the consumer groups that have a retry topic, sorted.
    #[doc(hidden)]
    pub async fn groups_with_retry_topic(&self) -> Result<Vec<GroupName>> {
        let owners = self.retry_topics().await?.into_iter().map(|(_, group)| group);
        Ok(Vec::from_iter::<BTreeSet<_>>(owners.collect()))
    }

    /// Returns the names of the groups that [`Admin::group_list`] has.
    pub async fn group_names(&self) -> Result<BTreeSet<GroupName>> {
        self.whole(|admin| async move {
            let (with_retries, known) =
                tokio::join!(admin.groups_with_retry_topic(), admin.known_groups());
            let mut groups = BTreeSet::from_iter(with_retries?);
            if admin.is_like_mqadmin {
                groups.extend(admin.groups_of_masters().await?);
            }
            groups.retain(|group| known.has(group));
            groups.extend(known.of_users().cloned());
            Ok(groups)
        })
        .await
    }

    /// Returns all retry topics, each with its group.
    #[doc(hidden)]
    pub async fn retry_topics(&self) -> Result<Vec<(TopicName, GroupName)>> {
        let topics = self.topic_names().await?;
        let retries = || topics.iter().filter(|topic| topic.starts_with(RETRY_TOPIC_PREFIX));

        let is_ambiguous = retries()
            .any(|topic| topic.match_indices('_').any(|(at, _)| exists(&topic[at + 1..], &topics)));
        let groups = if is_ambiguous { self.groups_of_masters().await? } else { BTreeSet::new() };

        Ok(retries()
            .filter_map(|topic| Some((topic.clone(), owner(topic, &topics, &groups)?)))
            .collect())
    }

    /// Returns the user groups of all masters. A master that fails is a gap.
    async fn groups_of_masters(&self) -> Result<BTreeSet<GroupName>> {
        let tables = for_all(self.view().await?.masters().present(), |master| {
            let admin = self.clone();
            async move { admin.or_gap(admin.user_groups(&master.address).await).unwrap_or_default() }
        });
        let tables = tables.await.into_iter();
        Ok(tables.flat_map(|table| table.subscription_group_table.into_keys()).collect())
    }
}

fn exists(topic: &str, sorted: &[TopicName]) -> bool {
    sorted.binary_search_by(|name| name.as_str().cmp(topic)).is_ok()
}

fn owner(topic: &str, topics: &[TopicName], groups: &BTreeSet<GroupName>) -> Option<GroupName> {
    Some(owner_of(topic, |name| groups.contains(name), |name| exists(name, topics))?.0.into())
}

#[cfg(test)]
mod tests {
    use super::{GroupName, TopicName, owner};

    #[test]
    fn a_retry_topic_belongs_to_the_group_that_brokers_know() {
        let topics = ["Orders", "new_Orders"].map(TopicName::from);
        let groups = ["shop", "mail_Orders", "mail"].map(GroupName::from).into();
        for (name, group) in [
            ("shop", "shop"),
            ("shop_Orders", "shop"),
            ("shop_new_Orders", "shop"),
            ("shop+Deleted", "shop"),
            ("shop_2", "shop_2"),
            ("mail_Orders", "mail_Orders"),
            ("deleted_Orders", "deleted_Orders"),
        ] {
            assert_eq!(owner(&format!("%RETRY%{name}"), &topics, &groups), Some(group.into()));
        }
    }
}
