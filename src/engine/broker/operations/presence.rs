//! Adds clients to their consumer and producer groups, and removes them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::caller::Refusal;
use crate::Broker;
use crate::filter::filters::Filters;
use crate::state::catalog::SYS_FLAG_UNIT_SUB;
use crate::state::catalog::reading_modes::{ReadingMode, SeenMode};
use crate::state::catalog::system_topics::{PERM_READ_WRITE, plain_topic};
use crate::state::online::broadcasters::{KnownQueues, Position, Subscriptions};
use crate::state::online::consumers::Consumers;
use crate::state::online::members::Member;
use crate::state::waiting::busy::{OVERLOAD, busy};
use rmq_protocol::bodies::groups::connections::ConsumerConnection;
use rmq_protocol::bodies::groups::heartbeat::{ConsumerData, MessageModel, ProducerData};
use rmq_protocol::bodies::growing::GroupModes;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::names::{GroupName, TopicName, retry_topic};
use rmq_remoting::connection::Connection;
use rmq_util::clock::TimestampMs;

/// Clients are dropped after this long without a heartbeat (`CHANNEL_EXPIRED_TIMEOUT`).
pub const SILENCE_LIMIT: Duration = Duration::from_secs(120);

/// How long a consumer stays a member after its relayed connection has ended. Java clients send a
/// heartbeat every 30 s.
const NEXT_HEARTBEAT: Duration = Duration::from_secs(35);

/// Adds `member` to the consumer `groups` and to the groups of `producers`. Creates all missing groups,
/// and then all missing retry topics, in one step each, because every write replaces a whole file.
/// Blocks.
pub fn join(
    broker: &Broker,
    member: &Member,
    groups: Vec<ConsumerData>,
    producers: &[ProducerData],
) -> Result<(), Refusal> {
    let budget = &broker.consumers.room_for(&groups).ok_or_else(|| busy(OVERLOAD))?;
    let config = broker.config();
    let names: Vec<&str> = groups.iter().map(|group| group.group_name.as_str()).collect();
    let settings = broker.groups.get_or_create_all(&config, &names);

    let retry_topics = groups.iter().zip(&settings).filter_map(|(group, settings)| {
        let flag = if group.unit_mode { SYS_FLAG_UNIT_SUB } else { 0 };
        let queues = settings.as_ref()?.retry_queue_nums;
        let topic = plain_topic(retry_topic(&group.group_name), queues, PERM_READ_WRITE);
        Some(TopicConfig { topic_sys_flag: flag, ..topic })
    });

    // The name servers should know the retry topics before the client gets its response: a client
    // that finds no route asks again only after 30 s.
    broker.announcer().create_all(retry_topics.collect());

    let connection = &member.connection;
    broker.broadcasters.record(connection.id(), broadcast_queues(broker, connection, &groups));

    let now = TimestampMs::now();
    for (group, settings) in groups.into_iter().zip(settings) {
        let notify = config.notify_consumer_ids_changed_enable
            && settings.is_none_or(|settings| settings.notify_consumer_ids_changed_enable);
        // Filters come first, so that no pull with the new subscription uses the old expression.
        broker.filters.register(&group.group_name, &group.subscription_data_set, now);
        // In a failover group, the heartbeat ends the forced rebalance of a consumer whose member
        // has failed (`cut_off.rs`).
        if let Some(place) = broker.group.get() {
            place.cut_off.heard(&group.group_name, &member.client_id, Instant::now());
        }
        if group.message_model == MessageModel::Broadcasting {
            let topics = group.subscription_data_set.iter().map(|wanted| &wanted.topic);
            record_mode(broker, &group.group_name, topics, ReadingMode::Broadcast);
        }
        broker.consumers.register(member.clone(), group, budget, notify);
    }

    for group in producers {
        broker.producers.register(member.clone(), &group.group_name);
    }

    // If the connection closed while the heartbeat waited for a thread, `leave` has already run
    // for it and must run again to remove the new members.
    if member.connection.is_closed() {
        disconnected(broker, &member.connection);
    }
    Ok(())
}

/// The present queues of the topics that the broadcasting ones among `groups` subscribe to. Empty on a slave,
/// which cannot tell which queues a member has begun on the master.
fn broadcast_queues(
    broker: &Broker,
    connection: &Connection,
    groups: &[ConsumerData],
) -> Subscriptions {
    let mut all = Subscriptions::new();
    let mut add = |group: GroupName, topic: TopicName, at_start, position| {
        let queues = KnownQueues { at_start, begun: BTreeSet::new(), position };
        all.entry(group).or_default().insert(topic, queues);
    };
    let counts = |group: &&ConsumerData| {
        group.message_model == MessageModel::Broadcasting && !broker.config().is_slave()
    };
    for ConsumerData { group_name: group, subscription_data_set, .. } in
        groups.iter().filter(counts)
    {
        for topic in subscription_data_set.iter().map(|wanted| &wanted.topic) {
            let queues = broker.topics.get(topic).map_or(0, |settings| settings.read_queue_nums);
            add(group.clone(), topic.clone(), queues, Position::Missing);

            // The member moves into its namespace when that gets the topic.
            if let Some(namespace) = connection.namespace.get()
                && namespace.plain(topic).is_none()
            {
                let position = if queues > 0 { Position::Foreign } else { Position::Missing };
                add(namespace.full(group).into(), namespace.full(topic).into(), 0, position);
            }
        }
    }
    all
}

/// Remembers that `group` reads `topics` in `mode`. Ignores topics that this broker does not have.
pub fn record_mode<'t>(
    broker: &Broker,
    group: &GroupName,
    topics: impl Iterator<Item = &'t TopicName>,
    mode: ReadingMode,
) {
    if broker.groups.get(group).is_none() {
        return;
    }
    let known = topics.filter(|topic| broker.topics.get(topic).is_some());
    broker.offsets.record_modes(
        known.map(|topic| SeenMode { topic: topic.clone(), mode, group: group.clone() }).collect(),
    );
}

/// Remembers the `modes` that other masters have seen, and saves them. Blocks.
pub fn adopt_modes(broker: &Broker, modes: &GroupModes) {
    if *modes == GroupModes::default() {
        return;
    }
    let lists =
        [(&modes.broadcast, ReadingMode::Broadcast), (&modes.in_order, ReadingMode::InOrder)];
    for (readers, mode) in lists {
        for (topic, groups) in readers {
            for group in groups {
                record_mode(broker, group, std::iter::once(topic), mode);
            }
        }
    }
    broker.offsets.save_behind(&broker.store);
}

/// Removes a closed connection from all groups. The remaining members are notified if
/// `notifyConsumerIdsChangedEnable` of the broker is on; the setting of the group does not count
/// (`broker.md` 5.6).
pub fn leave(broker: &Broker, connection: &Connection) {
    broker.broadcasters.forget(connection.id());
    broker.producers.closed(connection.id());
    let notify = broker.config().notify_consumer_ids_changed_enable;
    let ended = broker.consumers.closed(connection.id(), notify);
    for group in ended {
        broker.filters.unregister(&group, TimestampMs::now());
    }
}

/// Handles the end of a connection. If another member of the group has relayed it and has not reported
/// that the client has left, the client connects again, and its consumers remain.
pub fn disconnected(broker: &Broker, connection: &Connection) {
    if connection.is_relayed() {
        broker.consumers.keep_closed(connection.id(), until_next_heartbeat());
        broker.broadcasters.forget(connection.id());
        broker.producers.closed(connection.id());
    } else {
        leave(broker, connection);
    }
}

/// Call it after a restart. Running consumers are unknown until they send their next heartbeat.
pub fn await_members(broker: &Broker) {
    let until = broker.pops.now().0.saturating_add(NEXT_HEARTBEAT.as_millis() as i64);
    broker.consumers.awaited_until.get_or_init(|| TimestampMs(until));
}

/// Whether a consumer that this broker does not know may still be running.
pub fn awaits_members(broker: &Broker) -> bool {
    broker.consumers.awaited_until.get().is_some_and(|until| broker.pops.now() < *until)
}

/// The time of a last heartbeat with which a member expires if it misses the next one.
fn until_next_heartbeat() -> Instant {
    let now = Instant::now();
    now.checked_sub(SILENCE_LIMIT - NEXT_HEARTBEAT).unwrap_or(now)
}

/// Adds the members of a group that only the previous leader knew, until their next heartbeat.
/// Otherwise their pulls would be refused.
pub fn inherit(
    consumers: &Consumers,
    filters: &Filters,
    name: &GroupName,
    known: &ConsumerConnection,
) {
    let data = ConsumerData {
        group_name: name.clone(),
        consume_type: known.consume_type,
        message_model: known.message_model,
        consume_from_where: known.consume_from_where,
        subscription_data_set: known.subscription_table.values().cloned().collect(),
        ..ConsumerData::default()
    };

    let Some(budget) = consumers.room_for(std::slice::from_ref(&data)) else { return };
    for client in &known.connection_set {
        let Ok(peer) = client.client_addr.parse() else { continue };
        if consumers.member(name, &client.client_id).is_some() {
            continue;
        }

        // A closed placeholder. The client's next heartbeat replaces a closed connection without
        // counting as a new member.
        let connection = Connection::in_process(peer, peer, Box::new(drop));
        connection.close();
        let member = Member {
            connection,
            client_id: client.client_id.clone(),
            access_key: None,
            language: client.language,
            version: client.version,
            last_seen: until_next_heartbeat(),
        };
        filters.register(name, &data.subscription_data_set, TimestampMs::now());
        // `false`: the group has the same members as before, so no client is notified.
        consumers.register(member, data.clone(), &budget, false);
    }
}
