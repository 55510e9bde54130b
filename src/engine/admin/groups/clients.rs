//! Lists the clients of a cluster: producers, and members of consumer groups.

use crate::engine::admin::view::ClientRow;
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::{ClientError, Result};
use crate::engine::protocol::version::version_name;
use crate::engine::util::generics::SortIndirect;

impl Admin {
    /// Returns all clients that brokers know, each once for each of its groups.
    ///
    /// # Errors
    /// A broker does not return its clients.
    pub async fn clients(&self) -> Result<Vec<ClientRow>> {
        let mut rows = Vec::new();
        let tables = for_all(self.view().await?.masters().present(), |broker| {
            let admin = self.clone();
            async move { admin.producers_of(&broker.address).await }
        });
        for table in tables.await {
            let table = match table {
                Err(error) if error.is_unsupported() => {
                    self.warn(format!("cannot read the producers: {error}"));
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
        let members = for_all(self.all_group_names().await?, |group| {
            let admin = self.clone();
            async move { (admin.group_connections(&group).await, group) }
        });
        for (online, group) in members.await {
            // The group was deleted in the meantime.
            if matches!(online, Err(ClientError::NoRoute { .. })) {
                continue;
            }
            let members = online?.into_iter().flat_map(|online| online.connection_set);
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
        rows.order_by(|a, b| {
            (&a.client_id, &a.group, a.kind).cmp(&(&b.client_id, &b.group, b.kind))
        });
        rows.dedup_by(|next, row| {
            (&next.client_id, &next.group, next.kind) == (&row.client_id, &row.group, row.kind)
        });
        Ok(rows)
    }
}
