//! Requests to single brokers: settings, runtime statistics, deletion of old files, producers,
//! progress of consumer groups.

use std::collections::BTreeMap;
use std::time::Duration;

use super::servers::outcome::{Failure, Outcome};
use super::servers::setting_scope::Slaves;
use super::servers::{BrokerAt, Target};
use super::view::BrokerConfigRow;
use super::{Admin, for_all};
use rmq_client::error::{ClientError, Result};
use rmq_protocol::bodies::groups::connections::{ProducerConnection, ProducerTable};
use rmq_protocol::bodies::health::HealthReport;
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::bodies::stats::ConsumeStatsList;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::clients::ProducerGroupHeader;
use rmq_protocol::headers::groups::GetBrokerConsumeStatsHeader;
use rmq_protocol::headers::rmq_only::{ALL_DAMAGE_STATS, AT_NEXT_START};
use rmq_protocol::names::GroupName;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::properties;

/// Files and queues that a broker can be told to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleaning {
    /// Consume queue files whose messages have expired (request code 306).
    ExpiredConsumeQueues,
    /// Expired commit log files (request code 329).
    ExpiredCommitLog,
    /// Consume queues of topics that do not exist any more (request code 316).
    UnusedTopics,
}

impl Cleaning {
    fn code(self) -> RequestCode {
        match self {
            Self::ExpiredConsumeQueues => RequestCode::CleanExpiredConsumeQueue,
            Self::ExpiredCommitLog => RequestCode::DeleteExpiredCommitLog,
            Self::UnusedTopics => RequestCode::CleanUnusedTopic,
        }
    }
}

impl Admin {
    /// Returns the settings of every broker of `target`, including slaves.
    pub async fn broker_configs(&self, target: &Target) -> Result<Vec<BrokerConfigRow>> {
        self.whole(|admin| async move {
            Ok(admin.configs_of(admin.view_of(target).await?.present()).await)
        })
        .await
    }

    /// Returns the settings of each of `brokers`. Keeps their order.
    #[doc(hidden)]
    pub async fn configs_of(&self, brokers: Vec<BrokerAt>) -> Vec<BrokerConfigRow> {
        let rows = for_all(brokers, |broker| {
            let admin = self.clone();
            async move {
                let request = Request::of(RequestCode::GetBrokerConfig);
                let response = admin.session().ask(&broker.address, broker.named(), &request).await;
                let (config, error) = match response {
                    Ok(response) => {
                        let text = String::from_utf8_lossy(response.body()).into_owned();
                        let entries = properties::parse(&text).into_iter();
                        (entries.map(|entry| (entry.key, entry.value)).collect(), None)
                    }
                    Err(error) => (Vec::new(), Some(Failure::from(&error))),
                };
                BrokerConfigRow {
                    broker_name: broker.name,
                    broker_id: broker.id,
                    address: broker.address,
                    config,
                    error,
                }
            }
        });
        rows.await
    }

    /// Returns the settings of the broker at `address`.
    #[doc(hidden)]
    pub async fn settings_at(&self, address: &str) -> Result<Vec<properties::Property>> {
        let response =
            self.session().ask(address, None, &Request::of(RequestCode::GetBrokerConfig)).await?;
        Ok(properties::parse(&String::from_utf8_lossy(response.body())))
    }

    /// Returns the runtime statistics (request code 28) of each of `brokers`, in their order.
    /// A `field` in the request makes rmq brokers add statistics.
    #[doc(hidden)]
    pub async fn statistics_of_each(
        &self,
        brokers: Vec<BrokerAt>,
        field: Option<&'static str>,
    ) -> Vec<(BrokerAt, Result<BTreeMap<String, String>>)> {
        let statistics = for_all(brokers, |broker| {
            let admin = self.clone();
            async move {
                let statistics = admin.runtime_with(&broker.address, None, field).await;
                (broker, statistics)
            }
        });
        statistics.await
    }

    /// Sets `key` on the broker at an address, or on the masters of a cluster with the other members of their
    /// failover groups. A key that belongs to one node, such as `listenPort`, reaches no other member.
    pub async fn broker_config_set(
        &self,
        target: &Target,
        key: &str,
        value: &str,
    ) -> Result<Vec<Outcome>> {
        let view = self.view_of_masters(target).await?;
        if matches!(target, Target::Broker(_)) {
            return Ok(self.change_all(view, setting_change(key, value)).await);
        }

        let absent = view.absent_outcomes();
        let scope = self.setting_scope(view.present(), key, Slaves::LeftOut).await?;
        let outcomes = self.change_each(&scope.nodes, setting_change(key, value)).await;
        Ok([outcomes, absent, scope.incomplete].concat())
    }

    /// Sets the keys in `settings` to their values on each of `brokers`.
    #[doc(hidden)]
    pub async fn set_on_brokers(
        &self,
        brokers: &[BrokerAt],
        settings: &[(String, String)],
    ) -> Vec<Outcome> {
        let text = properties::to_text(settings);
        let mut request = Request::of(RequestCode::UpdateBrokerConfig).with_body(text);
        request.fields.set(AT_NEXT_START, true.to_string());
        self.change_each(brokers, request).await
    }

    /// Like [`Admin::config_set_on`], with the request of Apache's `mqadmin`. A broker without a file then announces
    /// a new `brokerIP1` or `listenPort` at once.
    #[doc(hidden)]
    pub async fn config_set_like_mqadmin(
        &self,
        brokers: &[BrokerAt],
        key: &str,
        value: &str,
    ) -> Vec<Outcome> {
        let request =
            Request::of(RequestCode::UpdateBrokerConfig).with_body(properties::line(key, value));
        self.change_each(brokers, request).await
    }

    /// Tells each of `brokers` to delete old files or queues.
    #[doc(hidden)]
    pub async fn clean(&self, brokers: &[BrokerAt], what: Cleaning) -> Vec<Outcome> {
        self.change_each(brokers, Request::of(what.code())).await
    }

    /// Returns the health of the broker at `address`, with the progress of the check of its store.
    #[doc(hidden)]
    pub async fn health_report(&self, address: &str) -> Result<HealthReport> {
        let mut request = Request::of(RequestCode::GetBrokerRuntimeInfo);
        request.fields.set(ALL_DAMAGE_STATS, "true".to_owned());
        let statistics: KvTable = self.body_of(address, None, &request, self.timeout()).await?;
        HealthReport::from_runtime_info(&statistics.table)
            .map_err(|error| ClientError::bad_response(request.code, address, error))
    }

    /// Starts a check for damage on each of `brokers`.
    #[doc(hidden)]
    pub async fn scrub(&self, brokers: &[BrokerAt]) -> Vec<Outcome> {
        self.change_each(brokers, Request::of(RequestCode::ScrubStore)).await
    }

    /// Makes each of `brokers` skip the damaged messages that wait for a repair.
    #[doc(hidden)]
    pub async fn skip_damaged(&self, brokers: &[BrokerAt]) -> Vec<Outcome> {
        self.change_each(brokers, Request::of(RequestCode::SkipDamaged)).await
    }

    /// Returns all producers that are connected to the broker at `address`.
    #[doc(hidden)]
    pub async fn producers_of(&self, address: &str) -> Result<ProducerTable> {
        let request = Request::of(RequestCode::GetAllProducerInfo);
        self.body_of(address, None, &request, self.timeout()).await
    }

    /// Returns the members of one producer group, with the request that all releases have.
    #[doc(hidden)]
    pub async fn producer_group_at(
        &self,
        address: &str,
        group: &GroupName,
    ) -> Result<ProducerConnection> {
        let header = ProducerGroupHeader { producer_group: group.clone() };
        let request = Request::with_header(RequestCode::GetProducerConnectionList, &header);
        match self.body_of(address, None, &request, self.timeout()).await {
            Err(ClientError::Broker { remark, .. }) if remark.ends_with("not exist") => {
                Ok(ProducerConnection::default())
            }
            members => members,
        }
    }

    /// Returns the progress of all consumer groups on the broker at `address`, for all topics or
    /// only for ordered ones.
    #[doc(hidden)]
    pub async fn consume_stats_of(
        &self,
        address: &str,
        ordered_only: bool,
        timeout: Duration,
    ) -> Result<ConsumeStatsList> {
        let header = GetBrokerConsumeStatsHeader { is_order: ordered_only };
        let request = Request::with_header(RequestCode::GetBrokerConsumeStats, &header);
        self.body_of(address, None, &request, timeout).await
    }
}

fn setting_change(key: &str, value: &str) -> Request {
    Request::of(RequestCode::UpdateBrokerConfig).with_body(properties::line(key, value))
}
