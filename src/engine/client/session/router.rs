//! Receives the requests that brokers send to a client, and passes each request to its handler.

use std::sync::Arc;

use tokio::sync::Notify;

use super::abilities::KnownAbilities;
use super::listeners::Listeners;
use super::pushed;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::codes::for_each_request;
use rmq_remoting::connection::{Connection, Router};

/// Handles the requests that have an entry in the `client` column of the request table.
#[derive(Default)]
pub struct ClientRouter {
    /// The producers and consumers that handle the requests.
    pub listeners: Arc<Listeners>,
    /// Notified when a connection is lost. The broker then removes this client from its groups.
    pub connection_lost: Arc<Notify>,
    pub(super) abilities: Arc<KnownAbilities>,
}

macro_rules! serve {
    ($listeners:ident, $connection:ident, $request:ident, [-]) => {
        Some(Response::not_supported($request.code))
    };
    ($listeners:ident, $connection:ident, $request:ident, [$($handler:tt)+]) => {
        $($handler)+($listeners, $connection, $request)
    };
}

macro_rules! dispatch {
    ([] $($code:literal $name:ident $apache:literal $execution:ident
        namesrv [$($n:tt)*] broker [$($b:tt)*] client $client:tt;)*) => {
        /// Handles a request. Returns `None` if the response comes later or is not expected.
        fn dispatch(
            listeners: &Listeners,
            connection: &Arc<Connection>,
            request: &Frame,
        ) -> Option<Response> {
            match request.request_code() {
                $( RequestCode::$name => serve!(listeners, connection, request, $client), )*
                RequestCode::Other(code) => Some(Response::not_supported(code)),
            }
        }
    };
}

for_each_request!(dispatch);

impl Router for ClientRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for request in frames.drain(..) {
            if let Some(reply) = dispatch(&self.listeners, connection, &request) {
                connection.reply(&request, &reply);
            }
        }
    }

    fn closed(&self, _: &Arc<Connection>) {
        self.abilities.forget();
        self.connection_lost.notify_one();
    }
}
