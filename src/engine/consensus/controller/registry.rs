//! Keeps the latest announcement of each broker, and the operator requests that wait for a leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use rmq_protocol::bodies::pair::{
    Announcement, AnnouncementResponse, Leading, MAX_MEMBERS, OperatorRequest, Standing,
};
use rmq_remoting::connection::Connection;

/// Maximum number of broker names in one controller.
pub const MAX_NAMES: usize = 512;
/// Maximum length of a broker name or an address, in bytes.
const LONGEST_TEXT: usize = 300;
/// A broker that has not announced itself for this long counts as gone, as does one whose connection
/// has closed.
const SILENCE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct BrokerRegistry(Mutex<BTreeMap<String, AnnouncedGroup>>);

#[derive(Default)]
struct AnnouncedGroup {
    /// The key is the address at which the other members reach the broker.
    brokers: BTreeMap<String, AnnouncedBroker>,
    /// The request that waits for the next announcement of the leader.
    pending: Option<PendingRequest>,
    /// Counts the changes of the leader and of the members that are in sync.
    changes: i32,
    last_leading: Option<Leading>,
}

struct PendingRequest {
    request: OperatorRequest,
    expires_at: Instant,
}

struct AnnouncedBroker {
    announcement: Announcement,
    connection: Weak<Connection>,
    at: Instant,
}

/// What a controller knows about the group of one name.
pub struct GroupView {
    pub leader: Option<u64>,
    /// From the present or the last leader.
    pub leading: Option<Leading>,
    pub changes: i32,
    pub members: BTreeMap<u64, MemberView>,
}

pub struct MemberView {
    /// The address for clients, if the broker has announced it.
    pub address: String,
    pub is_running: bool,
}

impl AnnouncedBroker {
    fn is_running(&self) -> bool {
        let is_open = self.connection.upgrade().is_some_and(|connection| !connection.is_closed());
        is_open && self.at.elapsed() < SILENCE
    }
}

impl BrokerRegistry {
    /// Records an announcement. Returns the response without its witness, or the reason for a refusal.
    pub fn post(
        &self,
        announcement: Announcement,
        connection: &Arc<Connection>,
    ) -> Result<AnnouncementResponse, String> {
        check_size(&announcement)?;

        let mut names = self.0.lock();
        if !names.contains_key(&announcement.broker_name) && names.len() >= MAX_NAMES {
            names.retain(|_, name| name.brokers.values().any(AnnouncedBroker::is_running));
            if names.len() >= MAX_NAMES {
                return Err(format!("a controller serves at most {MAX_NAMES} broker names"));
            }
        }
        let group = names.entry(announcement.broker_name.clone()).or_default();
        group.brokers.remove(&announcement.address);
        if group.brokers.len() >= MAX_MEMBERS {
            group.brokers.retain(|_, broker| broker.is_running());
        }
        if group.brokers.len() >= MAX_MEMBERS {
            return Err(format!("{MAX_MEMBERS} other brokers have this name"));
        }
        let running = group.brokers.values().filter(|broker| broker.is_running());
        let others = running.map(|broker| broker.announcement.clone()).collect();

        // Only the leader gets the pending request, and only once.
        let mut request = None;
        if let Standing::Member { leading: Some(leading), .. } = &announcement.standing {
            group.record_leading(leading);
            if let Some(pending) = group.pending.take()
                && Instant::now() < pending.expires_at
            {
                request = Some(pending.request);
            }
        }

        let connection = Arc::downgrade(connection);
        let address = announcement.address.clone();
        group
            .brokers
            .insert(address, AnnouncedBroker { announcement, connection, at: Instant::now() });
        Ok(AnnouncementResponse { others, witness: None, wish: request, controllers: Vec::new() })
    }

    /// Forwards `request` to the leader of `name`, if the leader announces itself before `expires_at`.
    pub fn forward(&self, name: &str, request: OperatorRequest, expires_at: Instant) {
        if let Some(group) = self.0.lock().get_mut(name) {
            group.pending = Some(PendingRequest { request, expires_at });
        }
    }

    pub fn forget(&self, name: &str) {
        self.0.lock().remove(name);
    }

    /// The members and the leader of the group `name`; `None` if no broker has announced that name.
    pub fn view(&self, name: &str) -> Option<GroupView> {
        let names = self.0.lock();
        let name = names.get(name)?;
        let mut view = GroupView {
            leader: None,
            leading: name.last_leading.clone(),
            changes: name.changes,
            members: BTreeMap::new(),
        };

        for (id, address) in name.last_leading.iter().flat_map(|leading| &leading.members) {
            view.members.insert(*id, MemberView { address: address.clone(), is_running: false });
        }

        for post in name.brokers.values() {
            let Standing::Member { member, leading, .. } = &post.announcement.standing else {
                continue;
            };
            let is_running = post.is_running();
            let counts = match view.members.get(member) {
                // A broker that has moved has two announcements. A running broker is preferred.
                Some(known) => !known.is_running,
                // Once a leader has listed the members, a broker that it does not list is no
                // member.
                None => view.leading.is_none(),
            };
            if counts {
                let address = post.announcement.client_address.clone();
                view.members.insert(*member, MemberView { address, is_running });
            }
            if is_running && leading.is_some() && *leading == view.leading {
                view.leader = Some(*member);
            }
        }
        Some(view)
    }
}

impl AnnouncedGroup {
    fn record_leading(&mut self, leading: &Leading) {
        let is_news = |last: &Leading| last.epoch <= leading.epoch && last != leading;
        if self.last_leading.as_ref().is_none_or(is_news) {
            self.changes = self.changes.saturating_add(1);
            self.last_leading = Some(leading.clone());
        }
    }
}

fn check_size(announcement: &Announcement) -> Result<(), String> {
    let mut texts =
        vec![&announcement.broker_name, &announcement.address, &announcement.client_address];
    let mut members = 0;
    match &announcement.standing {
        Standing::New { supports, .. } => texts.extend(supports),
        Standing::Member { leading: Some(leading), .. } => {
            texts.extend(leading.members.values());
            members = leading.members.len().max(leading.in_sync.len());
        }
        Standing::Member { .. } => {}
    }
    if members > MAX_MEMBERS || texts.iter().any(|text| text.len() > LONGEST_TEXT) {
        return Err(format!(
            "a group has at most {MAX_MEMBERS} members, and a name or address at most {LONGEST_TEXT} bytes"
        ));
    }
    Ok(())
}
