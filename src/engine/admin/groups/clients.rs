//! Lists the clients of a cluster: producers, and members of consumer groups.

use std::collections::BTreeSet;

use crate::servers::{BrokerAt, one_of_each_name};
use crate::view::ClientRow;
use crate::{Admin, for_all, for_many};
use rmq_client::error::Result;
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::snapshots::GroupOnBroker;
use rmq_protocol::frame::Request;
use rmq_protocol::names::GroupName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::version::version_name;
use rmq_util::tasks::join_all;

impl Admin {
    /// Returns all clients that brokers know, each once for each of its groups.
    ///
    /// # Errors
    /// A broker does not return its clients.
    pub async fn clients(&self) -> Result<Vec<ClientRow>> {
        self.whole(|admin| async move {
            let mut rows = Vec::new();
            let nodes = admin.view().await?.present();
            let tables = for_all(
                Vec::from_iter(nodes.iter().filter(|node| node.is_master()).cloned()),
                |broker| {
                    let admin = admin.clone();
                    async move { admin.producers_of(&broker.address).await }
                },
            );

            for table in tables.await {
                let table = match table {
                    Err(error) if error.is_unsupported() => {
                        admin.warn(format!("cannot read the producers: {error}"));
                        continue;
                    }
                    table => table?,
                };
                for (group, producers) in table.data {
                    // Each consumer has such a producer, for messages that it could not consume.
                    if group.as_str() == "CLIENT_INNER_PRODUCER" {
                        continue;
                    }
                    rows.extend(producers.into_iter().map(|producer| ClientRow {
                        kind: "producer",
                        group: group.clone(),
                        address: producer.address().to_owned(),
                        client_id: producer.client_id,
                        language: producer.language.name(),
                        version: version_name(producer.version),
                    }));
                }
            }

            for (group, online) in admin.online_groups(one_of_each_name(nodes)).await? {
                let members = online.connection_set.into_iter();
                rows.extend(members.map(|member| ClientRow {
                    kind: "consumer",
                    group: group.clone(),
                    client_id: member.client_id,
                    address: member.client_addr,
                    language: member.language.name(),
                    version: version_name(member.version),
                }));
            }

            // A producer is connected to several brokers.
            rows.sort_by(|a, b| {
                (&a.client_id, &a.group, a.kind).cmp(&(&b.client_id, &b.group, b.kind))
            });
            rows.dedup_by(|next, row| {
                (&next.client_id, &next.group, next.kind) == (&row.client_id, &row.group, row.kind)
            });
            Ok(rows)
        })
        .await
    }

    /// The groups of users that have members, once for each of `brokers` that knows members.
    async fn online_groups(
        &self,
        brokers: Vec<BrokerAt>,
    ) -> Result<Vec<(GroupName, ConsumerConnection)>> {
        let (names, with_retries, behind_proxies) =
            tokio::join!(self.group_names(), self.groups_with_retry_topic(), self.proxy_members());
        let mut names = names?;
        // Members stay online after the deletion of their group.
        names.extend(with_retries?);

        let mut all = Vec::new();
        all.extend(behind_proxies.groups().map(|(group, online)| (group.clone(), online.clone())));
        for groups in
            join_all(brokers.iter().map(|broker| self.online_groups_on(broker, &names))).await
        {
            all.extend(groups?);
        }
        Ok(all)
    }

    /// Those groups in `names` that have members on `broker`, with the members. Groups that are not
    /// in the snapshot of the broker cost one request each.
    async fn online_groups_on(
        &self,
        broker: &BrokerAt,
        names: &BTreeSet<GroupName>,
    ) -> Result<Vec<(GroupName, ConsumerConnection)>> {
        let request = Request::of(RequestCode::SurveyGroups);
        let mut remaining = names.clone();
        let mut all = Vec::new();
        for GroupOnBroker { group, online, .. } in
            self.optional_snapshot(broker, request).await?.unwrap_or_default()
        {
            if remaining.remove(&group)
                && let Some(online) = online
            {
                all.push((group, online));
            }
        }

        // Members can be online in a group that the broker does not have.
        let responses = for_many(remaining, |group| {
            let admin = self.clone();
            let address = broker.address.clone();
            async move { (admin.group_connections_at(&group, &address).await, group) }
        });
        for (online, group) in responses.await {
            all.extend(online?.map(|online| (group, online)));
        }
        Ok(all)
    }
}
