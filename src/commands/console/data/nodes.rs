//! Groups the rows of `rmq cluster list` by broker, and adds the nodes that are missing.

use std::collections::BTreeMap;

use serde_json::Value;

use super::fields::Fields;
use super::history::{History, node_line, node_name};
use crate::engine::util::clock::TimestampMs;
use crate::engine::util::generics::SortIndirect;

/// A slave that has left counts as missing for this time. Nothing shows whether it should return.
const REMEMBERED_MS: i64 = 3_600_000;

/// A master or a slave, or a member of a group with failover.
pub struct Node<'r> {
    /// The member, such as `n0`, or the id.
    pub name: String,
    /// `None` if the node is not registered.
    pub row: Option<&'r Value>,
    pub is_up: bool,
    /// When the console has last seen the node answer.
    pub last_seen: Option<TimestampMs>,
}

impl Node<'_> {
    pub fn is_master(&self) -> bool {
        self.row.map_or(self.name == "0", |row| row["brokerId"] == 0)
    }
}

/// The nodes with one broker name.
pub struct Broker<'r> {
    pub name: &'r str,
    pub has_failover: bool,
    pub nodes: Vec<Node<'r>>,
}

impl Broker<'_> {
    /// Number of nodes that do not answer.
    pub fn down(&self) -> usize {
        self.nodes.iter().filter(|node| !node.is_up).count()
    }
}

pub fn brokers<'r>(rows: &'r [Value], history: &History) -> Vec<Broker<'r>> {
    let mut by_name: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for row in rows {
        by_name.entry(row.text("brokerName")).or_default().push(row);
    }
    by_name.into_iter().map(|(name, rows)| broker(name, &rows, history)).collect()
}

fn broker<'r>(name: &'r str, rows: &[&'r Value], history: &History) -> Broker<'r> {
    let members: Vec<&str> = rows.iter().flat_map(|row| row.texts("group.members")).collect();
    let has_failover = !members.is_empty();
    let is_shown = rows.iter().any(|row| row.has("load"));
    let seen = if is_shown { history.last_seen(&node_line(name, "")) } else { Vec::new() };
    let node = |name: String, row: Option<&'r Value>| Node {
        // A broker that refuses the request runs.
        is_up: row.is_some_and(|row| row["error"]["unreachable"] != true),
        last_seen: seen.iter().find(|(node, _)| *node == name).map(|(_, time)| *time),
        name,
        row,
    };
    // A member that does not answer cannot name itself. It is added below.
    let named = rows.iter().filter(|row| !has_failover || row.has("group"));
    let mut nodes: Vec<Node> = named.map(|row| node(node_name(row), Some(row))).collect();
    let recent = seen.iter().filter(|(_, time)| TimestampMs::now().since(*time) < REMEMBERED_MS);
    let ids = recent.map(|(id, _)| id.as_str()).filter(|id| id.parse::<i64>().is_ok());
    for expected in if has_failover { members } else { ids.chain(["0"]).collect() } {
        if nodes.iter().all(|node| node.name != expected) {
            nodes.push(node(expected.to_owned(), None));
        }
    }
    nodes.order_by_key(|node| (!node.is_master(), node.name.clone()));
    Broker { name, has_failover, nodes }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{History, brokers};

    #[test]
    fn missing_members_and_masters_are_down() {
        let directory = tempfile::tempdir().unwrap();
        let history = History::open(directory.path().join("history.json"));
        let member = |id, name| {
            let group = json!({ "member": name, "members": ["n0", "n1", "n2"] });
            json!({ "brokerName": "a", "brokerId": id, "group": group, "load": {} })
        };
        let rows = [
            member(3, "n2"),
            member(0, "n1"),
            json!({ "brokerName": "a", "brokerId": 1, "error": { "unreachable": true } }),
            json!({ "brokerName": "b", "brokerId": 1, "load": {} }),
        ];
        let all = brokers(&rows, &history);
        let nodes = all.iter().flat_map(|broker| &broker.nodes);
        let states: Vec<_> = nodes.map(|node| (node.name.as_str(), node.is_up)).collect();
        assert_eq!(states, [("n1", true), ("n0", false), ("n2", true), ("0", false), ("1", true)]);
    }
}
