//! Finds out how far a consumer group is ahead of its stored offsets.

use std::collections::BTreeMap;

use rmq_admin::Admin;
use rmq_admin::servers::BrokerAt;
use rmq_client::error::Result;
use rmq_client::session::abilities::ServerKind;
use rmq_protocol::bodies::stats::QueueProgress;
use rmq_protocol::names::{GroupName, MessageQueue};
use rmq_util::tasks::join_all;

/// The messages after its stored offset that a group has received.
#[derive(Clone, Copy)]
pub(super) enum Received {
    /// Members are online. `count` is a lower bound: they go on reading, and Apache 4 does not tell.
    ByMembers { count: i64 },
    /// No member is online. Of `count` messages, those that are not `acknowledged` are due anyway.
    BeforeStop { count: i64, acknowledged: i64 },
}

/// The progress of a group in the queues whose masters have told it.
pub(super) struct GroupProgress(BTreeMap<MessageQueue, QueueProgress>);

impl GroupProgress {
    /// Asks the `masters` that are rmq. Only they keep an offset at the first open message.
    pub(super) async fn on_rmq(
        admin: &Admin,
        group: &GroupName,
        masters: &[&BrokerAt],
    ) -> Result<Self> {
        let abilities = join_all(masters.iter().map(|master| admin.abilities(&master.address)));
        let mut of_rmq = Vec::new();
        for (master, abilities) in masters.iter().zip(abilities.await) {
            if abilities?.kind == ServerKind::Rmq {
                of_rmq.push(*master);
            }
        }
        Self::on_all(admin, group, &of_rmq).await
    }

    pub(super) async fn on_all(
        admin: &Admin,
        group: &GroupName,
        masters: &[&BrokerAt],
    ) -> Result<Self> {
        let requests = masters
            .iter()
            .map(|master| admin.group_stats_of(&master.address, &master.name, group, None));
        let mut queues = BTreeMap::new();
        for stats in join_all(requests).await {
            match stats {
                Err(error) if error.is_beyond_account_or_version() => {}
                stats => queues.extend(stats?.offset_table.0),
            }
        }
        Ok(Self(queues))
    }

    pub(super) fn received(&self, queue: &MessageQueue, has_members: bool) -> Received {
        let mut acknowledged = 0;
        let mut count = 0;
        if let Some(progress) = self.0.get(queue)
            && progress.in_flight() > 0
        {
            acknowledged = progress.finished.unwrap_or(0);
            count = progress.in_flight().saturating_add(acknowledged);
        }

        if has_members {
            return Received::ByMembers { count };
        }
        Received::BeforeStop { count, acknowledged }
    }
}
