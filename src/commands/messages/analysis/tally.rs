//! Counts the messages of a topic, in memory that does not grow with their number.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};

use hdrhistogram::Histogram;

use super::frequent::{Amount, Frequent};
use super::report::{Analysis, LargeMessage, Producer, Ranking, Share, Sizes};
use rmq_protocol::message::properties::{property, property_values};
use rmq_protocol::message::received::{ReceivedMessage, split_keys};
use rmq_protocol::names::{ClientId, GroupName, MessageQueue, TopicName};
use rmq_util::clock::TimestampMs;

/// Bytes of a key, tag or value by which it is told from others.
const MAX_VALUE_LEN: usize = 200;

/// The connected producers by their addresses.
pub(super) type Connections = HashMap<SocketAddr, (ClientId, Vec<GroupName>)>;

pub(super) struct Tally {
    /// Length of the lists in the result.
    top: usize,
    total: Amount,
    /// The first and the last store time.
    times: Option<(TimestampMs, TimestampMs)>,
    sizes: Histogram<u64>,
    /// The largest one first.
    largest: Vec<LargeMessage>,
    connections: Frequent<SocketAddr>,
    hosts: Frequent<IpAddr>,
    queues: Frequent<MessageQueue>,
    keys: Frequent<String>,
    tags: Frequent<String>,
    values: Frequent<String>,
}

impl Tally {
    pub(super) fn new(top: usize) -> Self {
        Self {
            top,
            total: Amount::default(),
            times: None,
            sizes: Histogram::new_with_max(u32::MAX.into(), 3).expect("the bounds are valid"),
            largest: Vec::new(),
            connections: Frequent::default(),
            hosts: Frequent::default(),
            queues: Frequent::default(),
            keys: Frequent::default(),
            tags: Frequent::default(),
            values: Frequent::default(),
        }
    }

    /// Counts `message`, whose body had `bytes` before it was decoded. `values` are the results of `--by`.
    pub(super) fn add(
        &mut self,
        queue: &MessageQueue,
        message: &ReceivedMessage,
        bytes: u64,
        values: &[Vec<u8>],
    ) {
        let time = message.store_timestamp;
        self.times = Some(
            self.times.map_or((time, time), |(first, last)| (first.min(time), last.max(time))),
        );
        self.total.add(bytes);
        self.sizes.saturating_record(bytes);
        self.connections.add(&canonical(message.born_host), bytes);
        self.hosts.add(&message.born_host.ip().to_canonical(), bytes);
        self.queues.add(queue, bytes);
        // One pass over the properties.
        let [keys, tag] = property_values(&message.properties, [property::KEYS, property::TAGS]);
        split_keys(keys.unwrap_or_default()).for_each(|key| self.keys.add(&*shortened(key), bytes));
        tag.into_iter().for_each(|tag| self.tags.add(&*shortened(tag), bytes));
        for value in values {
            self.values.add(&*shortened(&String::from_utf8_lossy(value)), bytes);
        }

        if self.largest.get(self.top - 1).is_none_or(|smallest| bytes > smallest.bytes) {
            let place = self.largest.partition_point(|other| other.bytes >= bytes);
            let key = message.keys().next().map(|key| shortened(key).into_owned());
            self.largest.insert(
                place,
                LargeMessage { bytes, msg_id: message.message_id(), key, store_timestamp: time },
            );
            self.largest.truncate(self.top);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.total.messages == 0
    }

    pub(super) fn into_analysis(
        self,
        topic: TopicName,
        connected: &Connections,
        has_values: bool,
    ) -> Analysis {
        let Self { top, total, times, .. } = self;
        // A shorter time would exaggerate the rate of a few messages.
        let seconds =
            times.map_or(1.0, |(first, last)| (last.since(first) as f64 / 1000.0).max(1.0));
        let share = |value: String, amount: Amount| Share {
            value,
            messages: amount.messages,
            bytes: amount.bytes,
            per_second: amount.messages as f64 / seconds,
            bytes_per_second: amount.bytes as f64 / seconds,
            share: amount.messages as f64 / total.messages as f64,
            is_exact: amount.missed == 0,
        };
        let ranking = |frequent: Frequent<String>| Ranking {
            distinct: frequent.distinct(),
            top: frequent
                .into_sorted()
                .into_iter()
                .take(top)
                .map(|(value, amount)| share(value, amount))
                .collect(),
        };

        let mut producers = producers(self.hosts, self.connections, connected);
        producers.sort_by_key(|(_, _, amount)| std::cmp::Reverse(weight(amount, &total)));
        let producers = producers.into_iter().map(|(host, client, amount)| {
            let (client_id, groups) = client.cloned().unzip();
            Producer {
                share: share(host.to_string(), amount),
                client_id,
                groups: groups.unwrap_or_default(),
            }
        });
        let producers = Vec::from_iter(producers);

        let distinct = self.queues.distinct();
        let queues = self.queues.into_sorted().into_iter().take(top).map(|(queue, amount)| {
            share(format!("{}:{}", queue.broker_name, queue.queue_id), amount)
        });
        let largest = self.largest.first().map_or(0, |largest| largest.bytes);
        let size = |quantile| self.sizes.value_at_quantile(quantile).min(largest);
        Analysis {
            topic,
            messages: total.messages,
            bytes: total.bytes,
            first: times.map(|(first, _)| first),
            last: times.map(|(_, last)| last),
            per_second: total.messages as f64 / seconds,
            sizes: times.map(|_| Sizes {
                median: size(0.5),
                p90: size(0.9),
                p99: size(0.99),
                max: largest,
            }),
            largest: self.largest,
            more_producers: producers.len().saturating_sub(top),
            producers: producers.into_iter().take(top).collect(),
            queues: Ranking { distinct, top: queues.collect() },
            keys: ranking(self.keys),
            tags: ranking(self.tags),
            values: has_values.then(|| ranking(self.values)),
        }
    }
}

/// The larger one of the shares of `amount` in the messages and the bytes, times a constant. A topic can be
/// flooded with many messages, or with large ones.
fn weight(amount: &Amount, total: &Amount) -> u128 {
    let of_messages = u128::from(amount.messages) * u128::from(total.bytes.max(1));
    of_messages.max(u128::from(amount.bytes) * u128::from(total.messages))
}

type Client = (ClientId, Vec<GroupName>);

/// The amount of each connected client, and of the remaining messages of each host. A client has a connection to
/// each broker.
fn producers(
    hosts: Frequent<IpAddr>,
    connections: Frequent<SocketAddr>,
    connected: &Connections,
) -> Vec<(IpAddr, Option<&Client>, Amount)> {
    let mut amounts = BTreeMap::from_iter(
        hosts.into_sorted().into_iter().map(|(host, amount)| ((host, None), amount)),
    );
    for (address, amount) in connections.into_sorted() {
        let Some(client) = connected.get(&address) else { continue };
        if let Some(rest) = amounts.get_mut(&(address.ip(), None)) {
            rest.messages = rest.messages.saturating_sub(amount.messages);
            rest.bytes = rest.bytes.saturating_sub(amount.bytes);
        }
        let sum = amounts.entry((address.ip(), Some(client))).or_default();
        sum.messages += amount.messages;
        sum.bytes += amount.bytes;
        sum.missed += amount.missed;
    }
    let producers = amounts.into_iter().filter(|(_, amount)| amount.messages > 0);
    producers.map(|((host, client), amount)| (host, client, amount)).collect()
}

pub(super) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

fn shortened(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_VALUE_LEN {
        return text.into();
    }
    format!("{}...", &text[..text.floor_char_boundary(MAX_VALUE_LEN)]).into()
}
