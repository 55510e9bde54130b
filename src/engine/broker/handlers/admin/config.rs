//! Handles the requests that show (request code 26) or change (25) the configuration of the running
//! broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::config::live::{ChangeError, Changed};
use crate::config::saved::{Changer, SharedChange};
use crate::config::startable;
use crate::operations::hand_over;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::admin::GetBrokerConfigResponseHeader;
use rmq_protocol::headers::rmq_only::AT_NEXT_START;
use rmq_protocol::request::availability::{
    ABILITIES, RELEASE_MESSAGES, REPORT_LIGHT_QUEUES, RESEND_LITE, RESET_TO_OFFSETS, with_abilities,
};
use rmq_protocol::request::ext::Header;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::config_keys::running::KeyList;
use rmq_util::properties::{self, Property};

/// GET_BROKER_CONFIG (26).
pub fn get(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Response {
    let version = String::from_utf8_lossy(&broker.live_config.version().encode()).into_owned();
    let wants_abilities = matches!(request.fields().get(ABILITIES), Ok(Some(_)));
    let fields = with_abilities(
        GetBrokerConfigResponseHeader { version }.to_list(),
        wants_abilities,
        &[RELEASE_MESSAGES, REPORT_LIGHT_QUEUES, RESEND_LITE, RESET_TO_OFFSETS],
    );
    Response::with_body(broker.live_config.to_text()).and_fields(fields)
}

/// UPDATE_BROKER_CONFIG (25). After a success, the remark lists the result for each key.
pub fn update(
    broker: &Broker,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let mut given = properties::parse(&String::from_utf8_lossy(request.body()));
    let mut announced = Vec::new();
    // On a broker without a configuration file, `brokerIP1` and `listenPort` change the announced
    // address at once, unless the request asks for the next start.
    if request.fields().get(AT_NEXT_START)?.is_none() {
        announced = broker.live_config.announce_instead(&mut given).map_err(refusal)?;
    }

    let changer = Changer::Operator { is_master: !broker.config().is_slave() };
    let changed = change(broker, &given, changer).map_err(refusal)?;
    tracing::info!(%changed, peer = %connection.peer(), "configuration changed");

    // Making the broker writable cancels its retirement, so consumers return to the messages that
    // it has handed over.
    if changed.is_live("brokerPermission") && broker.config().broker_permission & PERM_WRITE != 0 {
        hand_over::cancel(broker)?;
    }

    let mut remark = changed.to_string();
    if !announced.is_empty() {
        remark = KeyList::Announced.prepend(&announced, &remark);
    }
    Ok(Response { remark: Some(remark.into()), ..Response::success() })
}

/// On a slave: applies those of the `changes` of its master that are new. Blocks.
pub fn copy(broker: &Broker, changes: BTreeMap<String, SharedChange>) -> Result<(), ChangeError> {
    let mut result = Ok(());
    for (key, SharedChange { value, time }) in broker.live_config.newer_of(changes)? {
        let given = [Property { key, value, line: 1 }];
        match change(broker, &given, Changer::Master(time)) {
            Ok(changed) => tracing::info!(%changed, "configuration copied from the master"),
            Err(error) => result = Err(error),
        }
    }
    result
}

fn change(broker: &Broker, given: &[Property], changer: Changer) -> Result<Changed, ChangeError> {
    let apply = |config: &BrokerConfig| broker.store.reconfigure(&config.store_config());
    let changed = broker.live_config.update(given, changer, startable::check, apply)?;
    // Name servers read the topics again only if their version has changed.
    if changed.is_live("brokerPermission") || changed.is_live("advertise") {
        broker.topics.touch();
    }
    if changed.is_live("autoCreateTopicEnable") {
        broker.topics.create_built_in(&broker.config());
    }
    Ok(changed)
}

fn refusal(error: ChangeError) -> Response {
    let code = match error {
        ChangeError::Fixed(_) => ResponseCode::NoPermission,
        _ => ResponseCode::SystemError,
    };
    Response::refuse(code, error.to_string())
}
