//! Reports the health and the epochs (request code 1007) of a failover group in controller mode.

use std::sync::Arc;

use crate::Broker;
use rmq_consensus::pair::Contact;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::controller::{Epoch, Epochs};
use rmq_protocol::bodies::health::{Alone, PairHealth};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::monitor::Metrics;

/// Maximum number of terms in a response with epochs.
const MAX_TERMS: usize = 100;

/// `None` unless `broker` is in controller mode.
pub fn health(broker: &Broker) -> Option<PairHealth> {
    let place = broker.group.get()?;
    let other_controllers = place.pair.as_ref()?.other_controllers.lock().clone();
    let witness = place.member.needed_controller();
    let mut health = PairHealth { witness, other_controllers, ..PairHealth::default() };
    let config = broker.config();
    // Only the leader knows the state of the copies.
    let redundancy = match place.member.redundancy() {
        Some(redundancy) if !config.is_slave() => redundancy,
        _ => return Some(health),
    };

    let voters = place.member.voters().len();
    // `in_sync` does not list the leader.
    health.copies_in_sync = Some(redundancy.in_sync.len() + 1);
    // A leader that is alone and has a local witness decides without a controller.
    let needs_no_controller = redundancy.in_sync.is_empty() && place.member.has_local_witness();
    health.lacks_witness =
        voters == 2 && redundancy.witness != Contact::Answers && !needs_no_controller;

    if voters == 2
        && let Some(witness) = place.member.witness()
    {
        let offers = place.pair.as_ref()?.offers.lock();
        let ip = offers
            .iter()
            .find(|offer| offer.witness.member == witness.member)
            .map(|offer| offer.ip);
        // A pair on one machine is not meant to survive its loss.
        health.shared_machine =
            ip.filter(|ip| place.addresses.is_of_some(*ip)).map(|ip| ip.to_string());
    }

    if redundancy.in_sync.is_empty() {
        health.alone = if broker.config().needs_two_copies() {
            Some(Alone::RefusesSends)
        } else {
            (config.wanted_copies().max(voters) > 1).then_some(Alone::Serves)
        };
    }
    Some(health)
}

/// Adds the metrics of controller mode. Only the leader has them.
pub fn metrics(broker: &Broker, metrics: &mut Metrics) {
    let Some(PairHealth { copies_in_sync: Some(copies), lacks_witness, .. }) = health(broker)
    else {
        return;
    };
    let help = "Brokers that have each acknowledged message";
    metrics.gauge("rmq_group_copies_in_sync", help, copies as f64);
    let help = "1 if no witness answers, so that the pair cannot fail over";
    metrics.gauge("rmq_group_witness_missing", help, u8::from(lacks_witness).into());
}

/// GET_BROKER_EPOCH_CACHE (1007). Each term of the group is an epoch, after those of Apache.
pub fn epochs(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Result<Response, Response> {
    let place = broker.group.get();
    let Some((place, pair)) = place.and_then(|place| Some((place, place.pair.as_ref()?))) else {
        return Err(Response::not_supported(request.code));
    };
    let terms = place.member.storage.raft_log.lock().term_starts(MAX_TERMS);
    let terms =
        terms.map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;

    let max_offset = broker.store.max_physical_offset().0;
    let mut epoch_list = pair.identity().epochs.clone();
    let mut term_epochs: Vec<Epoch> = Vec::new();
    // Term 0 has only the entry that founds the group.
    for (term, start) in terms.into_iter().filter(|(term, _)| *term > 0) {
        if let Some(earlier) = term_epochs.last_mut() {
            earlier.end_offset = start.0;
        }
        term_epochs.push(Epoch {
            epoch: pair.epoch(term),
            start_offset: start.0,
            end_offset: max_offset,
        });
    }
    epoch_list.append(&mut term_epochs);

    let config = broker.config();
    let epochs = Epochs {
        broker_id: config.broker_id,
        broker_name: config.broker_name.as_str().into(),
        cluster_name: config.broker_cluster_name.as_str().into(),
        epoch_list,
        max_offset,
    };
    Ok(Response::with_body(epochs.encode()))
}
