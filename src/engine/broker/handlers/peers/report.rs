//! The report that a slave or follower sends to its master when it requests the offsets: the progress that
//! consumer groups have made on it, tables that the master has lost, and the needs of the follower itself.
//!
//! The report is the body of GET_ALL_CONSUMER_OFFSET (43). Other brokers ignore it.

use serde::{Deserialize, Serialize};

use crate::Broker;
use crate::acl::Offer;
use crate::operations::caller::Caller;
use crate::operations::{positions, state_logs};
use crate::state::catalog::fences::fence::CommitVerdict;
use crate::state::catalog::slave_progress::{Consumed, FirstPull};
use crate::state::tables::returned::Returned;
use rmq_protocol::bodies::Body;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    pub first_pulls: Vec<FirstPull>,
    /// Sent only by a slave.
    pub consumed: Vec<Consumed>,
    tables: Option<Returned>,
    /// This field and the following ones are sent only by a follower.
    member: u64,
    wants_all_settings: bool,
    accounts: Option<Offer>,
    /// The version of the confirmed accounts.
    accounts_version: Option<u32>,
}

impl Body for Report {}

impl Report {
    /// The report of `broker`, with its tables if the master `needs_tables`. Blocks.
    pub fn of(broker: &Broker, needs_tables: bool) -> Self {
        let first_pulls = broker.offsets.first_pulls_on_slave();
        if let Some(group) = broker.group.get() {
            return Self {
                first_pulls,
                member: group.member.storage.member,
                wants_all_settings: group.changes.asks_for_all(),
                accounts: broker.acl.as_ref().and_then(|acl| acl.offer()),
                accounts_version: broker.acl.as_ref().map(|acl| acl.confirmed_version()),
                ..Self::default()
            };
        }

        if !needs_tables {
            return Self {
                first_pulls,
                consumed: broker.offsets.consumed_on_slave(),
                ..Self::default()
            };
        }

        // The master has lost its tables, so each offset is reported as progress from the start of
        // its queue.
        let next_move = broker.offsets.moves.next();
        let consumed = broker.offsets.pairs().into_iter().flat_map(|(topic, group)| {
            broker.offsets.of_group(&group, &topic).into_iter().map(move |(queue, to)| Consumed {
                place: (group.clone(), topic.clone(), queue),
                from: Some(QueueOffset(0)),
                to,
                next_move,
            })
        });
        let tables = broker.tables().offer();
        Self { first_pulls, consumed: consumed.collect(), tables: Some(tables), ..Self::default() }
    }
}

/// Applies the report in `request` if a broker has sent it, and responds with the offsets. Blocks.
pub fn handle(
    broker: &Broker,
    connection: &Connection,
    request: &Frame,
) -> Result<Response, Response> {
    let report = Report::decode(request.body())?;
    // Tools and the slaves of Apache send no report.
    let is_from_rmq = !request.body().is_empty();

    if let Some(group) = broker.group.get() {
        let is_member =
            || group.addresses.admit(&group.keys, request, connection.peer().ip()).is_ok();
        if report.wants_all_settings && is_member() {
            group.changes.record_progress(|changed| changed.all_settings = true);
        }

        if let Some((acl, offer)) = broker.acl.as_ref().zip(report.accounts)
            && group.member.voters().contains(&report.member)
            && is_member()
        {
            acl.consider(Some(report.member), &offer);
        }

        if broker.config().is_slave() {
            // The follower would replace the moves and losses of entries that this member lacks.
            let remark = "this member does not lead its group";
            return Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark));
        }
        if let Some((acl, version)) = broker.acl.as_ref().zip(report.accounts_version)
            && is_member()
        {
            acl.compare_with_follower(version);
        }
        if !report.first_pulls.is_empty() && is_member() {
            record_first_pulls(broker, connection, &report.first_pulls);
        }
        return Ok(Response::with_body(if is_from_rmq {
            broker.offsets.to_copy()
        } else {
            broker.offsets.to_response_body()
        }));
    }

    if !broker.config().is_slave() && Caller::of(&broker.acl, connection, request).is_broker() {
        record_first_pulls(broker, connection, &report.first_pulls);
        let parts =
            report.consumed.into_iter().filter_map(|part| checked(broker, connection, part));
        state_logs::moves::continue_after(broker, parts.collect());
        if is_from_rmq {
            state_logs::moves::save_for_slave(broker);
        }
        report.tables.map_or(Ok(()), |tables| restore(broker, tables))?;
    }

    // The offsets are saved before the slave gets them, so a crash cannot take them from the master. If the
    // master later has a lower offset, the consumer group was moved back.
    let offsets =
        if is_from_rmq { broker.offsets.to_copy() } else { broker.offsets.to_response_body() };
    broker.offsets.save_behind(&broker.store);
    Ok(Response::with_body(offsets))
}

fn record_first_pulls(broker: &Broker, slave: &Connection, pulls: &[FirstPull]) {
    for pull in pulls {
        let (group, topic, queue) = &pull.place;
        if broker.topics.get(topic).is_some() && broker.groups.get(group).is_some() {
            positions::record_read_on_slave(broker, slave, (group, topic, *queue), pull.offset);
        }
    }
}

/// What counts of the progress that a group has made on a slave.
fn checked(broker: &Broker, slave: &Connection, part: Consumed) -> Option<Consumed> {
    let (group, topic, queue) = &part.place;
    let to =
        match positions::check_progress_on_slave(broker, slave, (group, topic, *queue), part.to) {
            CommitVerdict::Accept => part.to,
            CommitVerdict::Ignore => return None,
            // The consumer has committed an offset of messages that both brokers lack.
            CommitVerdict::AdvanceTo(offset) => offset,
        };
    (to <= broker.store.max_offset(topic, *queue)).then_some(Consumed { to, ..part })
}

fn restore(broker: &Broker, returned: Returned) -> Result<(), Response> {
    let has_lost_ledger = broker.offsets.file.is_lost();
    let restored = broker.tables().restore(returned);
    if has_lost_ledger {
        // The ledger of the slave can lack the latest losses.
        state_logs::reload_losses(broker);
    }
    restored.map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;
    broker.registration.wake();
    broker.tables().check_saved()
}
