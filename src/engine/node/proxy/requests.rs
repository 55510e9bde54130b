//! Forwards the requests of remoting clients to brokers, and gives the clients routes that lead to this
//! proxy.
//!
//! To a client, all brokers have the address of the proxy, so its requests must name their broker, as
//! those of Java clients do. Requests of administrators are refused: the port may be a public one.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::brokers::Brokers;
use super::directory::{BrokerAddress, Directory};
use super::pipe::{ForwardedRequest, OnResponse, Pipe};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::absence::ABSENT_MASTERS;
use rmq_protocol::bodies::groups::heartbeat::HeartbeatData;
use rmq_protocol::bodies::groups::lock_batch::LockBatchBody;
use rmq_protocol::bodies::json::fastjson::Form;
use rmq_protocol::bodies::route::TopicRouteData;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::route::{GetRouteInfoHeader, WITH_ABSENT_QUEUES};
use rmq_protocol::names::{BrokerName, GroupName, retry_topic};
use rmq_protocol::request::codes::{Execution, RequestCode};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::namespace::Namespace;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::forwarding::upstream::{LastHeartbeat, refuse};
use rmq_remoting::http::HttpService;
use rmq_remoting::limits;
use rmq_remoting::limits::memory::MemoryBudget;
use rmq_util::tasks::spawn;

/// Serves a port of the proxy.
pub struct Requests {
    brokers: Arc<Brokers>,
    http: Arc<dyn HttpService>,
    /// `remotingAccessAddr`.
    address: Option<String>,
    /// Limits the memory of requests that brokers have not taken yet.
    budget: MemoryBudget,
    /// The queue of each client's task, by connection id.
    clients: Mutex<HashMap<u64, mpsc::UnboundedSender<ForwardedRequest>>>,
}

impl Requests {
    pub fn new(brokers: Arc<Brokers>, http: Arc<dyn HttpService>, address: Option<String>) -> Self {
        let budget = MemoryBudget::new(limits::PROXIED);
        Self { brokers, http, address, budget, clients: Mutex::default() }
    }

    /// Starts the task of a new client, and returns its queue.
    fn start(&self, connection: &Arc<Connection>) -> mpsc::UnboundedSender<ForwardedRequest> {
        let local = connection.local();
        // The address that routes give to this client. `remotingAccessAddr` may lack the port.
        let address = match &self.address {
            Some(given)
                if given.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) =>
            {
                given.clone()
            }
            Some(host) => format!("{host}:{}", local.port()),
            None => format!("{}:{}", local.ip().to_canonical(), local.port()),
        };

        let mut client = ClientTask {
            brokers: self.brokers.clone(),
            connection: connection.clone(),
            address,
            pipes: HashMap::new(),
            heartbeat: LastHeartbeat::default(),
            groups: HashMap::new(),
        };

        let (sender, mut requests) = mpsc::unbounded_channel::<ForwardedRequest>();
        spawn(async move {
            while let Some(forwarded) = requests.recv().await {
                let request = forwarded.frame.for_response();
                if let Err(reply) = client.pass(forwarded).await {
                    refuse(&client.connection, &request, &reply);
                }
            }
        });
        sender
    }
}

impl Router for Requests {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        let client = self
            .clients
            .lock()
            .entry(connection.id())
            .or_insert_with(|| self.start(connection))
            .clone();
        // `|_| true`: any response may be long, so all requests wait while the client does not read
        // its responses.
        connection.hand_over(
            frames,
            |_| true,
            |frame| match self.budget.take(frame.wire_len()) {
                Some(budget) => {
                    // A queued frame would otherwise retain the whole buffer into which it was
                    // read.
                    let frame = frame.detached();
                    let budget = Arc::new(budget);
                    drop(client.send(ForwardedRequest {
                        frame,
                        on_response: OnResponse::Forward,
                        budget,
                    }));
                }
                None => {
                    let remark = "the proxy holds too many requests that brokers have not taken";
                    refuse(connection, &frame, &Response::refuse(ResponseCode::SystemBusy, remark));
                }
            },
        );
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        Some(self.http.clone())
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.clients.lock().remove(&connection.id());
    }
}

/// Whether producers or consumers send this request to one broker.
fn is_client_request(code: RequestCode) -> bool {
    use RequestCode as R;
    matches!(code.execution(), Execution::Send | Execution::Pull)
        || matches!(
            code,
            R::QueryMessage
                | R::QueryConsumerOffset
                | R::UpdateConsumerOffset
                | R::SearchOffsetByTimestamp
                | R::GetMaxOffset
                | R::GetMinOffset
                | R::GetEarliestMsgStoreTime
                | R::ConsumerSendMsgBack
                | R::EndTransaction
                | R::GetConsumerListByGroup
                | R::GetConsumerConnectionList
                | R::LockBatchMq
                | R::UnlockBatchMq
                | R::CheckClientConfig
                | R::SendReplyMessage
                | R::SendReplyMessageV2
                | R::RecallMessage
                | R::QueryAssignment
                | R::PopMessage
                | R::AckMessage
                | R::PeekMessage
                | R::ChangeInvisibleTime
                | R::Notification
                | R::PollingInfo
                | R::BatchAckMessage
        )
}

/// The task of one connection.
struct ClientTask {
    brokers: Arc<Brokers>,
    connection: Arc<Connection>,
    /// The address of the proxy for this client.
    address: String,
    pipes: HashMap<BrokerName, Pipe>,
    heartbeat: LastHeartbeat,
    /// For each consumer group in the last heartbeat, a broker to which all its members report.
    groups: HashMap<GroupName, BrokerName>,
}

impl ClientTask {
    /// Forwards a request. `Err` is the response of the proxy itself, which can also be a success.
    async fn pass(&mut self, forwarded: ForwardedRequest) -> Result<(), Response> {
        match forwarded.frame.request_code() {
            RequestCode::GetRouteInfoByTopic => self.route(forwarded).await,
            RequestCode::HeartBeat | RequestCode::UnregisterClient => {
                self.pass_to_all(forwarded).await
            }
            code if is_client_request(code) => {
                let place = self.place(&forwarded.frame).await?;
                self.send(place, forwarded);
                Ok(())
            }
            _ => {
                let remark = format!(
                    "a proxy serves producers and consumers; send request {} to a broker or name server",
                    forwarded.frame.code
                );
                Err(Response::refuse(ResponseCode::RequestCodeNotSupported, remark))
            }
        }
    }

    fn send(&mut self, place: BrokerAddress, forwarded: ForwardedRequest) {
        if self.pipes.get(&place.broker).is_none_or(|pipe| !pipe.leads_to(&place.address)) {
            let brokers = self.brokers.clone();
            let client = self.connection.clone();
            let pipe = Pipe::open(brokers, client, place.clone(), self.heartbeat.clone());
            self.pipes.insert(place.broker.clone(), pipe);
        }
        self.pipes[&place.broker].send(forwarded);
    }

    /// Responds with the route of a topic, in which every broker has the address of this proxy. As
    /// in [`ClientTask::pass`], `Err` is the response of the proxy itself, also if it has the
    /// route.
    async fn route(&mut self, forwarded: ForwardedRequest) -> Result<(), Response> {
        let GetRouteInfoHeader { topic, accept_standard_json_only } = forwarded.frame.header()?;
        let topic = resolved(&self.brokers.directory, &forwarded.frame, &topic).await;
        let unknown = |_| {
            Response::refuse(ResponseCode::ServiceNotAvailable, "no name server answers the proxy")
        };
        let directory = &self.brokers.directory;
        let route = directory.route(&topic, true).await.map_err(unknown)?;
        // Without the masters that the route lacks, a command would take a part for the whole.
        let mut fields = FieldList::default();
        if forwarded.frame.fields().get(ABSENT_MASTERS)?.is_some()
            && let Some(absent) = directory.absent_masters(&topic).await
        {
            fields.set(ABSENT_MASTERS, absent);
        }
        let with_fields =
            |reply: Response| if fields.0.is_empty() { reply } else { reply.and_fields(fields) };

        let Some(route) = route else {
            let remark = format!("No topic route info in name server for the topic: {topic}");
            return Err(with_fields(Response::refuse(ResponseCode::TopicNotExist, remark)));
        };

        let mut route = TopicRouteData::clone(&route).for_rocketmq_4();
        if forwarded.frame.fields().get(WITH_ABSENT_QUEUES)?.is_none() {
            route.absent_queues.clear();
        }
        let addresses =
            route.broker_datas.iter_mut().flat_map(|data| data.broker_addrs.values_mut());
        addresses.for_each(|address| address.clone_from(&self.address));
        let form =
            if accept_standard_json_only == Some(true) { Form::Strict } else { Form::Compact };
        let reply = with_fields(Response::with_body(route.encode_as(form)));

        if !self.brokers.must_check() {
            return Err(reply);
        }
        // With access control, a broker checks the client's rights before the client gets the route.
        let place = self.brokers.directory.of_topic(&topic, 0).await.pop().ok_or_else(no_broker)?;
        self.send(
            place,
            ForwardedRequest { on_response: OnResponse::ReplyIfAllowed(reply), ..forwarded },
        );
        Ok(())
    }

    /// Forwards a heartbeat or an unregistration to the brokers of the subscribed topics, and to the
    /// brokers in use.
    async fn pass_to_all(&mut self, forwarded: ForwardedRequest) -> Result<(), Response> {
        let directory = &self.brokers.directory;
        let frame = &forwarded.frame;
        let is_heartbeat = frame.request_code() == RequestCode::HeartBeat;

        let mut places = Vec::new();
        if is_heartbeat {
            self.groups.clear();
            let heartbeat = HeartbeatData::decode(frame.body())?;
            // Any broker can have an open transaction of a producer. Each consumer also names an
            // inner producer, which does not count.
            if heartbeat
                .producer_data_set
                .iter()
                .any(|producer| *producer.group_name != *"CLIENT_INNER_PRODUCER")
            {
                places.extend(directory.of_cluster(0).await);
            }
            for group in heartbeat.consumer_data_set {
                let first = places.len();
                for subscription in &group.subscription_data_set {
                    let topic = resolved(directory, frame, &subscription.topic).await;
                    places.extend(directory.of_topic(&topic, 0).await);
                }
                let lowest = places[first..].iter().map(|place| &place.broker).min();
                if let Some(broker) = lowest {
                    self.groups.insert(group.group_name, broker.clone());
                }
            }
        }

        for name in self.pipes.keys() {
            places.extend(directory.master(name, false).await);
        }
        if places.is_empty() {
            places.extend(directory.of_cluster(0).await.into_iter().next());
        }

        // Only one broker responds to the client, preferably one that is already connected.
        let places: HashMap<_, _> =
            places.into_iter().map(|place| (place.broker.clone(), place)).collect();
        let is_open = |place: &BrokerAddress| {
            self.pipes.get(&place.broker).is_some_and(|p| p.leads_to(&place.address))
        };
        let responder =
            places.values().max_by_key(|place| is_open(place)).ok_or_else(no_broker)?.clone();

        // A connection that is opened now must not also repeat the previous heartbeat.
        self.heartbeat.0 = None;
        for place in places.into_values() {
            let on_response =
                if place == responder { OnResponse::Forward } else { OnResponse::Discard };
            let budget = forwarded.budget.clone();
            self.send(place, ForwardedRequest { frame: frame.clone(), on_response, budget });
        }
        self.heartbeat.remember(frame);
        Ok(())
    }

    /// The broker that `request` is for.
    async fn place(&self, request: &Frame) -> Result<BrokerAddress, Response> {
        let directory = &self.brokers.directory;
        let code = request.request_code();
        let field = |names: &[&str]| {
            let mut values = names.iter().filter_map(|name| request.fields().get(name).ok()?);
            values.find(|value| !value.is_empty()).map(|value| value.into_owned())
        };

        let named = match code {
            RequestCode::LockBatchMq | RequestCode::UnlockBatchMq => {
                let queues = LockBatchBody::decode(request.body())?.mq_set;
                queues.first().map(|queue| queue.broker_name.to_string())
            }
            RequestCode::GetConsumerListByGroup => field(&["consumerGroup"])
                .and_then(|group| self.groups.get(group.as_str()).map(ToString::to_string)),
            // The members report to the brokers of their topics, which create the retry topic.
            RequestCode::GetConsumerConnectionList => {
                let topic = retry_topic(&field(&["consumerGroup"]).unwrap_or_default());
                directory.of_topic(&topic, 0).await.first().map(|place| place.broker.to_string())
            }
            RequestCode::QueryAssignment | RequestCode::CheckClientConfig => {
                self.groups.values().min().map(ToString::to_string)
            }
            RequestCode::BatchAckMessage => NamedBroker::decode(request.body())?.broker_name,
            // `n` is the short form of `bname` in the compact header of a send, and `b` below is
            // that of `topic`.
            _ => field(&["bname", "n", "brokerName"]),
        };

        if let Some(name) = named {
            let has_failed = self.pipes.get(name.as_str()).is_some_and(Pipe::has_ended);
            return directory.master(&name, has_failed).await.ok_or_else(no_broker);
        }

        let topic = resolved(directory, request, &field(&["topic", "b"]).unwrap_or_default()).await;
        let mut places = directory.of_topic(&topic, 0).await;
        if places.is_empty() {
            places = directory.of_cluster(0).await;
        }
        // Any broker can respond to these requests.
        let is_for_any = matches!(
            code,
            RequestCode::GetConsumerListByGroup
                | RequestCode::GetConsumerConnectionList
                | RequestCode::QueryAssignment
                | RequestCode::CheckClientConfig
        );
        if places.len() > 1 && !is_for_any {
            let remark = "the request names no broker (field bname), and there are several; use a newer \
                          client, or give it the address of a name server";
            return Err(Response::refuse(ResponseCode::VersionNotSupported, remark));
        }
        places.into_iter().next().ok_or_else(no_broker)
    }
}

/// The name of `topic` in the namespace that `request` names, if it exists there.
async fn resolved(directory: &Directory, request: &Frame, topic: &str) -> String {
    match Namespace::of(request).map(|namespace| namespace.full(topic)) {
        Some(full) if !directory.of_topic(&full, 0).await.is_empty() => full,
        _ => topic.to_owned(),
    }
}

/// The broker in the body of BATCH_ACK_MESSAGE (200151).
#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NamedBroker {
    broker_name: Option<String>,
}

impl Body for NamedBroker {}

fn no_broker() -> Response {
    Response::refuse(
        ResponseCode::ServiceNotAvailable,
        "the name servers of the proxy know no such broker",
    )
}
