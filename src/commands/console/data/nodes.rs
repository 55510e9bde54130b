//! Groups the rows of `rmq cluster list` by broker, and adds the nodes that are missing.

use std::collections::BTreeMap;

use super::history::{History, node_line, node_name};
use rmq_admin::view::BrokerRow;
use rmq_protocol::bodies::snapshots::AbsentBroker;
use rmq_util::clock::TimestampMs;

/// A master or a slave, or a member of a group with failover.
pub struct Node<'r> {
    /// The member, such as `n0`, or the id.
    pub name: String,
    /// `None` if the node is not registered.
    pub row: Option<&'r BrokerRow>,
    pub is_up: bool,
    /// When the node last responded to the console.
    pub last_seen: Option<TimestampMs>,
}

impl Node<'_> {
    pub fn is_master(&self) -> bool {
        self.row.map_or(self.name == "0", |row| row.broker_id == 0)
    }
}

/// The nodes with one broker name.
pub struct Broker<'r> {
    pub name: String,
    pub has_failover: bool,
    pub nodes: Vec<Node<'r>>,
}

impl Broker<'_> {
    /// Number of nodes that do not respond.
    pub fn down(&self) -> usize {
        self.nodes.iter().filter(|node| !node.is_up).count()
    }
}

/// Whether the node is running. A node that rejects the request counts as running.
pub fn is_running(row: &BrokerRow) -> bool {
    row.error.as_ref().is_none_or(|error| !error.unreachable)
}

pub fn brokers<'r>(
    rows: &'r [BrokerRow],
    history: &History,
    vanished: &[AbsentBroker],
) -> Vec<Broker<'r>> {
    let mut by_name: BTreeMap<&str, Vec<&BrokerRow>> =
        vanished.iter().map(|absent| (absent.name.as_str(), Vec::new())).collect();
    for row in rows {
        by_name.entry(&row.broker_name).or_default().push(row);
    }
    by_name.into_iter().map(|(name, rows)| broker(name, &rows, history, vanished)).collect()
}

/// Returns the nodes of the broker `name`, the master first. Expected nodes without a row are added
/// as down: the members of a failover group, or else the master and the vanished slaves.
fn broker<'r>(
    name: &str,
    rows: &[&'r BrokerRow],
    history: &History,
    vanished: &[AbsentBroker],
) -> Broker<'r> {
    let members: Vec<&str> = rows
        .iter()
        .flat_map(|row| &row.group)
        .flat_map(|group| &group.members)
        .map(String::as_str)
        .collect();
    let has_failover = !members.is_empty();

    // The history is used only if a node shows its load to this user, or if no node is registered.
    let is_shown = rows.is_empty() || rows.iter().any(|row| row.load.is_some());
    let seen = if is_shown { history.last_seen(&node_line(name, "")) } else { Vec::new() };
    let node = |name: String, row: Option<&'r BrokerRow>| Node {
        is_up: row.is_some_and(is_running),
        last_seen: seen.iter().find(|(node, _)| *node == name).map(|(_, time)| *time),
        name,
        row,
    };

    // A member that does not respond has no member name in its row. It is added below.
    let named = rows.iter().filter(|row| !has_failover || row.group.is_some());
    let mut nodes: Vec<Node> = named.map(|row| node(node_name(row), Some(row))).collect();

    let ids: Vec<_> = vanished
        .iter()
        .filter(|absent| *absent.name == *name)
        .map(|absent| absent.id.to_string())
        .collect();
    let expected_names =
        if has_failover { members } else { ids.iter().map(String::as_str).chain(["0"]).collect() };
    for expected in expected_names {
        if nodes.iter().all(|node| node.name != expected) {
            nodes.push(node(expected.to_owned(), None));
        }
    }

    nodes.sort_by_key(|node| (!node.is_master(), node.name.clone()));
    Broker { name: name.to_owned(), has_failover, nodes }
}

#[cfg(test)]
mod tests {

    use super::{History, brokers};
    use rmq_admin::servers::outcome::Failure;
    use rmq_admin::view::{BrokerLoad, BrokerRow, GroupPlace};

    #[test]
    fn missing_members_and_masters_are_down() {
        let directory = tempfile::tempdir().unwrap();
        let history = History::open(directory.path().join("history.json"));
        let row = |name: &str, broker_id| BrokerRow {
            cluster: "c".into(),
            broker_name: name.into(),
            broker_id,
            address: String::new(),
            behind_bytes: None,
            group: None,
            load: Some(BrokerLoad::default()),
            error: None,
        };
        let member = |id, name: &str| {
            let members = ["n0", "n1", "n2"].map(str::to_owned).into();
            let group = GroupPlace { member: name.into(), term: 1, members, silent: Vec::new() };
            BrokerRow { group: Some(group), ..row("a", id) }
        };
        let error = Some(Failure { unreachable: true, ..Failure::because("") });
        let rows = [
            member(3, "n2"),
            member(0, "n1"),
            BrokerRow { load: None, error, ..row("a", 1) },
            row("b", 1),
        ];
        let all = brokers(
            &rows,
            &history,
            &[super::AbsentBroker { name: "c".into(), ..Default::default() }],
        );
        let nodes = all.iter().flat_map(|broker| &broker.nodes);
        let states: Vec<_> = nodes.map(|node| (node.name.as_str(), node.is_up)).collect();
        assert_eq!(
            states,
            [("n1", true), ("n0", false), ("n2", true), ("0", false), ("1", true), ("0", false)]
        );
    }
}
