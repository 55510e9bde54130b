//! Changes the names to which a member of a lite group has subscribed, and where the group reads them.
//! The functions block.

use std::time::{Duration, Instant};

use super::find::{ReadBudget, find, first_stored_since, read};
use super::follow::{read_on, reading_of};
use crate::Broker;
use crate::operations::pop::receive::not_serving;
use crate::operations::state_logs::{backlogs, subscriptions};
use crate::state::lite::Reading;
use crate::state::lite::backlog::Name;
use crate::state::lite::members::{Client, Group, NameSet};
use crate::state::waiting::busy::busy;
use rmq_protocol::bodies::five::lite_settings::{Rewind, Sharing};
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::snapshots::LossCause;
use rmq_protocol::frame::Response;
use rmq_protocol::light::{Digest, LightName};
use rmq_protocol::names::{ClientId, QueueOffset, TopicName};
use rmq_protocol::request::responses::ResponseCode;
use rmq_store::{LightQueue, RefusedReason, StoreError};
use rmq_util::clock::TimestampMs;

/// Longest time for which a move waits until the group has scanned all messages of the parent.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Where a group continues in a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    First,
    End,
    Offset(QueueOffset),
    /// This many messages before the current position of the group.
    Back(i64),
    /// The first message that was stored at this time or later.
    Time(TimestampMs),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionChange {
    /// With a start, the whole group moves there.
    Add(Option<Start>),
    Remove,
    /// The given names replace all subscriptions of the client.
    Replace,
    /// Like `Replace`, with the names that another master had saved at this time. A later change here wins.
    Inherit(TimestampMs),
    Leave,
}

/// A member of a lite group.
pub struct Subscriber<'a> {
    pub broker: &'a Broker,
    pub parent: &'a TopicName,
    pub group: &'a SubscriptionGroupConfig,
    pub client: &'a Client,
}

impl Subscriber<'_> {
    /// Applies `change` to the member's subscriptions of the lite topics `names`, and saves them. If
    /// the broker cannot save, a part of the change may be in force despite the error.
    pub fn change(&self, change: SubscriptionChange, names: &[String]) -> Result<(), Response> {
        if !*self.broker.pops.is_ready.borrow() {
            return Err(not_serving());
        }
        let reading = reading_of(self.broker, self.parent, &self.group.group_name);
        let is_new = reading.saved.lock().is_none();
        if is_new {
            // The next master counts the losses only of groups that it knows to have begun. A
            // failing disk must not keep consumers out, and the regular save tries again.
            backlogs::save(self.broker);
        }

        let digest = |name: &String| LightName::lite(self.parent, name).digest;
        let names: NameSet =
            names.iter().map(|name| (digest(name), name.as_str().into())).collect();
        match (change, self.group.lite_sharing()) {
            (SubscriptionChange::Leave, _) => {
                self.with_members(|members, client_id| members.leave(client_id))
            }
            (SubscriptionChange::Add(_), Sharing::Wildcard) => {
                let remark =
                    "the members of a wildcard group get all lite topics, and cannot choose";
                return Err(Response::refuse(ResponseCode::NoPermission, remark));
            }
            (_, Sharing::Wildcard) => {}
            (SubscriptionChange::Add(start), _) => self.add(&reading, names, start)?,
            (SubscriptionChange::Remove, _) => self.remove(&reading, &names)?,
            (SubscriptionChange::Replace, _) => self.replace(names)?,
            (SubscriptionChange::Inherit(changed_at), _) => self.inherit(names, changed_at)?,
        }

        // The next leader must know the change, but consumers must be able to drain a full disk.
        if !subscriptions::save(self.broker)
            && self.broker.group.get().is_some()
            && self.broker.store.refusal() != Some(RefusedReason::DiskFull)
        {
            return Err(not_serving());
        }
        Ok(())
    }

    /// Passes the members of the group to `change`, with the client id of this member.
    fn with_members<T>(&self, change: impl FnOnce(&mut Group, &ClientId) -> T) -> T {
        let mut all = self.broker.lite.members.lock();
        let members = all.of(&self.group.group_name);
        members.join(self.client, self.broker.store.now());
        change(members, &self.client.id)
    }

    fn subscribed_names(&self) -> Vec<Digest> {
        self.with_members(|members, client_id| {
            members
                .member(client_id)
                .into_iter()
                .flat_map(|member| member.names.keys().copied())
                .collect()
        })
    }

    /// Refuses a member that has `before` names, and would have `after`.
    fn check_quota(&self, before: usize, after: usize) -> Result<(), Response> {
        let refuse = |remark| Err(Response::refuse(ResponseCode::LITE_SUBSCRIPTION_QUOTA, remark));
        let quota = self.group.lite_quota();
        let limit = self.broker.config().max_lite_subscription_count;
        if after <= before {
            return Ok(());
        }
        if after > quota {
            return refuse(format!(
                "a client may subscribe to {quota} lite topics (lite.sub.client.quota)"
            ));
        }
        if (self.broker.lite.members.lock().subscriptions() + after - before) as u64 > limit {
            return refuse(format!(
                "a broker keeps {limit} subscriptions (maxLiteSubscriptionCount)"
            ));
        }
        Ok(())
    }

    /// In an exclusive group: the other members that have a name.
    fn rivals(&self, members: &Group, digest: Digest) -> Vec<Client> {
        if self.group.lite_sharing() != Sharing::Exclusive {
            return Vec::new();
        }
        let clients = members.subscribers(digest).map(|member| &member.client);
        clients.filter(|other| other.id != self.client.id).cloned().collect()
    }

    /// Whether the member has subscribed to a name at the previous master, and not since.
    fn is_inherited(&self, digest: Digest) -> bool {
        self.with_members(|members, client_id| {
            members.member(client_id).is_some_and(|member| !member.has_confirmed(digest))
        })
    }

    /// Subscribes the member to `names`. With `start`, first moves the whole group there in each
    /// name. In an exclusive group, takes the names from their other subscribers and notifies
    /// those.
    fn add(&self, reading: &Reading, names: NameSet, start: Option<Start>) -> Result<(), Response> {
        let subscribed = self.subscribed_names();
        let new = names.keys().filter(|digest| subscribed.binary_search(digest).is_err()).count();
        self.check_quota(subscribed.len(), subscribed.len() + new)?;

        let is_taken_over = |digest: &Digest| {
            self.with_members(|members, _| !self.rivals(members, *digest).is_empty())
        };
        let rewinds = self.group.lite_rewinds(Rewind::AtTakeover);
        let starts = names.keys().filter_map(|digest| {
            if start == Some(Start::End) && self.is_inherited(*digest) {
                // The previous master may have applied another copy of this call.
                return None;
            }
            match start {
                Some(start) => Some((*digest, start)),
                None if rewinds && is_taken_over(digest) => Some((*digest, Start::First)),
                None => None,
            }
        });
        self.move_all(reading, starts.collect())?;

        self.with_members(|members, client_id| {
            for (digest, name) in names {
                for rival in self.rivals(members, digest) {
                    members.unsubscribe(&rival.id, digest);
                    (rival.evict)(&name);
                }
                members.subscribe(client_id, digest, name);
            }
        });
        Ok(())
    }

    fn remove(&self, reading: &Reading, names: &NameSet) -> Result<(), Response> {
        let removed = self.with_members(|members, client_id| {
            Vec::from_iter(
                names.keys().copied().filter(|digest| members.unsubscribe(client_id, *digest)),
            )
        });
        if !self.group.lite_rewinds(Rewind::AtUnsubscription) {
            return Ok(());
        }
        self.move_all(reading, removed.into_iter().map(|digest| (digest, Start::First)).collect())
    }

    /// A name that another member has taken stays with that member, because this client may not
    /// know of the takeover yet.
    fn replace(&self, names: NameSet) -> Result<(), Response> {
        let before = self.subscribed_names();
        self.check_quota(before.len(), names.len())?;
        self.with_members(|members, client_id| {
            for digest in before.into_iter().filter(|digest| !names.contains_key(digest)) {
                members.unsubscribe(client_id, digest);
            }
            for (digest, name) in names {
                for rival in self.rivals(members, digest) {
                    if members.member(&rival.id).is_some_and(|rival| !rival.has_confirmed(digest)) {
                        members.unsubscribe(&rival.id, digest);
                    }
                }
                if self.rivals(members, digest).is_empty() {
                    members.subscribe(client_id, digest, name)
                } else {
                    (self.client.evict)(&name)
                }
            }
        });
        Ok(())
    }

    fn inherit(&self, names: NameSet, changed_at: TimestampMs) -> Result<(), Response> {
        let is_newer = |members: &mut Group, client_id: &ClientId| {
            members.member(client_id).is_none_or(|member| member.changed_at < changed_at)
        };
        if self.with_members(is_newer) {
            self.replace(names)?;
            self.with_members(|members, client_id| {
                members.member(client_id).map(|member| member.changed_at = changed_at)
            });
        }
        Ok(())
    }

    /// Moves the consumer group to a new position in each name, and saves the move.
    fn move_all(&self, reading: &Reading, starts: Vec<(Digest, Start)>) -> Result<(), Response> {
        if starts.is_empty() {
            return Ok(());
        }

        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        let end = self.broker.store.dispatched_to();
        while reading.backlog().read_to < end {
            if Instant::now() >= deadline {
                return Err(busy("the group is still reading the parent topic; try again"));
            }
            self.broker.store.light().wait_until_covered(end, deadline);
            read_on(self.broker, reading).map_err(|error| busy(error.without_paths()))?;
        }

        for (digest, start) in &starts {
            move_to(self.broker, reading, *digest, *start)
                .map_err(|error| busy(error.without_paths()))?;
        }
        self.broker.lite.offer(&reading.group, starts.iter().map(|(digest, _)| *digest));
        if backlogs::save(self.broker) { Ok(()) } else { Err(not_serving()) }
    }
}

/// The offset of the first message of `queue` that is not finished.
pub fn position(queue: &LightQueue<'_>, name: Option<Name>) -> Result<QueueOffset, StoreError> {
    let first = name.map(|name| queue.first(|message| message.at >= name.from)).transpose()?;
    Ok(first.flatten().map_or(queue.head.end, |first| first.offset))
}

/// Moves the group to `start` in one name, and enters the skipped messages into the ledger. Does
/// nothing if the name has no queue.
fn move_to(
    broker: &Broker,
    reading: &Reading,
    digest: Digest,
    start: Start,
) -> Result<(), StoreError> {
    let _guard = reading.read_lock.lock();
    let light = LightName { parent: &reading.parent, digest };
    let (before, read_to) = {
        let backlog = reading.backlog();
        (backlog.name(digest), backlog.read_to)
    };
    let Some(queue) = broker.store.light().queue(light, read_to)? else { return Ok(()) };

    let offset = match start {
        Start::First => QueueOffset(0),
        Start::End => queue.head.end,
        Start::Offset(offset) => offset,
        Start::Time(time) => first_stored_since(broker, &queue, time)?,
        Start::Back(count) => position(&queue, before)?.plus(count.saturating_neg()),
    };

    let after = unfinished_from(broker, light, &queue, offset)?;
    let count = |name: Option<Name>| name.map_or(0, |name| name.count);
    let Some(mut backlog) = reading.live_backlog() else { return Ok(()) };
    let skipped = count(backlog.name(digest)).saturating_sub(count(after));
    broker.loss_counter().count_in_lite_topics(reading, LossCause::Skipped, skipped);
    backlog.replace(digest, after);
    // Allows the next commit to lower the group's offsets in the parent.
    backlog.is_rewound |= after.is_some();
    Ok(())
}

/// The messages of `queue` from `offset` on, as far as they exist.
fn unfinished_from(
    broker: &Broker,
    light: LightName<'_>,
    queue: &LightQueue<'_>,
    offset: QueueOffset,
) -> Result<Option<Name>, StoreError> {
    let Some(first) = queue.first(|message| message.offset >= offset)? else { return Ok(None) };
    let count = u32::try_from(queue.head.end.since(first.offset)).unwrap_or(u32::MAX);
    let requested = Name::new(first.at, queue.head.last_at, Default::default(), count);
    let found = find(broker, light, &requested, ReadBudget::ONE)?;
    let Some(first) = found.messages.first() else { return Ok(None) };
    let newest_queue = read(broker, requested.last)?.map_or(first.queue, |last| last.queue);
    Ok(Some(Name::new(first.at, requested.last, newest_queue, count - found.gone.count)))
}
