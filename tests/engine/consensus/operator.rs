//! Changes the tables of a simulated leader, and checks later that each confirmed change holds.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rmq_consensus::local::Work;

use super::group::Node;
use super::settings::Table::{self, Accounts, Groups, Ledger, Moves, Topics, Users};

#[derive(Default)]
pub struct Operator {
    changes: usize,
    /// A name whose last change was not confirmed is left out.
    confirmed: Arc<Mutex<BTreeMap<(Table, String), Confirmed>>>,
}

struct Confirmed {
    exists: bool,
    term: u64,
}

impl Operator {
    pub fn act(&mut self, leader: &Node, random: &mut StdRng) {
        self.changes += 1;
        let table =
            *[Topics, Topics, Groups, Users, Accounts, Ledger, Moves].choose(random).unwrap();
        let removes = random.random_ratio(1, 3) && !matches!(table, Ledger | Moves);
        let removed = if removes { self.take_existing(table, random) } else { None };
        let exists = removed.is_none();
        let name = removed.unwrap_or_else(|| format!("name-{:04}", self.changes));
        tracing::info!(id = leader.log.member, ?table, name, exists, "change");
        if leader.log.settings.change(table, &name, exists) {
            let confirmed = self.confirmed.clone();
            let leadership = leader.leadership.clone();
            let report = Box::new(move || {
                let term = leadership.borrow().term;
                confirmed.lock().insert((table, name), Confirmed { exists, term });
            });
            drop(leader.log.to_do.send(Work::Confirm(report)));
        }
    }

    fn take_existing(&self, table: Table, random: &mut StdRng) -> Option<String> {
        let mut confirmed = self.confirmed.lock();
        let existing = confirmed.iter().filter(|((of, _), change)| *of == table && change.exists);
        let key = existing.choose(random)?.0.clone();
        confirmed.remove(&key);
        Some(key.1)
    }

    /// Fails unless `leader` has all changes that were confirmed up to its term.
    pub fn check(&self, leader: &Node) -> Result<(), String> {
        let mut names = BTreeMap::new();
        let own_term = leader.leadership.borrow().term;
        for ((table, name), Confirmed { exists, term }) in self.confirmed.lock().iter() {
            let names = names.entry(*table).or_insert_with(|| leader.log.settings.names(*table));
            if *term <= own_term && names.contains(name) != *exists {
                let id = leader.log.member;
                return Err(format!("member {id} leads without the change of {name} in {table:?}"));
            }
        }
        Ok(())
    }
}
