//! Gives a cluster another number of masters and copies than its topology has. Performs no I/O.
//!
//! A reshaped cluster keeps its topology, and lists all its brokers in [`Spec::conf`]. The position in
//! that list determines the ports of a broker. New brokers are appended, so running ones are not
//! affected.

use super::slots::{NodeSlot, letter, member};
use super::spec::{ConfFile, PlanError, Spec, Topology};
use rmq_broker::config::BrokerRole;

/// Maximum number of brokers in a reshaped cluster. With ten ports each, they fit between the
/// ports of two clusters.
const MAX_BROKERS: u16 = 9;

/// Whether a send waits for a slave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replication {
    Async,
    Sync,
}

/// The changes to a shape that a user has requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShapeChange {
    pub masters: Option<u16>,
    pub copies: Option<u16>,
    pub replication: Option<Replication>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shape {
    /// Masters, or failover groups.
    masters: u16,
    /// Brokers that have each message, including the master.
    copies: u16,
    /// `None` for failover groups.
    replication: Option<Replication>,
}

impl Replication {
    fn name(self) -> &'static str {
        match self {
            Self::Async => "async",
            Self::Sync => "sync",
        }
    }
}

impl Shape {
    fn of(slots: &[NodeSlot]) -> Self {
        let copies = slots.iter().filter(|slot| slot.broker_name == slots[0].broker_name).count();
        let replication = match slots.first() {
            Some(NodeSlot { broker_id: None, .. }) => None,
            Some(NodeSlot { role: BrokerRole::SyncMaster, .. }) => Some(Replication::Sync),
            _ => Some(Replication::Async),
        };
        Self { masters: (slots.len() / copies.max(1)) as u16, copies: copies as u16, replication }
    }

    fn changed(self, change: ShapeChange) -> Result<Self, PlanError> {
        let masters = change.masters.unwrap_or(self.masters);
        let copies = change.copies.unwrap_or(self.copies);
        let brokers = masters.saturating_mul(copies);
        if !(1..=MAX_BROKERS).contains(&brokers) {
            let expected = format!("1 to {MAX_BROKERS}");
            return Err(invalid("the number of brokers", &expected, &brokers.to_string()));
        }

        let replication = match (self.replication, change.replication, copies) {
            (None, None, _) => None,
            (None, Some(requested), _) => {
                return Err(invalid("--replication", "left out with dledger", requested.name()));
            }
            (Some(_), Some(Replication::Sync), 1) => {
                return Err(invalid("--copies", "at least 2 with --replication sync", "1"));
            }
            // A synchronous master without a slave would fail every send.
            (Some(_), _, 1) => Some(Replication::Async),
            (Some(known), requested, _) => requested.or(Some(known)),
        };
        Ok(Self { masters, copies, replication })
    }

    /// Returns all masters, then the first slave of each master, and so on.
    fn brokers(self) -> Vec<ConfFile> {
        let mut brokers = Vec::new();
        for copy in 0..self.copies {
            for master in 0..self.masters {
                brokers.push(match self.replication {
                    Some(replication) => replica(master, copy, replication),
                    None => member(master, copy),
                });
            }
        }
        brokers
    }
}

/// A master, which is copy 0, or a slave.
fn replica(master: u16, copy: u16, replication: Replication) -> ConfFile {
    let name = format!("broker-{}", letter(master));
    let role = match (copy, replication) {
        (0, Replication::Async) => BrokerRole::AsyncMaster,
        (0, Replication::Sync) => BrokerRole::SyncMaster,
        _ => BrokerRole::Slave,
    };
    let node = match copy {
        0 => name.clone(),
        1 => format!("{name}-s"),
        _ => format!("{name}-s{copy}"),
    };
    let id = copy.to_string();
    ConfFile::of(
        &node,
        &[("brokerName", &name), ("brokerId", &id), ("brokerRole", &role.to_string())],
    )
}

pub(super) fn invalid(what: &str, expected: &str, found: &str) -> PlanError {
    PlanError::Value {
        key: what.to_owned(),
        expected: expected.to_owned(),
        found: found.to_owned(),
    }
}

impl Spec {
    /// Applies `change`. Brokers of the `earlier` settings keep their order.
    pub(super) fn reshape(&mut self, change: ShapeChange, earlier: &Self) -> Result<(), PlanError> {
        if change == ShapeChange::default() {
            return Ok(());
        }
        if self.topology == Topology::Folder {
            return Err(invalid("the topology", "named with --topology to change it", "conf"));
        }

        self.check()?;
        let order = if self.topology == earlier.topology { earlier.slots() } else { self.slots() }?;
        let shape = Shape::of(&self.slots()?).changed(change)?;
        if self.topology == Topology::Group {
            self.nodes = shape.copies;
        }

        self.conf.clear();
        if shape != Shape::of(&self.slots()?) {
            self.conf = shape.brokers();
            self.conf.sort_by_key(|broker| {
                order.iter().position(|slot| slot.node == broker.node()).unwrap_or(usize::MAX)
            });
        }
        Ok(())
    }

    /// Returns the shape if it differs from the shape of the topology.
    fn custom_shape(&self) -> Option<Shape> {
        let is_reshaped = self.topology != Topology::Folder && !self.conf.is_empty();
        if !is_reshaped {
            return None;
        }
        self.slots().ok().map(|slots| Shape::of(&slots))
    }

    /// Names the layout in the style of Apache's folders, for example `3m-3s-sync`.
    pub(super) fn layout_name(&self) -> String {
        match self.custom_shape() {
            None => self.topology.name().to_owned(),
            Some(Shape { masters, replication: None, .. }) => format!("{masters}m-dledger"),
            Some(Shape { masters, copies: 1, .. }) => format!("{masters}m-noslave"),
            Some(Shape { masters, copies, replication: Some(replication) }) => {
                format!("{masters}m-{}s-{}", masters * (copies - 1), replication.name())
            }
        }
    }

    /// The options of `rmq up` that give a cluster this layout.
    pub fn layout_options(&self) -> String {
        let topology = format!("--topology {}", self.topology.name());
        match (self.topology, self.custom_shape()) {
            (Topology::Folder, _) => "--conf DIR".to_owned(),
            (Topology::Group, None) => format!("{topology} --copies {}", self.nodes),
            (_, None) => topology,
            (_, Some(Shape { masters, copies, replication })) => {
                let sizes = format!("{topology} --masters {masters} --copies {copies}");
                match replication {
                    Some(mode) if copies > 1 => format!("{sizes} --replication {}", mode.name()),
                    _ => sizes,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Replication, ShapeChange, Spec, Topology};
    use crate::{Plan, PlanError};

    fn named(topology: Topology) -> Spec {
        Spec { topology, ..Spec::new("test", "/test") }
    }

    fn reshaped(spec: &Spec, masters: u16, copies: Option<u16>) -> Result<Spec, PlanError> {
        let change = ShapeChange { masters: Some(masters), copies, replication: None };
        let mut changed = spec.clone();
        changed.reshape(change, spec).map(|()| changed)
    }

    #[test]
    fn growing_leaves_the_nodes_of_every_topology_as_they_are() {
        let names = ["3m-noslave", "3m-noslave", "3m-3s-async", "3m-3s-sync", "3m-dledger"];
        for (topology, name) in Topology::NAMES.iter().zip(names) {
            let small = named(topology.parse().unwrap());
            let medium = reshaped(&small, 3, None).unwrap();
            let large = reshaped(&medium, 3, Some(3)).unwrap();
            assert_eq!(medium.layout_name(), name);
            let [small, medium, large] =
                [small, medium, large].map(|spec| Plan::new(&spec).unwrap());
            assert!(medium.nodes.starts_with(&small.nodes), "{topology}");
            assert!(large.nodes.starts_with(&medium.nodes), "{topology}");
            assert_eq!(large.nodes.len(), 10);
        }
    }

    #[test]
    fn the_members_of_a_second_group_know_only_each_other() {
        let plan = Plan::new(&reshaped(&named(Topology::Group), 2, None).unwrap()).unwrap();
        let peers = "dLegerPeers=n0-127.0.0.1:10942;n1-127.0.0.1:10952;n2-127.0.0.1:10962\n";
        assert!(plan.node("broker-b-n1").unwrap().config_text.contains(peers));
    }

    #[test]
    fn no_synchronous_master_is_left_without_a_slave() {
        let alone = reshaped(&named(Topology::TwoMastersTwoSlavesSync), 1, Some(1)).unwrap();
        assert!(Plan::new(&alone).unwrap().nodes[1].config_text.contains("=ASYNC_MASTER"));
        let sync = ShapeChange { replication: Some(Replication::Sync), ..ShapeChange::default() };
        assert!(alone.clone().reshape(sync, &alone).is_err());
    }

    #[test]
    fn the_number_of_brokers_is_bounded() {
        for (masters, copies) in [(0, 1), (1, 0), (5, 2), (u16::MAX, u16::MAX)] {
            assert!(reshaped(&named(Topology::Single), masters, Some(copies)).is_err());
        }
    }
}
