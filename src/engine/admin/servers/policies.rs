//! Retention, marks, rate limits and purges, and the space of topics. Only brokers of rmq have them.

use std::time::Duration;

use crate::Admin;
use crate::servers::BrokerAt;
use crate::servers::outcome::{Failure, Outcome};
use rmq_client::error::Result;
use rmq_protocol::bodies::policy::space::{PurgeEffect, TopicSpace};
use rmq_protocol::bodies::policy::{Attributes, Owner, PoliciesOnBroker};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::rmq_only::{PurgeHeader, SetPolicyHeader};
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// A purge reads all waiting messages of its broker.
const PURGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Attributes with their new values; `None` removes one.
pub type PolicyChanges = Vec<(&'static str, Option<String>)>;

pub fn with_changes(mut policies: Attributes, changes: &PolicyChanges) -> Attributes {
    for (name, value) in changes {
        policies.remove(*name);
        policies.extend(value.clone().map(|value| ((*name).to_owned(), value)));
    }
    policies
}

pub(crate) fn policy_change(owner: &Owner, changes: &PolicyChanges) -> Request {
    let texts = changes.iter().map(|(name, value)| {
        value.as_ref().map_or_else(|| format!("-{name}"), |value| format!("+{name}={value}"))
    });
    let header = SetPolicyHeader {
        kind: owner.kind.name().to_owned(),
        name: owner.name.clone(),
        changes: Vec::from_iter(texts).join(","),
    };
    Request::with_header(RequestCode::SetPolicy, &header)
}

#[doc(hidden)]
impl Admin {
    /// `None` for a broker that has no policies, such as Apache's.
    pub async fn policies_on(&self, broker: &BrokerAt) -> Result<Option<Vec<PoliciesOnBroker>>> {
        self.snapshot_of(broker, Request::of(RequestCode::SurveyPolicies)).await
    }

    /// The policies on those of `brokers` that respond. The others are gaps.
    pub async fn policies(&self, brokers: &[BrokerAt]) -> Vec<(BrokerAt, PoliciesOnBroker)> {
        let responses = join_all(brokers.iter().map(|broker| self.policies_on(broker))).await;
        let found = responses
            .into_iter()
            .map(|response| self.or_gap(response).flatten().unwrap_or_default());
        brokers
            .iter()
            .zip(found)
            .flat_map(|(broker, all)| all.into_iter().map(|policies| (broker.clone(), policies)))
            .collect()
    }

    pub async fn set_policies(
        &self,
        masters: &[BrokerAt],
        owner: &Owner,
        changes: &PolicyChanges,
    ) -> Vec<Outcome> {
        self.change_each(masters, policy_change(owner, changes)).await
    }

    /// The disk space of `topic`, or of all topics. `None` for a broker that does not report it,
    /// such as Apache's.
    pub async fn space_on(
        &self,
        broker: &BrokerAt,
        topic: Option<&str>,
    ) -> Result<Option<Vec<TopicSpace>>> {
        let mut request = Request::of(RequestCode::SurveySpace);
        if let Some(topic) = topic {
            request.fields.set("topic", topic);
        }
        self.snapshot_of(broker, request).await
    }

    /// Returns what a purge would delete on `master`.
    pub async fn preview_purge(
        &self,
        master: &BrokerAt,
        header: &PurgeHeader,
    ) -> Result<PurgeEffect> {
        self.ask_about_purge(master, RequestCode::PreviewPurge, header).await
    }

    /// Purges messages on `master`, and checks that they are gone.
    pub async fn purge(
        &self,
        master: &BrokerAt,
        header: &PurgeHeader,
    ) -> Result<PurgeEffect, Failure> {
        let first_offsets = async || -> Result<Vec<QueueOffset>> {
            let ends =
                self.topic_ends_at(&master.address, &header.topic).await?.unwrap_or_default();
            Ok(ends.offset_table.values().map(|queue| queue.min_offset).collect())
        };

        // An error of this read counts only if the last check needs the offsets.
        let before = first_offsets().await;
        let effect = self.ask_about_purge(master, RequestCode::PurgeTopic, header).await?;
        if effect.purged == 0 || self.preview_purge(master, header).await?.purged < effect.purged {
            return Ok(effect);
        }

        // The preview has not shrunk, but new messages may have replaced the purged ones.
        if first_offsets().await? != before? {
            return Ok(effect);
        }

        Err(Failure::because(format!(
            "{} has accepted the purge, but still has the messages",
            master.name
        )))
    }

    async fn ask_about_purge(
        &self,
        master: &BrokerAt,
        code: RequestCode,
        header: &PurgeHeader,
    ) -> Result<PurgeEffect> {
        self.body_of(
            &master.address,
            master.named(),
            &Request::with_header(code, header),
            self.timeout().max(PURGE_TIMEOUT),
        )
        .await
    }
}
