//! Reports why a new broker waits for its failover group: on its client port, and to its name servers.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::config::start_error::{listen_address, not_bound};
use crate::state::registration::name_lookup::NameLookup;
use crate::state::registration::name_server_list::NameServerList;
use rmq_protocol::bodies::pair::{self, WaitingBroker};
use rmq_protocol::frame::{Frame, Request, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::http::{self, HttpService, PendingResponse};
use rmq_remoting::server::{Ending, Server};
use rmq_util::addresses::Ends;
use rmq_util::monitor::{Labels, Metrics, Monitor, Monitored};
use rmq_util::tasks::{boxed, join_all};

/// Pause between two reports to the name servers, and the timeout of a report.
const PERIOD: Duration = Duration::from_millis(500);
/// A connection without traffic for this long is closed.
const IDLE: Duration = Duration::from_secs(120);

/// The port and the reports of a waiting broker.
pub(super) struct WaitNotice {
    reason: Arc<Reason>,
    server: Server,
    _reports: JoinSet<()>,
}

struct Reason(Mutex<String>);

impl WaitNotice {
    pub async fn open(broker: &Broker, reason: String) -> io::Result<Self> {
        let config = Arc::clone(&broker.config());
        let client = Client::between_nodes(None, broker.registration.tls());
        let reason = Arc::new(Reason(Mutex::new(reason)));
        let address = listen_address(&config, config.listen_port).map_err(io::Error::other)?;
        let router = Arc::new(Refusals(reason.clone()));
        let server = Server::bind_ending(address, router, broker.admission(IDLE), Ending::Orderly);
        let server = server
            .map_err(|source| io::Error::other(not_bound("port for clients", address, source)))?;
        let mut reports = JoinSet::new();
        reports.spawn(boxed(report(config, client, reason.clone())));
        Ok(Self { reason, server, _reports: reports })
    }

    pub fn set_reason(&self, reason: String) {
        *self.reason.0.lock() = reason;
    }

    /// Frees the port.
    pub async fn close(self) {
        self.server.stop().await;
    }
}

async fn report(config: Arc<BrokerConfig>, client: Arc<Client>, reason: Arc<Reason>) {
    let looks_up = config.fetch_name_srv_addr_by_dns_lookup;
    let name_servers = NameLookup::new(NameServerList::of(&config), looks_up).next().await;
    loop {
        let waiting = WaitingBroker {
            name: config.broker_name.as_str().into(),
            address: config.broker_address(),
            reason: reason.0.lock().clone(),
        };
        let request = Request::of(RequestCode::NoteWaitingBroker).with_body(pair::encode(&waiting));
        // A name server of Apache refuses the report. The log and the client port also show the reason.
        join_all(name_servers.iter().map(|address| client.call(address, &request, PERIOD))).await;
        tokio::time::sleep(PERIOD).await;
    }
}

impl Reason {
    fn text(&self) -> String {
        format!("it waits for its group: {}", self.0.lock())
    }
}

impl Monitored for Reason {
    fn is_monitored(&self) -> bool {
        false
    }

    fn labels(&self) -> Labels {
        Labels::new()
    }

    fn collect(&self, _: &mut Metrics) {}

    fn problem(&self) -> Option<String> {
        Some(self.text())
    }
}

/// Refuses each request with the reason. Only `/healthz` succeeds.
struct Refusals(Arc<Reason>);

impl Router for Refusals {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        let refusal = Response::refuse(ResponseCode::ServiceNotAvailable, self.0.text());
        for frame in frames.drain(..) {
            connection.reply(&frame, &refusal);
        }
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        Some(Arc::new(Self(self.0.clone())))
    }
}

impl HttpService for Refusals {
    fn answer(&self, request: hyper::Request<Incoming>, _: Ends) -> PendingResponse {
        let reason = self.0.clone();
        Box::pin(async move {
            if let Some(page) = Monitor::new(&reason).answer(&request).await {
                return http::boxed(page);
            }
            let mut refusal = hyper::Response::new(Full::from(reason.text()));
            *refusal.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            http::boxed(refusal)
        })
    }
}
