//! Passes each request to its handler. The request table defines the handler for each request code.
//!
//! If several send requests were read together, their messages are appended together. Pulls are
//! handled at once, and so are requests that need no access to files. Requests that may access
//! files run on a limited number of blocking threads. Requests that wait for an append or for
//! another client get their response later, without blocking a thread.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{namespaces, proxied};
use crate::Broker;
use crate::handlers::clients::{order_lock, relay};
use crate::handlers::failover::master::{BEGIN_RELAY, END_RELAY, MOVE_RELAY};
use crate::handlers::failover::{master, pair, preference, requests as members, wake_consumers};
use crate::handlers::offsets::reset_offsets;
use crate::handlers::peers::repair;
use crate::handlers::pull::query;
use crate::handlers::send::{SendGroup, reply_message, send_back};
use crate::handlers::timers::{delay, recall};
use crate::handlers::{admin, clients, faults, offsets, pop, pull, send, timers, transactions};
use crate::operations::blocking::run_blocking;
use crate::operations::caller::Refusal;
use crate::operations::effects::with_effects;
use crate::operations::presence;
use crate::state::audit::Audit;
use crate::state::audit::subject::is_change;
use crate::state::failover::GroupPlace;
use crate::state::failover::fitness::ASK_FIT;
use crate::stats::requests::{Exchange, RequestTimes};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::{Execution, RequestCode, for_each_request};
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::BROWSER;
use rmq_remoting::connection::{Connection, ResponseLog, Router};
use rmq_remoting::faults::Proceed;
use rmq_remoting::http::HttpService;

/// The port on which a connection was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// `listenPort`: serves all requests.
    Main,
    /// `listenPort - 2`: serves all requests except pulls.
    Vip,
    /// The port of `dLegerPeers`: serves requests that another member of the group has checked and
    /// forwarded.
    Group,
    /// No port: requests whose signatures were verified before.
    Gateway,
}

/// Handles the requests that arrive on one port.
pub struct BrokerRouter {
    broker: Arc<Broker>,
    port: Port,
    /// Serves clients that speak HTTP.
    http: Option<Arc<dyn HttpService>>,
}

type Handler = fn(&Arc<Broker>, &Arc<Connection>, &Frame) -> Response;

/// Runs the handler of a row in the request table. Its column `execution` determines where the
/// handler runs and what it receives.
macro_rules! run {
    ($execution:ident [-] $request:ident $broker:ident $connection:ident $sends:ident) => {
        refuse_unknown($connection, &$request)
    };
    (send [$($handler:tt)+] $request:ident $broker:ident $connection:ident $sends:ident) => {
        $($handler)+($sends, $request)
    };
    (pull [$($handler:tt)+] $request:ident $broker:ident $connection:ident $sends:ident) => {
        $($handler)+($broker, $connection, $request)
    };
    (later [$($handler:tt)+] $request:ident $broker:ident $connection:ident $sends:ident) => {
        $($handler)+($broker, $connection, $request)
    };
    (now [$($handler:tt)+] $request:ident $broker:ident $connection:ident $sends:ident) => {
        $connection.reply(&$request, &$($handler)+($broker, $connection, &$request).into())
    };
    ($threads:ident [$($handler:tt)+] $request:ident $broker:ident $connection:ident $sends:ident) => {
        run_on_thread($broker, $connection, $request, |broker, connection, request| {
            $($handler)+(broker, connection, request).into()
        })
    };
}

macro_rules! run_by_code {
    ([$request:ident $broker:ident $connection:ident $sends:ident]
        $($code:literal $name:ident $apache:literal $execution:ident
        namesrv $n:tt broker $handler:tt client $c:tt;)*) => {
        match $request.request_code() {
            $( RequestCode::$name => {
                run!($execution $handler $request $broker $connection $sends)
            } )*
            RequestCode::Other(_) => refuse_unknown($connection, &$request),
        }
    };
}

fn run_on_thread(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    request: Frame,
    handler: Handler,
) {
    run_blocking(broker, connection, request, move |broker, connection, request| {
        let handle = || handler(broker, connection, &request);
        let response = if is_change(request.request_code()) {
            with_effects(broker, connection, &request, handle)
        } else {
            handle()
        };
        connection.reply(&request, &response);
    });
}

fn refuse_unknown(connection: &Connection, request: &Frame) {
    connection.reply(request, &Response::not_supported(request.code));
}

impl BrokerRouter {
    pub fn new(broker: Arc<Broker>, port: Port) -> Arc<Self> {
        Arc::new(Self { broker, port, http: None })
    }

    /// Like [`BrokerRouter::new`] for the main port, on which `http` serves clients too.
    pub fn with_http(broker: Arc<Broker>, http: Arc<dyn HttpService>) -> Arc<Self> {
        Arc::new(Self { broker, port: Port::Main, http: Some(http) })
    }

    /// Handles a request. A send is only added to `sends`.
    fn handle_one<'b>(
        &'b self,
        connection: &'b Arc<Connection>,
        request: Frame,
        sends: &mut SendGroup<'b>,
    ) {
        let broker = &self.broker;
        // A proxy names the client of its connection in its first request, which has its own check
        // of rights.
        if self.port == Port::Main && proxied::begin(broker, connection, &request) {
            return;
        }
        if let Some(group) = broker.group.get()
            && self.handle_member_request(group, connection, &request)
        {
            return;
        }

        let Some(request) = self.admit(connection, request) else { return };
        if self.port == Port::Vip && request.request_code().execution() == Execution::Pull {
            return refuse_unknown(connection, &request);
        }

        if let Some(group) = broker.group.get()
            && group.must_hold(broker, &request)
        {
            // The leader is changing. The request is served later, when `sends` has already been
            // submitted.
            let router = Self::new(broker.clone(), self.port);
            return group.hold(broker, connection, &request, move |connection, request| {
                let mut sends = SendGroup::new(&router.broker, connection, &[]);
                router.serve(connection, request, &mut sends);
                sends.submit();
            });
        }
        self.serve(connection, request, sends);
    }

    /// Resolves the names in `request`, and checks its rights. Responds itself, and returns `None`, if no
    /// handler may run.
    fn admit(&self, connection: &Connection, request: Frame) -> Option<Frame> {
        let broker = &self.broker;
        let reply = |response: Response| connection.reply(&request, &response);
        let resolved = namespaces::resolve(broker, connection, &request).map_err(reply).ok()?;

        if let Some(acl) = &broker.acl {
            let peer = connection.peer().ip();
            let allowed = match (self.port, &resolved) {
                (Port::Group, _) => Ok(()),
                (Port::Gateway, _) => acl.check_verified(&request, peer),
                (Port::Main | Port::Vip, None) => acl.check(&request, peer),
                (Port::Main | Port::Vip, Some(resolved)) => {
                    acl.check_resolved(&request, &resolved.request, peer)
                }
            };
            if let Err(reason) = allowed {
                broker.audit_refusal(connection, &request, &reason);
                reply(Refusal::by(acl, reason).into());
                return None;
            }
            // A console asks whether its user may send this request to a name server.
            if request.request_code().is_for_name_servers()
                && matches!(request.fields().get(BROWSER), Ok(Some(_)))
            {
                reply(Response::success());
                return None;
            }
        }

        match resolved {
            Some(resolved) => resolved.enter(broker, connection).map_err(reply).ok(),
            None => Some(request),
        }
    }

    /// Handles `request` if it is a request between members of a failover group, and returns whether it is.
    /// Records the clients that use this member's address, and not that of the group.
    fn handle_member_request(
        &self,
        group: &GroupPlace,
        connection: &Connection,
        request: &Frame,
    ) -> bool {
        let broker = &self.broker;
        let reply = match (self.port, request.code) {
            (Port::Group, wake_consumers::WAKE) => {
                Some(wake_consumers::handle_wake_request(&broker.consumers, request))
            }
            (Port::Group, ASK_FIT) => {
                Some(preference::handle_fitness_request(group, &broker.store))
            }
            (Port::Group, _) => master::handle_address_request(group, &broker.config(), request),
            (Port::Main, BEGIN_RELAY) => {
                Some(master::begin_relay(group, connection, request).into())
            }
            // The client moves to another member, so the end of this connection does not count as a
            // cut-off.
            (Port::Main, MOVE_RELAY) if connection.is_relayed() => {
                group.cut_off.relays.lock().remove(&connection.id());
                Some(Response::success())
            }
            (Port::Main, END_RELAY) if connection.is_relayed() => {
                presence::leave(broker, connection);
                Some(Response::success())
            }
            _ => {
                let code = request.request_code();
                let transfers_messages =
                    matches!(code.execution(), Execution::Send | Execution::Pull)
                        || code == RequestCode::PopMessage;
                let is_direct = || {
                    !connection.is_relayed()
                        && i32::from(connection.local().port()) != broker.config().group_listen_port
                };
                // A former leader that stops waits for these clients. `mark` is true only once for
                // each connection.
                if transfers_messages && connection.mark() && is_direct() {
                    group.history.lock().users.insert(connection.id());
                }
                None
            }
        };

        let Some(reply) = reply else { return false };
        connection.reply(request, &reply);
        true
    }

    /// Handles a request that is allowed, or forwards it to the leader of the group.
    fn serve<'b>(
        &'b self,
        connection: &'b Arc<Connection>,
        request: Frame,
        sends: &mut SendGroup<'b>,
    ) {
        let broker = &self.broker;
        // A request is forwarded only once, even if two members disagree about the leader.
        if self.port != Port::Group
            && let Some(group) = broker.group.get()
            && let Some(leader) = group.leader_for(&request)
        {
            return group.pass_on(broker, connection, &request, &leader);
        }

        if faults::before_request(broker, connection, &request) == Proceed::Not {
            return;
        }
        if is_change(request.request_code()) {
            broker.audit.begin(connection, &request, broker.acl.is_some());
        }
        for_each_request!(run_by_code request broker connection sends)
    }
}

/// Records the result of each request in the statistics and in the audit log.
struct ResponseRecorder {
    times: Arc<RequestTimes>,
    audit: Arc<Audit>,
}

impl ResponseLog for ResponseRecorder {
    fn answered(&self, connection: u64, request: &Frame, result: ResponseCode, took: Duration) {
        let code = request.request_code();
        self.times.add(Exchange::Remoting(code, result), took, 1);
        // Clients and operators both send these two requests.
        let may_be_change =
            matches!(code, RequestCode::UpdateConsumerOffset | RequestCode::EndTransaction);
        if is_change(code) || may_be_change {
            self.audit.answered(connection, request, result);
        }
    }
}

impl Router for BrokerRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        connection.response_log.get_or_init(|| {
            Arc::new(ResponseRecorder {
                times: self.broker.stats.requests.clone(),
                audit: self.broker.audit.clone(),
            })
        });

        let now = Instant::now();
        for frame in frames.iter_mut() {
            frame.arrived.get_or_insert(now);
        }

        let mut sends = SendGroup::new(&self.broker, connection, frames);
        // Responses to sends are short, so sends are handled even if the client has not read earlier
        // responses.
        let may_be_long = |request: &Frame| request.request_code().execution() != Execution::Send;
        connection.hand_over(frames, may_be_long, |request| {
            self.handle_one(connection, request, &mut sends);
        });
        sends.submit();
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        self.http.clone()
    }

    fn closed(&self, connection: &Arc<Connection>) {
        if let Some(group) = self.broker.group.get() {
            group.history.lock().users.remove(&connection.id());
            let was_relayed = group.cut_off.relays.lock().remove(&connection.id()).is_some();
            if was_relayed && !self.broker.config().is_slave() {
                wake_consumers::record_cut_off(
                    &self.broker.consumers,
                    &group.cut_off,
                    connection.id(),
                );
            }
        }
        clients::closed(&self.broker, connection);
    }
}
