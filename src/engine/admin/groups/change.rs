//! Shows and changes the settings of consumer groups, and deletes groups.

use crate::engine::admin::servers::outcome::{Failure, Outcome};
use crate::engine::admin::servers::{BrokerAt, Target};
use crate::engine::admin::view::GroupConfigRow;
use crate::engine::admin::{Admin, for_all};
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::groups::subscription_group::{
    SubscriptionGroupConfig, SubscriptionGroupTable,
};
use crate::engine::protocol::headers::groups::DeleteSubscriptionGroupHeader;
use crate::engine::protocol::names::GroupName;
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

impl Admin {
    /// Creates or changes `group` on the masters of `target`.
    pub async fn group_update(
        &self,
        target: &Target,
        group: &SubscriptionGroupConfig,
    ) -> Result<Vec<Outcome>> {
        // Brokers expect changes of attributes, such as `+name`, and keep the other attributes.
        let mut group = group.clone();
        group.attributes.retain(|name, _| name.starts_with(['+', '-']));
        let request =
            Request::bare(RequestCode::UpdateAndCreateSubscriptionGroup).with_body(group.encode());
        Ok(self.on_each(&self.masters_of(target).await?, request).await)
    }

    /// Deletes `group` from the masters of `target`, and also its offsets if `remove_offset` is
    /// set. Its retry and dead-letter topics are kept.
    pub async fn group_delete(
        &self,
        target: &Target,
        group: &GroupName,
        remove_offset: bool,
    ) -> Result<Vec<Outcome>> {
        let header = DeleteSubscriptionGroupHeader { group_name: group.clone(), remove_offset };
        let request = Request::new(RequestCode::DeleteSubscriptionGroup, &header);
        Ok(self.on_each(&self.masters_of(target).await?, request).await)
    }

    /// Returns the settings of `group` on every master that has the group. A master that does not
    /// answer has a row with its error.
    pub async fn group_configs(&self, group: &GroupName) -> Result<Vec<GroupConfigRow>> {
        let rows = for_all(self.all_masters().await?, |broker| {
            let (admin, group) = (self.clone(), group.clone());
            async move {
                let BrokerAt { cluster, name, address, .. } = broker;
                let request = Request::bare(RequestCode::GetAllSubscriptionGroupConfig);
                let table: Result<SubscriptionGroupTable> =
                    admin.body_of(&address, Some(&name), &request, admin.timeout()).await;
                let (config, error) = match table {
                    Ok(mut table) => (table.subscription_group_table.remove(&group), None),
                    Err(error) => (None, Some(Failure::from(&error))),
                };
                GroupConfigRow { cluster, broker_name: name, address, config, error }
            }
        });
        let mut rows = rows.await;
        rows.retain(|row| row.config.is_some() || row.error.is_some());
        Ok(rows)
    }
}
