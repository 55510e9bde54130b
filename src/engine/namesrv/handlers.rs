//! Handles requests about brokers and routes (`remoting.md` 2.1). These handlers never access
//! files.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::NameServer;
use crate::absences::Leaving;
use crate::kv::ORDER_NAMESPACE;
use crate::routes::{ConnectionId, Master, Registration, UnitTopics, WritePermission};
use rmq_protocol::bodies::absence::ABSENT_MASTERS;
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::bodies::pair::{self, REGISTERED_GROUP_FIELD, WaitingBroker};
use rmq_protocol::bodies::register_broker::{RegisterBrokerBody, RegisterBrokerHead};
use rmq_protocol::bodies::route::{BrokerData, TopicRouteData};
use rmq_protocol::bodies::snapshots::NamesrvSurvey;
use rmq_protocol::bodies::topic_config::TopicConfigTable;
use rmq_protocol::bodies::{Body, BodyError};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::register::{
    AddWritePermResponseHeader, BrokerIdentityHeader, BrokerNameHeader, HAS_FAILOVER,
    IS_GROUP_ADDRESS, ONLY_WIPED, QueryDataVersionResponseHeader, RegisterBrokerHeader,
    RegisterBrokerResponseHeader, WipeWritePermResponseHeader,
};
use rmq_protocol::headers::rmq_only::{IS_DRAINED, IS_RETIRED};
use rmq_protocol::headers::route::{
    DeleteTopicInNamesrvHeader, FOR_CLIENT, GetRouteInfoHeader, GetTopicsByClusterHeader,
    WITH_ABSENT_QUEUES,
};
use rmq_protocol::headers::topics::TopicHeader;
use rmq_protocol::message::record::body_crc;
use rmq_protocol::names::{BrokerName, check_len};
use rmq_protocol::request::ext::Header;
use rmq_protocol::request::namespace::Namespace;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;
use rmq_util::addresses::Ends;
use rmq_util::addresses::advertised::Advertised;
use rmq_util::clock::TimestampMs;
use rmq_util::config_keys::ConfigValue;

/// First broker version that registers with a [`RegisterBrokerBody`]: V3_0_11.
const REGISTER_BODY_SINCE: i32 = 37;
/// Body length in bytes from which decoding a registration leaves much free memory in the heap.
const LONG_BODY: usize = 1 << 20;
/// Maximum length in bytes of the report of a waiting broker.
const MAX_REPORT_LEN: usize = 2048;
/// First client version that requires routes in standard JSON: V4_9_4.
const STRICT_JSON_SINCE: i32 = 401;

/// REGISTER_BROKER. The response has the addresses of the master for a slave, and the configuration
/// of ordered topics in its body.
pub fn register_broker(
    server: &NameServer,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: RegisterBrokerHeader = request.header()?;
    if header.broker_name.is_empty() || header.broker_addr.is_empty() {
        let remark = "brokerName or brokerAddr is missing";
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    check_len(&header.broker_addr)?;
    check_len(&header.ha_server_addr)?;
    // A checksum of 0 is not verified.
    if header.body_crc32 != 0 && header.body_crc32 != body_crc(request.body()) {
        tracing::warn!(peer = %connection.peer(), "registration whose crc32 does not match");
        return Err(Response::refuse(ResponseCode::SystemError, "crc32 not match"));
    }

    let advertised = match header.advertise {
        None => None,
        Some(rules) => Some(Advertised::parse(&rules).ok_or_else(|| {
            let remark = format!("advertise must be {}", Advertised::EXPECTED);
            Response::refuse(ResponseCode::SystemError, remark)
        })?),
    };
    check_group(server, &header.broker_name, request)?;

    let who = Registration {
        cluster: header.cluster_name,
        broker: header.broker_name,
        id: header.broker_id,
        address: header.broker_addr,
        ha_address: header.ha_server_addr,
        advertised,
        has_failover: request.fields().get(HAS_FAILOVER)?.is_some(),
        connection: ConnectionId(connection.id()),
    };

    // The broker leaves the routes when this connection closes.
    server.remember(connection);
    let master = register(server, &who, request, header.compressed)?;
    server.absences.record_registration(&who, TimestampMs::now());

    // A retired or drained broker that registers writable topics is in service again.
    let is_leaving =
        server.absences.is_retired(&who.broker) || server.absences.is_drained(&who.broker);
    if is_leaving && server.routes.read().is_writable(&who.broker) {
        server.absences.set_retired(&who.broker, false);
        server.absences.set_drained(&who.broker, false);
    }

    // The address leads to any member of a failover group, so it stays in the routes during an
    // election.
    if request.fields().get(IS_GROUP_ADDRESS)?.is_some() {
        server.routes.write().keep_for_group(&who.address);
    }

    let response = match master {
        Some(master) => RegisterBrokerResponseHeader {
            ha_server_addr: Some(master.ha_address),
            master_addr: Some(master.address),
        },
        None => RegisterBrokerResponseHeader::default(),
    };
    let mut reply = Response::with_header(&response);
    if let Some(order) = server.kv.list(ORDER_NAMESPACE) {
        reply.body = order.encode().into();
    }
    Ok(reply)
}

/// Refuses a broker in controller mode whose failover group was recovered without it.
fn check_group(server: &NameServer, name: &BrokerName, request: &Frame) -> Result<(), Response> {
    let Some(text) = request.fields().get(REGISTERED_GROUP_FIELD)? else { return Ok(()) };
    let Ok(number) = text.parse() else {
        let remark = format!("{REGISTERED_GROUP_FIELD} is no number");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    };
    server.pairs.admit(name, number, Instant::now()).map_err(|recovered| {
        let remark = format!("{name} was recovered without this broker");
        let refusal = Response::refuse(ResponseCode::SystemError, remark);
        refusal.and_fields(pair::recovered_fields(recovered))
    })
}

/// NOTE_WAITING_BROKER (51152).
pub(super) fn record_waiting(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    if request.body().len() > MAX_REPORT_LEN {
        let remark = format!("the report is longer than {MAX_REPORT_LEN} bytes");
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    let broker: WaitingBroker = pair::decode(request.body())?;
    server.pairs.record_waiting(broker, Instant::now());
    Ok(Response::success())
}

/// Registers a broker. Brokers register every 30 s, so their topics are only decoded if they have
/// changed. For a slave, returns its master.
fn register(
    server: &NameServer,
    who: &Registration,
    request: &Frame,
    compressed: bool,
) -> Result<Option<Master>, BodyError> {
    let now = Instant::now();
    if !compressed
        && request.version >= REGISTER_BODY_SINCE
        && let Ok(head) = RegisterBrokerHead::decode(request.body())
    {
        let data_version = head.topic_config_serialize_wrapper.data_version;
        let mut routes = server.routes.write();
        if routes.is_registered(who, data_version) {
            let unchanged = TopicConfigTable { data_version, ..TopicConfigTable::default() };
            return Ok(routes.register(who, &unchanged, Some(&head.filter_server_list), now));
        }
    }

    let RegisteredTables { topics, filter_servers } = registered_tables(request, compressed)?;
    if request.body().len() >= LONG_BODY {
        server.long_registrations.fetch_add(1, Ordering::Relaxed);
    }

    let mut routes = server.routes.write();
    let former_names = server.absences.forget_former_names(who, &topics);
    if !former_names.is_empty() {
        tracing::info!(broker = %who.broker, ?former_names, "a master has returned under a new name");
        // The name server may not have noticed yet that the old connection has closed.
        routes.unregister(&who.address);
    }
    let master = routes.register(who, &topics, filter_servers.as_deref(), now);
    server.elections.record(&mut routes, now);
    Ok(master)
}

/// The content of the body of REGISTER_BROKER.
struct RegisteredTables {
    topics: TopicConfigTable,
    /// `None` for old brokers, which do not send this list.
    filter_servers: Option<Vec<String>>,
}

fn registered_tables(request: &Frame, compressed: bool) -> Result<RegisteredTables, BodyError> {
    let body = request.body();
    if request.version < REGISTER_BODY_SINCE {
        let topics =
            if body.is_empty() { Default::default() } else { TopicConfigTable::decode(body)? };
        return Ok(RegisteredTables { topics, filter_servers: None });
    }

    let body = match body {
        [] => RegisterBrokerBody::default(),
        body if compressed => RegisterBrokerBody::decode_compressed(body)?,
        body => RegisterBrokerBody::decode(body)?,
    };
    Ok(RegisteredTables {
        topics: body.topic_config_serialize_wrapper,
        filter_servers: Some(body.filter_server_list),
    })
}

/// UNREGISTER_BROKER.
pub fn unregister_broker(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: BrokerIdentityHeader = request.header()?;
    server.remove(Leaving::Stopped, |routes| routes.unregister(&header.broker_addr));
    server.absences.unregistered(&header.broker_addr);
    Ok(Response::success())
}

/// SURVEY_NAMESRV (51126).
pub(super) fn survey(server: &NameServer, _: &Arc<Connection>, _: &Frame) -> Response {
    let shared_names = server.routes.read().shared_names();
    let (vanished, stopped) = server.absences.vanished_and_restarting(TimestampMs::now());
    let absent = server.absences.absent_masters(&server.routes.read(), None);
    let ports = server.ports.0.get();
    Response::with_body(
        NamesrvSurvey {
            vanished,
            stopped,
            stopped_masters: server.absences.stopped_masters(),
            without_master: absent.into_iter().map(|master| master.name).collect(),
            retired: server.absences.retired(),
            shared_names,
            waiting: server.pairs.waiting(Instant::now()),
            active_faults: server.faults.active(),
            certificate_expires: ports.and_then(|ports| ports.tls.expires()),
            refused_strangers: ports.map(|ports| ports.gate.refused()).unwrap_or_default(),
            has_forgotten: server.absences.has_forgotten,
        }
        .encode(),
    )
}

/// FORGET_BROKER (51127). The name is that of a master, or `NAME:ID`.
pub(super) fn forget_broker(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let BrokerNameHeader { broker_name } = request.header()?;
    if request.fields().get(IS_DRAINED)?.is_some() {
        server.absences.set_drained(&broker_name, true);
    } else {
        server.absences.forget(&broker_name);
        server.pairs.forget(&broker_name);
    }
    if request.fields().get(IS_RETIRED)?.is_some() {
        server.absences.set_retired(&broker_name, true);
    }
    server.absences.save().map_err(|error| {
        Response::refuse(ResponseCode::SystemError, format!("the change is not saved: {error}"))
    })?;
    Ok(Response::success())
}

/// REGISTER_TOPIC_IN_NAMESRV: a broker of RocketMQ 5 registers one topic.
pub(super) fn register_topic(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let TopicHeader { topic } = request.header()?;
    check_len(&topic)?;
    let queues = TopicRouteData::decode(request.body())?.queue_datas;
    if !server.routes.write().add_topic(&topic, &queues) {
        let remark = "the topic has queues on a broker that is not registered";
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }
    Ok(Response::success())
}

/// BROKER_HEARTBEAT: a registered broker of RocketMQ 5 is alive.
pub(super) fn heartbeat(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: BrokerIdentityHeader = request.header()?;
    server.routes.write().heard_of(&header.broker_addr, Instant::now());
    Ok(Response::success())
}

/// Body of the response to GET_BROKER_MEMBER_GROUP.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Members {
    broker_member_group: BrokerData,
}

impl Body for Members {}

/// GET_BROKER_MEMBER_GROUP: the addresses of a master and its slaves.
pub(super) fn members(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let BrokerIdentityHeader { broker_name, cluster_name, .. } = request.header()?;
    let broker_addrs = server.routes.read().members_of(&broker_name);
    let broker_member_group =
        BrokerData { broker_addrs, broker_name, cluster: cluster_name, ..BrokerData::default() };
    Ok(Response::with_body(Members { broker_member_group }.encode()))
}

/// QUERY_DATA_VERSION: returns whether a broker must register again. If it need not, the request
/// counts as a heartbeat.
pub fn query_data_version(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: BrokerIdentityHeader = request.header()?;
    let requested = DataVersion::decode(request.body())?;
    let mut routes = server.routes.write();
    let known = routes.version_of(&header.broker_addr);
    let changed = known != Some(requested);
    if !changed {
        routes.heard_of(&header.broker_addr, Instant::now());
    }
    let mut reply = Response::with_header(&QueryDataVersionResponseHeader { changed });
    if let Some(known) = known {
        reply.body = known.encode().into();
    }
    Ok(reply)
}

/// GET_ROUTEINFO_BY_TOPIC.
pub fn route(
    server: &NameServer,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let mut header: GetRouteInfoHeader = request.header()?;
    if let Some(full) = Namespace::of(request).map(|namespace| namespace.full(&header.topic))
        && server.routes.read().route(&full).is_some()
    {
        header.topic = full.as_str().into();
    }
    if server.waits_for_brokers() {
        // After an error, a client keeps its route. After TOPIC_NOT_EXIST, Apache's proxy drops it.
        let remark = "name server not ready: it waits for its brokers (needWaitForService)";
        return Err(Response::refuse(ResponseCode::SystemError, remark));
    }

    let strict =
        request.version >= STRICT_JSON_SINCE || header.accept_standard_json_only.unwrap_or(false);
    let form = if strict { Form::Strict } else { Form::Compact };

    // The route may depend on the client's address. A node that asks on behalf of a client sends it.
    let client = request.fields().get(FOR_CLIENT)?.and_then(|ends| {
        let (peer, local) = ends.split_once(' ')?;
        Some(Ends { peer: peer.parse().ok()?, local: local.parse().ok()? })
    });
    let caller = client.unwrap_or_else(|| connection.ends());
    let with_absent_queues = request.fields().get(WITH_ABSENT_QUEUES)?.is_some();

    let reply = with_absent_masters(server, request, Some(&header.topic), || {
        // The version selects the order of the brokers: clients of RocketMQ 5 get Apache's order.
        let route =
            server.encoded_route(&header.topic, form, &caller, request.version, with_absent_queues);
        route.map_or_else(|| no_route(&header.topic), Response::with_body)
    });
    if reply.code == ResponseCode::Success { Ok(reply) } else { Err(reply) }
}

fn no_route(topic: &str) -> Response {
    let remark = format!(
        "No topic route info in name server for the topic: {topic}\n\
         See http://rocketmq.apache.org/docs/faq/ for further details."
    );
    Response::refuse(ResponseCode::TopicNotExist, remark)
}

/// Calls `respond`. If `request` asks for the absent masters, adds them to the response.
fn with_absent_masters(
    server: &NameServer,
    request: &Frame,
    topic: Option<&str>,
    respond: impl FnOnce() -> Response,
) -> Response {
    if !matches!(request.fields().get(ABSENT_MASTERS), Ok(Some(_))) {
        return respond();
    }

    // Looks before and after, because a master can leave or return while the response is built.
    let absent_now = || server.absences.absent_masters(&server.routes.read(), topic);
    let mut absent = absent_now();
    let mut reply = respond();
    for master in absent_now() {
        if absent.iter().all(|known| known.name != master.name) {
            absent.push(master);
        }
    }
    reply.fields.get_or_insert_default().set(ABSENT_MASTERS, serde_json::json!(absent).to_string());
    reply
}

/// GET_BROKER_CLUSTER_INFO.
pub fn cluster_info(
    server: &NameServer,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Response {
    with_absent_masters(server, request, None, || {
        let routes = server.routes.read();
        let mut info = routes.cluster_info();
        routes.adapt_all(info.broker_addr_table.values_mut(), &connection.ends());
        drop(routes);
        Response::with_body(info.encode())
    })
}

/// WIPE_WRITE_PERM_OF_BROKER.
pub fn wipe_write_perm(
    server: &NameServer,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: BrokerNameHeader = request.header()?;
    let broker = &header.broker_name;
    let topics = server.routes.write().set_write_permission(broker, WritePermission::Wipe);
    tracing::info!(%broker, topics, peer = %connection.peer(), "write permission wiped");
    Ok(Response::with_header(&WipeWritePermResponseHeader { wipe_topic_count: topics }))
}

/// ADD_WRITE_PERM_OF_BROKER.
pub fn add_write_perm(
    server: &NameServer,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: BrokerNameHeader = request.header()?;
    let broker = &header.broker_name;
    let only_wiped = request.fields().get(ONLY_WIPED)?.is_some();
    let topics = if only_wiped {
        server.routes.write().restore_write_permission(broker)
    } else {
        server.routes.write().set_write_permission(broker, WritePermission::Add)
    };
    tracing::info!(%broker, topics, peer = %connection.peer(), "write permission added");

    let mut fields = AddWritePermResponseHeader { add_topic_count: topics }.to_list();
    if only_wiped {
        fields.set(ONLY_WIPED, true.to_string());
    }
    Ok(Response::success().and_fields(fields))
}

/// GET_ALL_TOPIC_LIST_FROM_NAMESERVER.
pub fn all_topics(server: &NameServer, _: &Arc<Connection>, request: &Frame) -> Response {
    with_absent_masters(server, request, None, || {
        let topics = server.routes.read().topics();
        Response::with_body(topics.encode())
    })
}

/// DELETE_TOPIC_IN_NAMESRV.
pub fn delete_topic(
    server: &NameServer,
    connection: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: DeleteTopicInNamesrvHeader = request.header()?;
    let cluster = header.cluster_name.as_ref().map(|name| name.as_str());
    let cluster = cluster.filter(|name| !name.is_empty());
    server.routes.write().delete_topic(&header.topic, cluster);
    server.absences.forget_topic(&header.topic, cluster);
    tracing::info!(topic = %header.topic, cluster, peer = %connection.peer(), "topic deleted");
    Ok(Response::success())
}

/// GET_TOPICS_BY_CLUSTER.
pub fn topics_by_cluster(
    server: &NameServer,
    _: &Arc<Connection>,
    request: &Frame,
) -> Result<Response, Response> {
    let header: GetTopicsByClusterHeader = request.header()?;
    let topics = server.routes.read().topics_of_cluster(&header.cluster);
    Ok(Response::with_body(topics.encode()))
}

/// GET_SYSTEM_TOPIC_LIST_FROM_NS.
pub fn system_topics(server: &NameServer, connection: &Arc<Connection>, _: &Frame) -> Response {
    let routes = server.routes.read();
    let mut topics = routes.system_topics();
    if let Some(address) = &mut topics.broker_addr {
        routes.adapt(address, &connection.ends());
    }
    drop(routes);
    Response::with_body(topics.encode())
}

/// GET_UNIT_TOPIC_LIST.
pub fn unit_topics(server: &NameServer, _: &Arc<Connection>, _: &Frame) -> Response {
    unit_list(server, UnitTopics::Unit)
}

/// GET_HAS_UNIT_SUB_TOPIC_LIST.
pub fn unit_sub_topics(server: &NameServer, _: &Arc<Connection>, _: &Frame) -> Response {
    unit_list(server, UnitTopics::Subscribed)
}

/// GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST.
pub fn unit_sub_ununit_topics(server: &NameServer, _: &Arc<Connection>, _: &Frame) -> Response {
    unit_list(server, UnitTopics::SubscribedOfNoUnit)
}

fn unit_list(server: &NameServer, which: UnitTopics) -> Response {
    let topics = server.routes.read().unit_topics(which);
    Response::with_body(topics.encode())
}
