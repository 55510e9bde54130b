//! Shows and changes the settings of consumer groups, and deletes groups.

use crate::servers::maintenance::with_field;
use crate::servers::outcome::{Failure, Outcome};
use crate::servers::{BrokerAt, Target};
use crate::view::GroupConfigRow;
use crate::{Admin, for_all};
use rmq_client::error::Result;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::assignment::ReceiveModeBody;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::DeleteSubscriptionGroupHeader;
use rmq_protocol::names::GroupName;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

impl Admin {
    /// Gives each master its own settings of a group, all at the same time.
    #[doc(hidden)]
    pub async fn update_groups(
        &self,
        settings: Vec<(BrokerAt, SubscriptionGroupConfig)>,
    ) -> Vec<Outcome> {
        let changes =
            settings.into_iter().map(|(master, group)| (master, vec![group_update(&group)]));
        self.change_servers(changes.collect()).await
    }

    /// Creates or changes `group` on the masters of `target`.
    pub async fn group_update(
        &self,
        target: &Target,
        group: &SubscriptionGroupConfig,
    ) -> Result<Vec<Outcome>> {
        Ok(self.change_all(self.view_of_masters(target).await?, group_update(group)).await)
    }

    /// Applies `change` to the current settings of `group` on each master of `target`. Returns the
    /// outcome on each master, and the new settings of the first master.
    #[doc(hidden)]
    pub async fn group_change(
        &self,
        target: &Target,
        group: &GroupName,
        change: impl Fn(Option<SubscriptionGroupConfig>) -> SubscriptionGroupConfig,
    ) -> Result<(Vec<Outcome>, SubscriptionGroupConfig)> {
        let mut changes = Vec::new();
        let mut first = None;
        for (master, before) in
            self.group_on(&self.view_of_masters(target).await?.present(), group).await?
        {
            let after = change(before);
            changes.push((master.clone(), vec![group_update(&after)]));
            first.get_or_insert(after);
        }
        Ok((self.change_servers(changes).await, first.unwrap_or_else(|| change(None))))
    }

    /// Reads the settings of `group` on `masters`, see [`Admin::responding_brokers`].
    #[doc(hidden)]
    pub async fn group_on<'m>(
        &self,
        masters: &'m [BrokerAt],
        group: &GroupName,
    ) -> Result<Vec<(&'m BrokerAt, Option<SubscriptionGroupConfig>)>> {
        let responses =
            join_all(masters.iter().map(|master| self.group_config_at(&master.address, group)))
                .await;
        self.responding_brokers(masters, responses)
    }

    /// Creates or changes the groups in `list`, a JSON array of their settings, on the masters of
    /// `target`.
    #[doc(hidden)]
    pub async fn groups_put(&self, target: &Target, list: &str) -> Result<Vec<Outcome>> {
        let body = format!(r#"{{"groupConfigList":{list}}}"#);
        let request = Request::of(RequestCode::UpdateAndCreateGroupList).with_body(body);
        Ok(self.change_all(self.view_of_masters(target).await?, request).await)
    }

    /// Sets how a group receives the messages of a topic on the masters of `target`. With `shared`
    /// above 0, a member that pops also reads the queues of so many other members, and not all queues.
    #[doc(hidden)]
    pub async fn set_receive_mode(
        &self,
        target: &Target,
        mode: &ReceiveModeBody,
        shared: u16,
    ) -> Result<Vec<Outcome>> {
        let mut body = serde_json::json!(mode);
        body["popShareQueueNum"] = shared.into();
        let request = Request::of(RequestCode::SetReceiveMode).with_body(body.to_string());
        Ok(self.change_all(self.view_of_masters(target).await?, request).await)
    }

    /// Deletes `group` from the masters of `target`, and also its offsets if `remove_offset` is
    /// set. Its retry and dead-letter topics are kept.
    pub async fn group_delete(
        &self,
        target: &Target,
        group: &GroupName,
        remove_offset: bool,
    ) -> Result<Vec<Outcome>> {
        let request = group_deletion(group, remove_offset);
        Ok(self.change_all(self.view_of_masters(target).await?, request).await)
    }

    /// Returns the settings of `group` on every master that has the group. A master that does not
    /// respond has a row with its error.
    pub async fn group_configs(&self, group: &GroupName) -> Result<Vec<GroupConfigRow>> {
        self.whole(|admin| async move {
            let rows = for_all(admin.view_of_group(group).await?.masters().present(), |broker| {
                let admin = admin.clone();
                let group = group.clone();
                async move {
                    let BrokerAt { cluster, name, address, .. } = broker;
                    let (config, error) = match admin.group_config_at(&address, &group).await {
                        Ok(config) => (config, None),
                        Err(error) => (None, Some(Failure::from(&error))),
                    };
                    GroupConfigRow { cluster, broker_name: name, address, config, error }
                }
            });
            let mut rows = rows.await;
            rows.retain(|row| row.config.is_some() || row.error.is_some());
            Ok(rows)
        })
        .await
    }

    /// Fills in those `rows` of [`Admin::group_configs`] for which the account may not list all
    /// groups. The request for a single group creates the group, so the caller must know that it
    /// exists.
    #[doc(hidden)]
    pub async fn complete_group_configs(&self, group: &GroupName, rows: &mut [GroupConfigRow]) {
        let request = with_field(Request::of(RequestCode::GetGroupConfig), "group", group);
        for row in
            rows.iter_mut().filter(|row| row.error.as_ref().is_some_and(|error| error.refused))
        {
            if let Ok(config) = self.body_of(&row.address, None, &request, self.timeout()).await {
                row.config = Some(config);
                row.error = None;
            }
        }
    }

    /// Reads the whole table, because the request for one group would create it.
    #[doc(hidden)]
    pub async fn group_config_at(
        &self,
        address: &str,
        group: &GroupName,
    ) -> Result<Option<SubscriptionGroupConfig>> {
        Ok(self.group_table_at(address).await?.subscription_group_table.remove(group))
    }
}

pub(crate) fn group_update(group: &SubscriptionGroupConfig) -> Request {
    // Brokers expect changes of attributes, such as `+name`, and keep the other attributes.
    let mut group = group.clone();
    group.attributes.retain(|name, _| name.starts_with(['+', '-']));
    Request::of(RequestCode::UpdateAndCreateSubscriptionGroup).with_body(group.encode())
}

pub fn group_deletion(group: &GroupName, remove_offset: bool) -> Request {
    let header = DeleteSubscriptionGroupHeader { group_name: group.clone(), remove_offset };
    let request = Request::with_header(RequestCode::DeleteSubscriptionGroup, &header);
    // Apache 5 has renamed the field.
    with_field(request, "cleanOffset", remove_offset)
}
