//! Serves `groupListenPort`, the port behind the one address of a group.
//!
//! On the leader, the port behaves like `listenPort`. A follower forwards gRPC calls as on any port, and
//! relays other connections to the leader (`relay.rs`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::relay::{Client, Relay};
use crate::Broker;
use crate::handlers::requests::proxied;
use crate::state::failover::{GroupPlace, Master};
use rmq_protocol::frame::Frame;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::http::HttpService;
use rmq_util::tasks::spawn;

/// Longest time that a stop waits for the relays to end.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Passes the requests of each connection to this broker or to its relay.
pub struct GroupAddressRouter {
    broker: Arc<Broker>,
    group: GroupPlace,
    /// The router of `listenPort`.
    local: Arc<dyn Router>,
    clients: Mutex<HashMap<u64, Arc<Client>>>,
}

impl GroupAddressRouter {
    pub fn new(broker: Arc<Broker>, group: GroupPlace, local: Arc<dyn Router>) -> Arc<Self> {
        Arc::new(Self { broker, group, local, clients: Mutex::default() })
    }

    /// Resets each connection at a moment when it has no open request but pulls.
    pub async fn leave(&self) {
        self.group.sends_away.send_replace(true);
        drop(tokio::time::timeout(LEAVE_TIMEOUT, self.group.sends_away.closed()).await);
    }

    fn client(&self, connection: &Arc<Connection>) -> Arc<Client> {
        let mut clients = self.clients.lock();
        let new = || {
            let is_local = *self.group.master.borrow() == Master::Here;
            let client = Client::new(connection.clone(), is_local);
            let broker = self.broker.clone();
            let group = self.group.clone();
            let local = self.local.clone();
            spawn(
                Relay::new(broker, group, local, client.clone())
                    .run(self.group.sends_away.subscribe()),
            );
            client
        };
        clients.entry(connection.id()).or_insert_with(new).clone()
    }
}

impl Router for GroupAddressRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        // Reads the client's real address before the relay starts, because the relay sends it to the leader.
        frames.retain(|frame| !proxied::begin(&self.broker, connection, frame));
        if !self.client(connection).take(&self.broker.relayed, frames) {
            self.local.handle(connection, frames);
        }
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        self.local.http()
    }

    fn closed(&self, connection: &Arc<Connection>) {
        if let Some(client) = self.clients.lock().remove(&connection.id()) {
            client.news.notify_one();
        }
        self.local.closed(connection);
    }
}
