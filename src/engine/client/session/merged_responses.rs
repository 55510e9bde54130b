//! Merges the responses of several name servers. The result contains everything that any of them knows.
//!
//! Name servers do not synchronize with each other. Their data differs if a broker registers with only some
//! of them, or if one of them has just started.

use std::collections::BTreeMap;

use crate::error::{ClientError, Result, unreadable_body};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::lists::{KvTable, TopicList};
use rmq_protocol::bodies::route::{ClusterInfo, QueueData, TopicRouteData};
use rmq_protocol::frame::Frame;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

pub struct NamesrvResponse {
    pub address: String,
    pub frame: Frame,
}

/// The responses of all name servers to one request.
pub struct NamesrvResponses {
    pub request: RequestCode,
    /// Never empty. Where responses contradict each other, the earlier one wins.
    pub each: Vec<NamesrvResponse>,
}

impl NamesrvResponses {
    /// Merges the bodies of the successful responses. Fails if there is none.
    pub fn body<B: Merge>(&self) -> Result<B> {
        let mut merged: Option<B> = None;
        for NamesrvResponse { address, frame } in self.successes() {
            let body = B::decode(frame.body()).map_err(unreadable_body(self.request, address))?;
            match &mut merged {
                Some(merged) => merged.merge(body),
                None => merged = Some(body),
            }
        }
        merged.ok_or_else(|| self.refusal())
    }

    pub fn successes(&self) -> impl Iterator<Item = &NamesrvResponse> {
        self.each.iter().filter(|response| response.frame.response_code() == ResponseCode::Success)
    }

    /// Returns the error for the case that no response is a success.
    pub fn refusal(&self) -> ClientError {
        let NamesrvResponse { address, frame } = &self.each[0];
        ClientError::refused(self.request, frame, address, None)
    }

    pub fn all_have_code(&self, code: ResponseCode) -> bool {
        self.each.iter().all(|response| response.frame.response_code() == code)
    }

    /// The addresses of the name servers that have responded, as a list for an error.
    pub fn addresses(&self) -> String {
        let mut addresses =
            Vec::from_iter(self.each.iter().map(|response| response.address.as_str()));
        addresses.sort_unstable();
        addresses.join(";")
    }
}

/// A response body into which the body from another name server can be merged.
pub trait Merge: Body {
    fn merge(&mut self, other: Self);
}

impl Merge for ClusterInfo {
    fn merge(&mut self, other: Self) {
        for (name, broker) in other.broker_addr_table {
            match self.broker_addr_table.get_mut(&name) {
                Some(known) => merge_addresses(&mut known.broker_addrs, broker.broker_addrs),
                None => drop(self.broker_addr_table.insert(name, broker)),
            }
        }
        for (cluster, mut names) in other.cluster_addr_table {
            let known = self.cluster_addr_table.entry(cluster).or_default();
            names.retain(|name| !known.contains(name));
            known.extend(names);
        }
    }
}

impl Merge for TopicRouteData {
    fn merge(&mut self, other: Self) {
        for broker in other.broker_datas {
            match self.broker_datas.iter_mut().find(|known| known.broker_name == broker.broker_name)
            {
                Some(known) => merge_addresses(&mut known.broker_addrs, broker.broker_addrs),
                None => self.broker_datas.push(broker),
            }
        }

        // Of two versions of a topic on one broker, the wider one counts, so that no queue is missed.
        let width =
            |queues: &QueueData| (queues.read_queue_nums, queues.perm, queues.write_queue_nums);
        for queues in other.queue_datas {
            match self.queue_datas.iter_mut().find(|known| known.broker_name == queues.broker_name)
            {
                Some(known) if width(&queues) > width(known) => *known = queues,
                Some(_) => {}
                None => self.queue_datas.push(queues),
            }
        }

        self.order_topic_conf = self.order_topic_conf.take().or(other.order_topic_conf);
        for (broker, queues) in other.absent_queues {
            let known = self.absent_queues.entry(broker).or_default();
            *known = queues.max(*known);
        }
        for (broker, mapping) in other.topic_queue_mapping_by_broker.unwrap_or_default() {
            let mappings = self.topic_queue_mapping_by_broker.get_or_insert_default();
            mappings.entry(broker).or_insert(mapping);
        }
    }
}

impl Merge for TopicList {
    fn merge(&mut self, other: Self) {
        self.topic_list.extend(other.topic_list);
        self.topic_list.sort();
        self.topic_list.dedup();
    }
}

impl Merge for KvTable {
    fn merge(&mut self, other: Self) {
        for (key, value) in other.table {
            self.table.entry(key).or_insert(value);
        }
    }
}

/// Adds the broker ids that `known` lacks. A node that has become the master keeps only that id.
fn merge_addresses(known: &mut BTreeMap<i64, String>, other: BTreeMap<i64, String>) {
    for (id, address) in other {
        let has_lower_id = known.range(..id).any(|(_, known_address)| *known_address == address);
        if known.contains_key(&id) || has_lower_id {
            continue;
        }
        known.retain(|_, known_address| *known_address != address);
        known.insert(id, address);
    }
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, merge_addresses};

    fn merged(known: &[(i64, &str)], other: &[(i64, &str)]) -> Vec<String> {
        let table = |nodes: &[(i64, &str)]| {
            BTreeMap::from_iter(nodes.iter().map(|(id, address)| (*id, address.to_string())))
        };
        let mut known = table(known);
        merge_addresses(&mut known, table(other));
        known.iter().map(|(id, address)| format!("{id}={address}")).collect()
    }

    #[test]
    fn each_node_appears_once_with_its_lowest_id() {
        assert_eq!(merged(&[(0, "m")], &[(1, "s")]), ["0=m", "1=s"]);
        assert_eq!(merged(&[(1, "s")], &[(0, "s")]), ["0=s"]);
        assert_eq!(merged(&[(0, "s")], &[(0, "m"), (1, "s")]), ["0=s"]);
    }
}
