//! Appends messages to a store, and waits until the store has processed them.

use rmq_store::{Appended, Store, StoreConfig};

use crate::support::stores::{Message, group};
use crate::support::waiting::{PATIENCE, until};

/// Appends `messages` as one group and returns the result of each.
pub fn append(store: &Store, config: &StoreConfig, messages: &[Message]) -> Vec<Appended> {
    let (group, receiver) = group(store, config, messages);
    store.submit(group).unwrap();
    let mut results = Vec::new();
    while results.len() < messages.len() {
        results.extend(receiver.recv_timeout(PATIENCE).unwrap());
    }
    results.sort_by_key(|result| result.entry);
    results
}

/// Waits until all appended messages can be read.
pub fn wait_dispatched(store: &Store) {
    until("dispatch has caught up", || store.dispatch_behind_bytes() == 0);
}
