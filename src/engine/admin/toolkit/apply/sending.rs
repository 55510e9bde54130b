//! Makes the changes of a plan, in their order.
//!
//! A broker rewrites a table for each request. So neighbouring changes of topics, or of groups, go to
//! their broker together.

use tokio::time::Instant;

use super::plan::{Correction, Plan, Step};
use crate::access::users::UserChange;
use crate::access::{account_change, account_deletion, white_list_change};
use crate::groups::change::{group_deletion, group_update};
use crate::servers::BrokerAt;
use crate::servers::outcome::{Failure, Outcome};
use crate::servers::policies::policy_change;
use crate::topics::change::ROUTE_TIMEOUT;
use crate::{Admin, for_many};
use rmq_client::error::Result;
use rmq_protocol::bodies::policy::OwnerKind;
use rmq_protocol::bodies::topic_config::TopicFilterType;
use rmq_protocol::frame::Request;

impl Plan {
    /// Sends the changes, and returns the failure of each. A failed change does not stop the later ones.
    /// `progress` gets the number of changes that are sent. The caller reads all changes back at once,
    /// with a second plan.
    pub async fn make(
        &self,
        admin: &Admin,
        mut progress: impl FnMut(usize),
    ) -> Vec<Option<Failure>> {
        let mut failures = Vec::new();
        for changes in self.changes.chunk_by(Correction::goes_with) {
            match changes.iter().map(Correction::settings).collect() {
                Some(requests) => failures.extend(put_settings(admin, changes, requests).await),
                None => failures.push(match changes[0].outcomes(admin).await {
                    Ok(outcomes) => outcomes.into_iter().find_map(|outcome| outcome.error),
                    Err(error) => Some(Failure::from(&error)),
                }),
            }
            progress(failures.len());
        }
        failures
    }
}

/// Sends `requests`, which are those of `changes` for one broker, and waits until the routes show the topics.
async fn put_settings(
    admin: &Admin,
    changes: &[Correction],
    requests: Vec<Vec<Request>>,
) -> Vec<Option<Failure>> {
    let failures = admin.send_changes(&BrokerAt::at(&changes[0].address), requests).await;
    let deadline = Instant::now() + ROUTE_TIMEOUT;
    let waits = for_many(Vec::from_iter(changes.iter().zip(failures)), |(change, failure)| {
        let admin = admin.clone();
        let address = change.address.clone();
        let spec = if let Step::Topic(spec) = &change.step { Some(spec.clone()) } else { None };
        async move {
            let Some(spec) = spec.filter(|_| failure.is_none()) else { return failure };
            let shown = admin.wait_for_route_until(&spec, &[&address], deadline).await;
            shown.err().map(|error| Failure::from(&error))
        }
    });
    waits.await
}

impl Correction {
    fn goes_with(&self, next: &Self) -> bool {
        let is_alike = matches!(
            (&self.step, &next.step),
            (Step::Topic(_), Step::Topic(_)) | (Step::Group(..), Step::Group(..))
        );
        is_alike && self.address == next.address
    }

    /// The requests of a change that sets the settings of a topic or group.
    fn settings(&self) -> Option<Vec<Request>> {
        match &self.step {
            Step::Topic(spec) => Some(vec![spec.request(TopicFilterType::SingleTag)]),
            Step::Group(config, forbidden_changes) => {
                Some([vec![group_update(config)], forbidden_changes.clone()].concat())
            }
            _ => None,
        }
    }

    /// Sends the requests of this change. Returns the outcomes on each server for rights, keys and
    /// the deletion of a topic. Other changes return no outcomes, and fail with an error.
    async fn outcomes(&self, admin: &Admin) -> Result<Vec<Outcome>> {
        let name = self.difference.name.as_str();
        let requests = match &self.step {
            Step::Topic(_) | Step::Group(..) => self.settings().unwrap_or_default(),
            Step::DeleteGroup => {
                let with_offsets = admin.abilities(&self.address).await?.deletes_offsets();
                vec![group_deletion(&name.into(), with_offsets)]
            }
            Step::Account(config) => vec![account_change(config)],
            Step::DeleteAccount => vec![account_deletion(name)],
            Step::WhiteList(addresses) => vec![white_list_change(addresses, None)],
            Step::Users(changes) => changes.iter().map(UserChange::request).collect(),
            Step::AccountLimits(limits) => {
                vec![policy_change(&OwnerKind::Account.named(name), &limits.changes())]
            }
            Step::DeleteTopic(topic, masters) => {
                let deleted = admin.delete_topic_on(masters, topic).await?;
                return Ok([deleted.brokers, deleted.name_servers].concat());
            }
            Step::Kv(namespace, key, Some(value)) => {
                return Ok(admin.kv_put(namespace, key, value).await);
            }
            Step::Kv(namespace, key, None) => return Ok(admin.kv_delete(namespace, key).await),
        };

        // Rights are read back at once. A second plan could run before Apache has reloaded them, or
        // be refused because of them.
        if matches!(self.difference.kind, "account" | "whiteList" | "user") {
            return Ok(vec![admin.change_on(&BrokerAt::at(&self.address), requests).await]);
        }

        for request in &requests {
            admin.refuse_ignored(&self.address, request).await?;
            admin.session().ask(&self.address, None, request).await?;
        }
        Ok(Vec::new())
    }
}
