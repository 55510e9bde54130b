//! Carries out a [`Plan`].
//!
//! A topic brings producers to a master. So it is created only after the rights, and after the groups that
//! read it. A plan that is interrupted at any point leaves no message that a group cannot read.

use std::collections::BTreeSet;

use super::Master;
use super::object::{Kind, Object};
use super::plan::{ObjectChange, Part, Plan};
use crate::Admin;
use crate::access::users::UserChange;
use crate::access::{account_change, account_deletion, white_list_change};
use crate::change::lists::LIST_TIMEOUT;
use crate::namesrv::ORDER_TOPIC_CONFIG;
use crate::servers::BrokerAt;
use crate::servers::outcome::Failure;
use crate::servers::policies::policy_change;
use crate::toolkit::apply::catalog::{Group, Topic};
use crate::topics::change::TopicSpec;
use rmq_client::error::Result;
use rmq_client::session::queue_offsets::offset_update;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::assignment::{ReceiveMode, ReceiveModeBody};
use rmq_protocol::bodies::groups::subscription_group::{GroupConfigList, SubscriptionGroupConfig};
use rmq_protocol::bodies::growing::{AddedTopic, AddedTopics};
use rmq_protocol::bodies::policy::OwnerKind;
use rmq_protocol::bodies::topic_config::{PERM_WRITE, TopicConfig};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::groups::GroupTopicHeader;
use rmq_protocol::names::{MessageQueue, QueueOffset, TopicName};
use rmq_protocol::request::codes::RequestCode;

/// Apache's brokers get these lists too, and have to apply each within [`LIST_TIMEOUT`].
const LONGEST_LIST: usize = 1000;

impl Plan {
    /// Returns an entry for each of [`Plan::differences`]: its failure, or `None` if it was
    /// removed.
    pub async fn carry_out(&self, admin: &Admin) -> Vec<Option<Failure>> {
        let mut failures = Vec::new();
        for part in &self.parts {
            failures.extend(part.carry_out(admin).await);
        }
        self.store_orders(admin, &mut failures).await;
        failures
    }

    /// Adds an entry to `failures` for each order configuration.
    pub(super) async fn store_orders(&self, admin: &Admin, failures: &mut Vec<Option<Failure>>) {
        let has_failed = failures.iter().any(Option::is_some);
        for (topic, order) in &self.orders {
            failures.push(if has_failed {
                Some(Failure::because("withheld, because another change has failed"))
            } else {
                let outcomes = admin.kv_put(ORDER_TOPIC_CONFIG, topic, order).await;
                outcomes.into_iter().find_map(|outcome| outcome.error)
            });
        }
    }
}

impl Part {
    /// Returns an entry for each change: why it is not made, or `None`.
    pub(super) async fn carry_out(&self, admin: &Admin) -> Vec<Option<Failure>> {
        let mut run = PartExecution { admin, part: self, failures: vec![None; self.changes.len()] };
        run.all().await;
        run.failures
    }

    /// Tells the master to stop joining by itself.
    pub(super) async fn end_join(&self, admin: &Admin) -> Result<()> {
        let ending = AddedTopics { ends_join: true, ..AddedTopics::default() };
        let run = PartExecution { admin, part: self, failures: Vec::new() };
        run.ask(&self.master, [add_topics(&ending)]).await
    }
}

/// Makes the changes of one master. A change is identified by its position in the part.
struct PartExecution<'r> {
    admin: &'r Admin,
    part: &'r Part,
    failures: Vec<Option<Failure>>,
}

impl PartExecution<'_> {
    async fn all(&mut self) {
        for at in self.positions(|kind| kind < Kind::Group) {
            self.failures[at] = self.put_rights(&self.part.changes[at]).await;
        }

        for groups in self.positions(|kind| kind == Kind::Group).chunks(LONGEST_LIST) {
            self.put_groups(groups).await;
        }

        self.withhold_topics();
        for topics in self.positions(|kind| kind == Kind::Topic).chunks(LONGEST_LIST) {
            self.put_topics(topics).await;
        }

        for at in self.positions(|kind| kind == Kind::Group) {
            let result = self.ask(&self.part.master, receive_modes(&self.part.changes[at])).await;
            self.record_result(&[at], result);
        }

        let made = self.positions(|_| true);
        let result = self.check(&made).await;
        self.record_result(&made, result);
    }

    /// The changes of the selected kinds that have not failed.
    fn positions(&self, is_selected: fn(Kind) -> bool) -> Vec<usize> {
        let is_due = |at: &usize| {
            is_selected(self.part.changes[*at].subject.kind) && self.failures[*at].is_none()
        };
        (0..self.failures.len()).filter(is_due).collect()
    }

    fn record_result(&mut self, positions: &[usize], result: Result<()>) {
        if let Err(error) = result {
            for &at in positions {
                self.failures[at] = Some(Failure::from(&error));
            }
        }
    }

    async fn ask(
        &self,
        node: &BrokerAt,
        requests: impl IntoIterator<Item = Request>,
    ) -> Result<()> {
        let timeout = LIST_TIMEOUT.max(self.admin.timeout());
        for request in requests {
            self.admin.session().ask_within(&node.address, node.named(), &request, timeout).await?;
        }
        Ok(())
    }

    async fn put_rights(&self, change: &ObjectChange) -> Option<Failure> {
        let mut nodes = vec![&self.part.master];
        // Only users and limits are replicated.
        if matches!(change.subject.kind, Kind::Account | Kind::WhiteList) {
            nodes.extend(&self.part.copies);
        }
        for node in nodes {
            if let Some(failure) = self.admin.change_on(node, rights_requests(change)).await.error {
                return Some(failure);
            }
        }
        None
    }

    async fn put_groups(&mut self, positions: &[usize]) {
        let Part { master, changes, .. } = self.part;
        let groups = positions.iter().filter_map(|at| group_update(&changes[*at]));
        let list = GroupConfigList { group_config_list: groups.collect() };
        let request = Request::of(RequestCode::UpdateAndCreateGroupList).with_body(list.encode());

        let are_stored = match self.ask(master, [request]).await {
            Err(error) if error.response_code().is_none() && !error.is_unsupported() => {
                return self.record_result(positions, Err(error));
            }
            // The broker has no such request, or refuses one of the groups.
            result => result.is_ok(),
        };

        for (at, group) in positions.iter().zip(&list.group_config_list) {
            let code = RequestCode::UpdateAndCreateSubscriptionGroup;
            let mut requests = Vec::new();
            if !are_stored {
                requests.push(Request::of(code).with_body(group.encode()));
            }
            requests.extend(prohibitions(&changes[*at]));
            let result = self.ask(master, requests).await;
            self.record_result(&[*at], result);
        }
    }

    /// Marks a topic as failed if a right or one of its groups has failed, because its clients
    /// would be refused.
    fn withhold_topics(&mut self) {
        let mut failed = BTreeSet::new();
        for (change, failure) in self.part.changes.iter().zip(&self.failures) {
            if failure.is_some() {
                failed.insert(&change.subject);
            }
        }
        let failed_right = failed.first().filter(|subject| subject.kind.is_of_rights());
        for at in self.positions(|kind| kind == Kind::Topic) {
            let mut groups = self.part.changes[at].starts.keys();
            let failed_group = groups.find_map(|group| failed.get(&Kind::Group.named(group)));
            if let Some(cause) = failed_right.or(failed_group) {
                let text = format!("withheld, because {cause} has failed");
                self.failures[at] = Some(Failure::because(text));
            }
        }
    }

    async fn put_topics(&mut self, positions: &[usize]) {
        let Part { master, changes, .. } = self.part;
        let of = |positions: &[usize]| topic_list(positions.iter().map(|at| &changes[*at]));
        let lacks_request = match self.ask(master, [of(positions)]).await {
            Err(error) if error.is_unsupported() => true,
            Err(error) if error.response_code().is_some() => false,
            result => return self.record_result(positions, result),
        };

        // The broker has no such request, or refuses one of the topics.
        for at in positions {
            let requests =
                if lacks_request { topic_steps(master, &changes[*at]) } else { vec![of(&[*at])] };
            let result = self.ask(master, requests).await;
            self.record_result(&[*at], result);
        }
    }

    /// Fails the changes that the master has accepted and not kept, as Apache 4 does with attributes.
    async fn check(&mut self, positions: &[usize]) -> Result<()> {
        let mut positions = positions.to_vec();
        positions.retain(|at| self.part.changes[*at].subject.kind >= Kind::Group);
        if positions.is_empty() {
            return Ok(());
        }

        let mut now = Master::empty(self.part.master.clone());
        now.read_catalog(self.admin).await?;
        for at in positions {
            let ObjectChange { subject, new: Some(new), .. } = &self.part.changes[at] else {
                continue;
            };
            let lost = match now.get(subject) {
                Some(stored) if stored.is_like(new) => continue,
                Some(stored) => stored.differences(new).join(", "),
                None => "it".to_owned(),
            };
            self.failures[at] = Some(Failure::because(format!("the broker has not kept {lost}")));
        }
        Ok(())
    }
}

/// The requests for a change of an account, the white list, a user or the limits of an account.
/// Empty for other changes.
fn rights_requests(ObjectChange { subject, old, new, .. }: &ObjectChange) -> Vec<Request> {
    let name = &subject.name;
    match (new, old) {
        (Some(Object::Account(account)), _) => {
            // A broker keeps the lists that a request leaves out.
            let mut account = account.clone();
            account.topic_perms.get_or_insert_default();
            account.group_perms.get_or_insert_default();
            account.white_remote_address.get_or_insert_default();
            vec![account_change(&account)]
        }
        (Some(Object::WhiteList(addresses)), _) => {
            vec![white_list_change(&addresses.join(","), None)]
        }
        (Some(Object::User(new)), old) => {
            let old = if let Some(Object::User(old)) = old { Some(old) } else { None };
            UserChange::between(old, new).iter().map(UserChange::request).collect()
        }
        (Some(Object::Limits(limits)), _) => {
            vec![policy_change(&OwnerKind::Account.named(name), &limits.changes())]
        }
        (None, Some(Object::Account(_))) => vec![account_deletion(name)],
        (None, Some(Object::User(_))) => vec![UserChange::Delete(name.clone()).request()],
        _ => Vec::new(),
    }
}

fn group_of(object: Option<&Object>) -> Option<&SubscriptionGroupConfig> {
    if let Some(Object::Group(group)) = object { Some(group) } else { None }
}

fn topic_of(object: Option<&Object>) -> Option<&TopicConfig> {
    if let Some(Object::Topic(topic)) = object { Some(topic) } else { None }
}

/// The group as a request has it: with changes of attributes.
fn group_update(change: &ObjectChange) -> Option<SubscriptionGroupConfig> {
    let new = group_of(change.new.as_ref())?;
    let SubscriptionGroupConfig { attributes, group_retry_policy, .. } =
        Group::of(new).config(&change.subject.name, group_of(change.old.as_ref()));
    Some(SubscriptionGroupConfig { attributes, group_retry_policy, ..new.clone() })
}

/// The requests for the topics that a group must not read.
fn prohibitions(change: &ObjectChange) -> Vec<Request> {
    let Some(new) = group_of(change.new.as_ref()) else { return Vec::new() };
    let old = group_of(change.old.as_ref()).cloned().unwrap_or_default();
    let group = &new.group_name;
    let mut requests = Vec::new();
    for topic in new.forbidden_topics.difference(&old.forbidden_topics) {
        let readable = Some(false);
        let header = GroupTopicHeader { group: group.clone(), topic: topic.clone(), readable };
        requests.push(Request::with_header(RequestCode::UpdateGroupForbidden, &header));
    }
    requests
}

/// The requests for the topics that a group receives by POP. Brokers accept them only for topics that exist.
fn receive_modes(change: &ObjectChange) -> Vec<Request> {
    let Some(new) = group_of(change.new.as_ref()) else { return Vec::new() };
    let old = group_of(change.old.as_ref()).cloned().unwrap_or_default();
    let group = &new.group_name;
    let mut requests = Vec::new();
    for topic in new.pop_topics.symmetric_difference(&old.pop_topics) {
        let mode =
            if new.pop_topics.contains(topic) { ReceiveMode::Pop } else { ReceiveMode::Pull };
        let body = ReceiveModeBody { consumer_group: group.clone(), mode, topic: topic.clone() };
        requests.push(Request::of(RequestCode::SetReceiveMode).with_body(body.encode()));
    }
    requests
}

/// The topic as a request has it. `None` if only offsets are added.
fn topic_update(change: &ObjectChange) -> Option<AddedTopic> {
    let new = topic_of(change.new.as_ref())?;
    if !change.changes_settings() {
        return None;
    }
    let spec = Topic::of(new).spec(&change.subject.name, topic_of(change.old.as_ref()));
    let settings = TopicConfig { attributes: Default::default(), order: spec.order, ..new.clone() };
    Some(AddedTopic { settings, changes: spec.attributes.unwrap_or_default() })
}

pub(in crate::toolkit) fn add_topics(body: &AddedTopics) -> Request {
    Request::of(RequestCode::AddTopics).with_body(body.encode())
}

fn topic_list<'c>(changes: impl Iterator<Item = &'c ObjectChange>) -> Request {
    let mut body = AddedTopics::default();
    for change in changes {
        body.topics.extend(topic_update(change));
        let topic = TopicName::from(change.subject.name.as_str());
        if !change.modes.broadcast.is_empty() {
            body.modes.broadcast.insert(topic.clone(), change.modes.broadcast.clone());
        }
        if !change.modes.in_order.is_empty() {
            body.modes.in_order.insert(topic.clone(), change.modes.in_order.clone());
        }
        body.readers.entry(topic).or_default().extend(change.starts.keys().cloned());
    }
    add_topics(&body)
}

/// For a broker without ADD_TOPICS. It accepts offsets only in a topic that exists, so a new topic is
/// read-only until its groups have theirs. A consumer moves from offset 0 to the first message.
fn topic_steps(master: &BrokerAt, change: &ObjectChange) -> Vec<Request> {
    let mut offsets = Vec::new();
    for (group, ids) in &change.starts {
        offsets.extend(ids.iter().map(|id| {
            let topic = TopicName::from(change.subject.name.as_str());
            let queue = MessageQueue { topic, broker_name: master.name.clone(), queue_id: *id };
            offset_update(group, &queue, QueueOffset(0))
        }));
    }

    let Some(AddedTopic { settings, changes }) = topic_update(change) else { return offsets };
    let request = |perm: i32, attributes: Option<String>| {
        let spec = TopicSpec { perm, attributes, ..TopicSpec::of(&settings) };
        Request::with_header(
            RequestCode::UpdateAndCreateTopic,
            &spec.header(settings.topic_filter_type),
        )
    };

    let attributes = Some(changes).filter(|changes| !changes.is_empty());
    if offsets.is_empty() || change.old.is_some() || settings.perm & PERM_WRITE == 0 {
        return [request(settings.perm, attributes)].into_iter().chain(offsets).collect();
    }
    let closed = request(settings.perm & !PERM_WRITE, attributes);
    [closed].into_iter().chain(offsets).chain([request(settings.perm, None)]).collect()
}
