//! Reads the events of all brokers as one list.
//!
//! A broker of rmq returns them from its audit log. Apache's brokers record none, so `polling.rs` compares their
//! state at successive reads.

mod merging;
mod polling;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::merging::merged;
use self::polling::Seen;
use crate::servers::BrokerAt;
use crate::{Admin, Gap};
use rmq_client::error::{ClientError, Result, none_if_unsupported};
use rmq_protocol::bodies::events::{Event, EventKind, EventList, MAX_EVENTS, NO_TOPIC_OF_ACCOUNT};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::rmq_only::EventsHeader;
use rmq_protocol::names::{BrokerName, GroupName, TopicName};
use rmq_protocol::request::codes::RequestCode;
use rmq_util::clock::TimestampMs;
use rmq_util::tasks::join_all;

/// An event, with the brokers on which it has happened.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct EventRow {
    #[serde(flatten)]
    pub event: Event,
    /// Names of the brokers.
    pub brokers: BTreeSet<BrokerName>,
}

/// Selects events.
#[derive(Clone, Debug)]
pub struct EventQuery {
    pub from: TimestampMs,
    pub until: Option<TimestampMs>,
    pub topic: Option<TopicName>,
    pub group: Option<GroupName>,
    /// Whether reads follow the first one, so that the state of Apache's brokers is needed.
    pub follows: bool,
}

/// The result of one read, the oldest event first.
pub struct NewEvents {
    pub rows: Vec<EventRow>,
    /// Whether older events are left out, because a broker has too many.
    pub has_more: bool,
}

/// Up to where the events of a node are read.
enum Position {
    /// A time on the clock of the node.
    Recorded(TimestampMs),
    /// The last state of a node without records. It is empty for a slave.
    Polled(BrokerAt, Box<Seen>),
}

/// Returns each event once. A node that fails is a gap, and a later read continues where it was.
pub struct EventReader {
    admin: Admin,
    query: EventQuery,
    /// By the address of the node.
    positions: BTreeMap<String, Position>,
    has_read: bool,
}

impl EventReader {
    pub fn new(admin: &Admin, query: EventQuery) -> Self {
        Self { admin: admin.clone(), query, positions: BTreeMap::new(), has_read: false }
    }

    /// Whether a read costs a broker a copy of all its settings.
    pub fn polls(&self) -> bool {
        self.positions.values().any(|position| matches!(position, Position::Polled(..)))
    }

    /// Returns the events since the last read.
    ///
    /// # Errors
    /// No name server or no broker has responded.
    pub async fn read(&mut self) -> Result<NewEvents> {
        let (view, vanished) = tokio::try_join!(self.admin.view(), self.admin.vanished_nodes())?;
        for node in vanished
            .iter()
            .filter(|node| view.absent().iter().all(|master| master.name != node.name))
        {
            self.admin.record_gap(&format!("{} is gone, and its events are missing", node.label()));
        }
        if view.is_empty() && !self.query.follows {
            self.admin.record_gap(&"no broker is registered, and only brokers record events");
        }
        let nodes = view.present();
        let mut responses = join_all(nodes.iter().map(|node| self.read_node(node))).await;
        // A broker without a topic of the account has no events for it.
        if responses.iter().any(Result::is_ok) {
            for response in &mut responses {
                if response.as_ref().is_err_and(has_no_topic_of_account) {
                    *response = Ok((EventList::default(), Position::Recorded(self.query.from)));
                }
            }
        }

        let mut events = self.departures(&nodes);
        // Before this time, the list would lack the events of a broker.
        let mut complete_since = None;
        for (node, (list, position)) in self.admin.responding_brokers(&nodes, responses)? {
            if let Some(time) = list.kept_since {
                let time = time.local_text("%Y-%m-%d %H:%M:%S");
                self.admin.warn(format!("{} has deleted its events before {time}", node.name));
            }
            // Name servers forget a leader as soon as another member takes its place.
            let registered = nodes.iter().filter(|other| other.name == node.name).count();
            if registered < list.members && vanished.iter().all(|gone| gone.name != node.name) {
                let cause =
                    format!("members of {} are down, and their events are missing", node.name);
                self.admin.add_gap_once(Gap::because(&cause));
            }
            if list.has_more {
                complete_since = complete_since.max(list.events.first().map(|event| event.time));
            }
            events.extend(list.events.into_iter().map(|event| (node.clone(), event)));
            self.positions.insert(node.address.clone(), position);
        }
        self.has_read = true;

        let EventQuery { topic, group, .. } = &self.query;
        events.retain(|(_, event)| {
            Some(event.time) >= complete_since && event.is_about(topic.as_ref(), group.as_ref())
        });
        Ok(NewEvents { rows: merged(events), has_more: complete_since.is_some() })
    }

    async fn read_node(&self, node: &BrokerAt) -> Result<(EventList, Position)> {
        let EventQuery { from, until, topic, group, follows } = self.query.clone();
        let from = match self.positions.get(&node.address) {
            Some(Position::Polled(earlier, seen)) => {
                return self.poll(node, Some((earlier, seen))).await;
            }
            Some(Position::Recorded(time)) => *time,
            None => from,
        };

        let header = EventsHeader { from, until, topic, group, count: MAX_EVENTS as i32 };
        let request = Request::with_header(RequestCode::SurveyEvents, &header);
        let list = self
            .admin
            .body_of::<EventList>(&node.address, node.named(), &request, self.admin.timeout())
            .await;
        match none_if_unsupported(list)? {
            Some(list) => {
                // The clock of the broker can be behind the start that the user has chosen.
                let position = Position::Recorded(list.until.max(from));
                Ok((list, position))
            }
            None if follows => self.poll(node, None).await,
            None => {
                self.admin.add_gap_once(Gap::because(&format!(
                    "{} records no events; `rmq events --follow` shows what changes on it from now on",
                    node.name
                )));
                Ok((EventList::default(), Position::Polled(node.clone(), Box::default())))
            }
        }
    }

    /// Compares the state of `node` with an `earlier` one.
    async fn poll(
        &self,
        node: &BrokerAt,
        earlier: Option<(&BrokerAt, &Seen)>,
    ) -> Result<(EventList, Position)> {
        let seen = if node.is_master() {
            self.admin.look_at(node, &self.query).await?
        } else {
            Seen::default()
        };
        let mut events = match earlier {
            Some((earlier, before)) if earlier.is_master() == node.is_master() => {
                before.events_until(&seen)
            }
            Some(_) if node.is_master() => vec![Event::new(EventKind::Leads)],
            Some(_) => vec![Event::new(EventKind::Follows)],
            None if self.has_read => vec![Event::new(EventKind::Started)],
            None => {
                self.admin.warn(format!(
                    "{} records no events; its differences from now on are shown",
                    node.name
                ));
                Vec::new()
            }
        };
        let now = TimestampMs::now();
        events.iter_mut().for_each(|event| event.time = now);
        Ok((
            EventList { events, ..EventList::default() },
            Position::Polled(node.clone(), Box::new(seen)),
        ))
    }

    /// Forgets the polled nodes that are not among `nodes`, and returns an event for each.
    fn departures(&mut self, nodes: &[BrokerAt]) -> Vec<(BrokerAt, Event)> {
        let mut events = Vec::new();
        self.positions.retain(|address, position| match position {
            Position::Polled(node, _)
                if nodes.iter().all(|present| present.address != *address) =>
            {
                events.push((
                    node.clone(),
                    Event { time: TimestampMs::now(), ..Event::new(EventKind::Stopped) },
                ));
                false
            }
            _ => true,
        });
        events
    }
}

fn has_no_topic_of_account(error: &ClientError) -> bool {
    matches!(error, ClientError::Broker { remark, .. } if remark == NO_TOPIC_OF_ACCOUNT)
}
