//! Passes each request to its handler. The request table defines the handler for each request code.

use std::sync::Arc;

use super::routes::ConnectionId;
use super::{Accounts, NameServer, config, faults, handlers, kv};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::route::GetRouteInfoHeader;
use rmq_protocol::request::codes::{Execution, RequestCode, for_each_request};
use rmq_protocol::request::namesrv_access::NamesrvAccess;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::faults::Proceed;
use rmq_remoting::http::HttpService;
use rmq_util::tasks::{spawn, spawn_blocking};

/// Maximum size in bytes of a request that accesses files: a key with its value, or some settings.
const MAX_ADMIN_LEN: usize = 1024 * 1024;
/// Maximum size in bytes of a request that waits for an election.
const MAX_WAITING_LEN: usize = 2048;

macro_rules! dispatch {
    ([$server:ident $connection:ident $request:ident]
        $($code:literal $name:ident $apache:literal $execution:ident
        namesrv [$($n:tt)*] broker [$($b:tt)*] client [$($c:tt)*];)*) => {
        match $request.request_code() {
            $( RequestCode::$name => dispatch!(@call [$($n)*] $server $connection $request), )*
            RequestCode::Other(code) => Response::not_supported(code),
        }
    };
    (@call [-] $server:ident $connection:ident $request:ident) => {
        Response::not_supported($request.code)
    };
    (@call [$handler:path] $server:ident $connection:ident $request:ident) => {
        Response::from($handler($server, $connection, $request))
    };
}

/// Runs the handler of `request`.
fn respond(server: &NameServer, connection: &Arc<Connection>, request: &Frame) -> Response {
    for_each_request!(dispatch server connection request)
}

/// Handles the requests that a name server receives.
pub(super) struct NamesrvRouter {
    pub(super) server: Arc<NameServer>,
    pub(super) accounts: Option<Accounts>,
    /// Serves the pages for monitoring.
    pub(super) http: Arc<dyn HttpService>,
}

impl Router for NamesrvRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        let may_be_long = |_: &Frame| true;
        connection.hand_over(frames, may_be_long, |request| {
            if let Err(refusal) = self.authorize(connection, &request) {
                return connection.reply(&request, &refusal);
            }
            match request.request_code().execution() {
                Execution::Admin => self.handle_blocking(connection, request),
                _ if faults::apply(&self.server, connection, &request) == Proceed::Not => {}
                _ if self.wait_for_election(connection, &request).is_some() => {}
                _ => connection.reply(&request, &respond(&self.server, connection, &request)),
            }
        });
    }

    fn is_public(&self, request: &Frame) -> bool {
        request.request_code().namesrv_access() == Some(NamesrvAccess::Route)
    }

    fn http(&self) -> Option<Arc<dyn HttpService>> {
        Some(self.http.clone())
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.server.disconnected(ConnectionId(connection.id()));
    }
}

impl NamesrvRouter {
    fn authorize(&self, connection: &Connection, request: &Frame) -> Result<(), Response> {
        let writers = &self.server.writers;
        match (request.request_code().namesrv_access(), &self.accounts) {
            (None | Some(NamesrvAccess::Route), _) => Ok(()),
            _ if self.server.config.current().is_for_routes_only(connection.local().port()) => {
                let remark = "this port of the name server serves only routes (routesOnlyPorts)";
                Err(Response::refuse(ResponseCode::NoPermission, remark))
            }
            (Some(_), Some(_)) if writers.include(connection) => Ok(()),
            (Some(_), Some(check_account)) => check_account(connection, request),
            (Some(NamesrvAccess::Change), None) => writers.check(connection, "name server"),
            (Some(NamesrvAccess::Read | NamesrvAccess::List), None) => Ok(()),
        }
    }

    /// Responds later to a request for a route whose failover group elects a master. Returns `None` if the
    /// caller must respond.
    fn wait_for_election(&self, connection: &Arc<Connection>, request: &Frame) -> Option<()> {
        let is_route = request.request_code() == RequestCode::GetRouteInfoByTopic;
        if !is_route || !self.server.elections.are_running() || request.wire_len() > MAX_WAITING_LEN
        {
            return None;
        }
        let GetRouteInfoHeader { topic, .. } = request.header().ok()?;
        let deadline = self.server.election_end(&topic)?;
        let permit = self.server.waiting_routes.clone().try_acquire_owned().ok()?;

        let server = self.server.clone();
        let connection = connection.clone();
        let request = request.detached();
        spawn(async move {
            server.until_elected(&topic, deadline).await;
            connection.reply(&request, &respond(&server, &connection, &request));
            drop(permit);
        });
        Some(())
    }

    /// Runs a handler that accesses files on a blocking thread.
    fn handle_blocking(&self, connection: &Arc<Connection>, request: Frame) {
        if request.wire_len() > MAX_ADMIN_LEN {
            let remark = format!("the request is longer than {MAX_ADMIN_LEN} bytes");
            return connection
                .reply(&request, &Response::refuse(ResponseCode::SystemError, remark));
        }

        let Ok(permit) = self.server.admin.clone().try_acquire_owned() else {
            let busy =
                Response::refuse(ResponseCode::SystemBusy, "too many admin requests at once");
            connection.reply(&request, &busy.in_json());
            return;
        };

        let server = self.server.clone();
        let connection = connection.clone();
        spawn_blocking(move || {
            let _permit = permit;
            connection.reply(&request, &respond(&server, &connection, &request));
        });
    }
}
