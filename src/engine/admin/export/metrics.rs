//! Exports the load and the size of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::Admin;
use crate::cluster::DELIVERY_RATE;
use crate::servers::{BrokerAt, Target};
use crate::traffic::{TOPIC_PUT_NUMS, day_sum};
use rmq_client::error::Result;
use rmq_protocol::bodies::json::fastjson::on_one_line;
use rmq_protocol::name_rules::{HALF_TOPIC, SCHEDULE_TOPIC};
use rmq_protocol::names::GroupName;
use rmq_protocol::version::{CURRENT_VERSION_NAME, version_name};

/// Load and size of a cluster, as in `mqadmin exportMetrics`.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Metrics {
    /// Data of each master, by broker name.
    pub evaluate_report: BTreeMap<String, Report>,
    /// Totals of all masters.
    pub total_data: Totals,
}

/// Totals of all masters.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Totals {
    /// Messages per second.
    pub total_tps: TotalTps,
    /// Messages of yesterday.
    pub total_one_day_num: DaySums,
}

/// Messages per second, of all masters.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TotalTps {
    /// Messages stored.
    pub total_normal_in_tps: f64,
    /// Messages delivered.
    pub total_normal_out_tps: f64,
    /// Half messages of transactions.
    pub total_trans_in_tps: f64,
    /// Delayed messages.
    pub total_schedule_in_tps: f64,
}

/// Data of one master.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Machine of the broker.
    pub runtime_env: RuntimeEnv,
    /// Load of the broker.
    pub runtime_quota: RuntimeQuota,
    /// Versions of the exporting client and of connected clients.
    pub runtime_version: RuntimeVersion,
}

/// Machine of a broker.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeEnv {
    /// Number of processors, as text.
    pub cpu_num: Option<String>,
    /// Memory in KiB, as text.
    #[serde(rename = "totalMemKBytes")]
    pub total_mem_k_bytes: Option<String>,
}

/// Load of a broker.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeQuota {
    /// Disk usage.
    pub disk_ratio: DiskRatio,
    /// Messages per second.
    pub tps: Tps,
    /// Messages of yesterday.
    pub one_day_num: DaySums,
    /// Average size of a message in bytes, as text.
    pub message_average_size: Option<String>,
    /// Number of topics.
    pub topic_size: usize,
    /// Number of consumer groups.
    pub group_size: usize,
}

/// Used shares of disks, from 0 to 1.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DiskRatio {
    /// Disk of the commit log, as text.
    pub commit_log_disk_ratio: Option<String>,
    /// Disk of the consume queues, as text.
    pub consume_queue_disk_ratio: Option<String>,
}

/// Messages per second, of one master.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Tps {
    /// Messages stored.
    pub normal_in_tps: f64,
    /// Messages delivered.
    pub normal_out_tps: f64,
    /// Half messages of transactions.
    pub trans_in_tps: f64,
    /// Delayed messages.
    pub schedule_in_tps: f64,
}

/// Messages of yesterday.
#[derive(Clone, Copy, Debug, Default, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DaySums {
    /// Messages stored.
    pub normal_one_day_in_num: i64,
    /// Messages delivered.
    pub normal_one_day_out_num: i64,
    /// Half messages of transactions.
    pub trans_one_day_in_num: i64,
    /// Delayed messages.
    pub schedule_one_day_in_num: i64,
}

/// Versions of clients.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RuntimeVersion {
    /// Version of the exporting client.
    pub rocketmq_version: &'static str,
    /// `LANGUAGE%VERSION` of each kind of client that is connected.
    #[serde(serialize_with = "on_one_line")]
    #[schemars(with = "Vec<String>")]
    pub client_info: Vec<String>,
}

impl Admin {
    /// Returns load and size of the masters of `target`.
    ///
    /// # Errors
    /// A master does not respond.
    #[doc(hidden)]
    pub async fn export_metrics(&self, target: &Target) -> Result<Metrics> {
        let mut metrics =
            Metrics { evaluate_report: BTreeMap::new(), total_data: Totals::default() };
        for master in self.view_of_masters(target).await?.present() {
            let report = report(self, &master).await?;
            metrics.total_data.add(&report.runtime_quota);
            metrics.evaluate_report.insert(master.name.to_string(), report);
        }
        Ok(metrics)
    }
}

impl Totals {
    fn add(&mut self, RuntimeQuota { tps, one_day_num: day, .. }: &RuntimeQuota) {
        self.total_tps.total_normal_in_tps += tps.normal_in_tps;
        self.total_tps.total_normal_out_tps += tps.normal_out_tps;
        self.total_tps.total_trans_in_tps += tps.trans_in_tps;
        self.total_tps.total_schedule_in_tps += tps.schedule_in_tps;
        let total = &mut self.total_one_day_num;
        for (sum, more) in [
            (&mut total.normal_one_day_in_num, day.normal_one_day_in_num),
            (&mut total.normal_one_day_out_num, day.normal_one_day_out_num),
            (&mut total.trans_one_day_in_num, day.trans_one_day_in_num),
            (&mut total.schedule_one_day_in_num, day.schedule_one_day_in_num),
        ] {
            // The sum saturates, because brokers can return any number.
            *sum = sum.saturating_add(more);
        }
    }
}

/// Collects the metrics of one master. A rate or a total that the broker does not report is 0.
async fn report(admin: &Admin, master: &BrokerAt) -> Result<Report> {
    let address = &master.address;
    let mut runtime = admin.broker_runtime(address, Some(&master.name)).await?;
    let settings = admin.broker_configs(&Target::Broker(address.clone())).await?;
    let setting = |key: &str| {
        let mut all = settings.iter().flat_map(|row| &row.config);
        all.find(|(name, _)| name == key).map(|(_, value)| value.clone())
    };
    let topics = admin.user_topics(address, false).await?.topic_config_table;
    let groups = admin.user_groups(address).await?.subscription_group_table;
    // Brokers store transactional and delayed messages in these two internal topics first.
    let half = admin.statistic(address, TOPIC_PUT_NUMS, HALF_TOPIC).await?.unwrap_or_default();
    let delayed = admin.statistic(address, TOPIC_PUT_NUMS, SCHEDULE_TOPIC).await?;
    let delayed = delayed.unwrap_or_default();

    // A rate has three numbers, for the last 10 s, 60 s and 600 s.
    let first_rate = |text: Option<&String>| -> f64 {
        text.and_then(|text| text.split(' ').next()?.parse().ok()).unwrap_or(0.0)
    };
    let number = |key: &str| runtime.get(key).and_then(|n| n.parse::<i64>().ok()).unwrap_or(0);
    let yesterday = |what: &str| {
        let at = |day: &str| number(&format!("msg{what}Total{day}Morning"));
        at("Today").saturating_sub(at("Yesterday"))
    };

    let tps = Tps {
        normal_in_tps: first_rate(runtime.get("putTps")),
        normal_out_tps: first_rate(DELIVERY_RATE.iter().find_map(|key| runtime.get(*key))),
        trans_in_tps: half.stats_minute.tps,
        schedule_in_tps: delayed.stats_minute.tps,
    };
    let one_day_num = DaySums {
        normal_one_day_in_num: yesterday("Put"),
        normal_one_day_out_num: yesterday("Get"),
        trans_one_day_in_num: day_sum(&half),
        schedule_one_day_in_num: day_sum(&delayed),
    };

    Ok(Report {
        runtime_env: RuntimeEnv {
            // Apache's broker sets this key to the number of processors.
            cpu_num: setting("clientCallbackExecutorThreads"),
            total_mem_k_bytes: runtime.remove("totalMemKBytes"),
        },
        runtime_quota: RuntimeQuota {
            disk_ratio: DiskRatio {
                commit_log_disk_ratio: runtime.remove("commitLogDiskRatio"),
                consume_queue_disk_ratio: runtime.remove("consumeQueueDiskRatio"),
            },
            tps,
            one_day_num,
            message_average_size: runtime.remove("putMessageAverageSize"),
            topic_size: topics.len(),
            group_size: groups.len(),
        },
        runtime_version: RuntimeVersion {
            rocketmq_version: CURRENT_VERSION_NAME,
            client_info: client_info(admin, groups.keys()).await,
        },
    })
}

/// Returns the languages and versions of the members of `groups`.
async fn client_info(admin: &Admin, groups: impl Iterator<Item = &GroupName>) -> Vec<String> {
    let mut clients = BTreeSet::new();
    for group in groups {
        // Most groups have no member online, or no route. They are skipped.
        let online = admin.group_connections(group).await.ok().flatten();
        clients.extend(
            online.into_iter().flat_map(|online| online.connection_set).map(|member| {
                format!("{}%{}", member.language.name(), version_name(member.version))
            }),
        );
    }
    clients.into_iter().collect()
}
