//! Lists the brokers of a cluster with their load.

use std::collections::BTreeMap;

use super::servers::BrokerAt;
use super::servers::outcome::Failure;
use super::view::{BrokerLoad, BrokerRow, GroupPlace};
use super::{Admin, for_all};
use rmq_client::error::Result;
use rmq_protocol::bodies::health::PairHealth;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::route::MASTER_ID;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::rmq_only::RMQ_VERSION;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;

const MILLIS_PER_HOUR: f64 = 3_600_000.0;
/// The runtime statistic of delivered messages per second, as RocketMQ 4 and 5 spell it.
pub(super) const DELIVERY_RATE: [&str; 2] = ["getTransferedTps", "getTransferredTps"];

/// A row of the broker list, with details that only rmq's commands use.
pub struct Listed {
    pub row: BrokerRow,
    /// Only in controller mode.
    pub pair: Option<PairHealth>,
    pub log_end: Option<i64>,
    /// `None` for Apache, and for a release of rmq that does not report it.
    pub rmq_version: Option<String>,
}

impl Admin {
    /// Returns all brokers with their load, sorted by cluster, name and id.
    ///
    /// # Errors
    /// No name server responds. A broker that does not respond has a row with its error instead.
    pub async fn cluster_list(&self) -> Result<Vec<BrokerRow>> {
        self.whole(|admin| async move {
            Ok(admin
                .brokers_with_pairs(admin.view().await?.present())
                .await
                .into_iter()
                .map(|listed| listed.row)
                .collect())
        })
        .await
    }

    /// The registered members of a failover group, for the commands that expect it to lack a master at times.
    #[doc(hidden)]
    pub async fn members_of_broker(&self, group: &BrokerName) -> Result<Vec<Listed>> {
        let nodes = self.for_auxiliary_query().view().await?.named(group).present();
        Ok(self.brokers_with_pairs(nodes).await)
    }

    /// The leader of a failover group; `None` while none is registered.
    #[doc(hidden)]
    pub async fn leader_of(&self, group: &BrokerName) -> Result<Option<BrokerRow>> {
        let mut rows = self.members_of_broker(group).await?.into_iter().map(|member| member.row);
        Ok(rows.find(|row| row.broker_id == MASTER_ID))
    }

    /// Returns a row for each of `brokers`, with its load or its error. For a slave, the row also
    /// has the number of bytes that it is behind its master.
    #[doc(hidden)]
    pub async fn brokers_with_pairs(&self, brokers: Vec<BrokerAt>) -> Vec<Listed> {
        let rows =
            for_all(brokers, |BrokerAt { cluster, name: broker_name, id: broker_id, address }| {
                let admin = self.clone();
                async move {
                    let state =
                        admin.runtime_with(&address, Some(&broker_name), Some(RMQ_VERSION)).await;
                    let (load, error) = match &state {
                        Ok(table) => (Some(load(table)), None),
                        Err(error) => (None, Some(Failure::from(error))),
                    };

                    let statistics = state.unwrap_or_default();
                    let row = BrokerRow {
                        cluster,
                        broker_name,
                        broker_id,
                        address,
                        behind_bytes: None,
                        group: group_place(&statistics),
                        load,
                        error,
                    };
                    // An invalid statistic is a finding of the doctor.
                    let pair = PairHealth::from_runtime_info(&statistics).ok().flatten();
                    let rmq_version = statistics.get(RMQ_VERSION).cloned();
                    Listed { row, pair, log_end: log_end(&statistics), rmq_version }
                }
            });
        let mut rows = rows.await;

        let ends: BTreeMap<BrokerName, i64> = rows
            .iter()
            .filter(|listed| listed.row.broker_id == MASTER_ID)
            .filter_map(|listed| Some((listed.row.broker_name.clone(), listed.log_end?)))
            .collect();
        for Listed { row, log_end: end, .. } in
            rows.iter_mut().filter(|listed| listed.row.broker_id != MASTER_ID)
        {
            let behind = ends.get(&row.broker_name).zip(*end);
            row.behind_bytes = behind.map(|(master, slave)| master.saturating_sub(slave).max(0));
        }
        rows
    }

    /// Returns the runtime statistics (request code 28) of the broker at `address`, by their names in
    /// Apache's broker.
    pub async fn broker_runtime(
        &self,
        address: &str,
        broker: Option<&BrokerName>,
    ) -> Result<BTreeMap<String, String>> {
        self.runtime_with(address, broker, None).await
    }

    /// Like [`Admin::broker_runtime`]. A `field` in the request makes rmq brokers add statistics.
    pub(crate) async fn runtime_with(
        &self,
        address: &str,
        broker: Option<&BrokerName>,
        field: Option<&'static str>,
    ) -> Result<BTreeMap<String, String>> {
        let mut request = Request::of(RequestCode::GetBrokerRuntimeInfo);
        if let Some(field) = field {
            request.fields.set(field, true.to_string());
        }
        let table: KvTable = self.body_of(address, broker, &request, self.timeout()).await?;
        Ok(table.table)
    }
}

/// The place of a broker in its group, from its runtime statistics.
pub fn group_place(statistics: &BTreeMap<String, String>) -> Option<GroupPlace> {
    let list = |key: &str| {
        let names = statistics.get(key).map(String::as_str).unwrap_or_default().split(',');
        names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
    };
    Some(GroupPlace {
        member: statistics.get("groupMember")?.clone(),
        term: statistics.get("groupTerm")?.parse().ok()?,
        members: list("groupMembers"),
        silent: list("groupMembersSilent"),
    })
}

/// The end of the commit log, from the runtime statistics of a broker.
pub fn log_end(statistics: &BTreeMap<String, String>) -> Option<i64> {
    statistics.get("commitLogMaxOffset")?.trim().parse().ok()
}

/// The load of a broker, from its runtime statistics.
pub fn load(table: &BTreeMap<String, String>) -> BrokerLoad {
    let text = |key: &str| table.get(key).map(String::as_str);
    let number = |key: &str| text(key).and_then(|text| text.trim().parse::<i64>().ok());
    // A rate has three numbers, for the last 10 s, 60 s and 600 s. The first one is used.
    let rate = |key: &str| -> Option<f64> { text(key)?.split(' ').next()?.parse().ok() };
    let between = |from: &str, to: &str| Some(number(to)?.saturating_sub(number(from)?));
    let earliest = number("earliestMessageTimeStamp").map(TimestampMs);
    BrokerLoad {
        version: text("brokerVersionDesc").map(str::to_owned),
        in_tps: rate("putTps"),
        send_queue_size: number("sendThreadPoolQueueSize"),
        send_queue_wait_ms: number("sendThreadPoolQueueHeadWaitTimeMills"),
        out_tps: DELIVERY_RATE.into_iter().find_map(rate),
        pull_queue_size: number("pullThreadPoolQueueSize"),
        pull_queue_wait_ms: number("pullThreadPoolQueueHeadWaitTimeMills"),
        page_cache_lock_ms: number("pageCacheLockTimeMills"),
        earliest_message_time: earliest,
        retention_hours: earliest
            .filter(|at| at.0 >= 0)
            .map(|at| TimestampMs::now().since(at) as f64 / MILLIS_PER_HOUR),
        disk_ratio: rate("commitLogDiskRatio"),
        in_total_yesterday: between("msgPutTotalYesterdayMorning", "msgPutTotalTodayMorning"),
        out_total_yesterday: between("msgGetTotalYesterdayMorning", "msgGetTotalTodayMorning"),
        in_total_today: between("msgPutTotalTodayMorning", "msgPutTotalTodayNow"),
        out_total_today: between("msgGetTotalTodayMorning", "msgGetTotalTodayNow"),
    }
}
