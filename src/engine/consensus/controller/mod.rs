//! The controller: lets the brokers of one name find each other, and is the witness of their group.
//!
//! It elects nobody, and controllers do not talk to each other. Every broker announces itself to all of
//! them, and the leader of each group picks one as its witness (`consensus/pair/`). The announcements are
//! kept in memory. The only files are those of the witnesses, with 64 bytes for each broker name.

mod registry;
mod tools;
mod witnesses;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;

use self::registry::BrokerRegistry;
use self::witnesses::Witnesses;
use crate::transport::{GROUP_REQUEST, reply_with};
use rmq_protocol::bodies::pair::{
    self, ANNOUNCE, Announcement, AnnouncementResponse, Standing, is_recovery_of,
};
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::controller::{
    ELECT_MASTER, FORGET_BROKERS, GET_CONFIG, GET_CONTROLLERS, GET_SYNC_STATES, UPDATE_CONFIG,
};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_remoting::gate::{Gate, Writers};
use rmq_remoting::server::{Admission, Ending, Server};
use rmq_remoting::tls::ServerTls;
use rmq_util::tasks::{spawn, spawn_blocking};

/// A connection without traffic for this long is closed.
const IDLE: Duration = Duration::from_secs(120);
/// Maximum number of requests that wait for the disk or for a broker. More are refused as busy.
const MAX_WAITING: usize = 256;
/// Maximum size of a request, in bytes.
const LONGEST_REQUEST: usize = 64 << 10;

#[derive(Clone, Debug)]
pub struct ControllerSettings {
    pub listen: SocketAddr,
    /// The folder of the witnesses.
    pub dir: PathBuf,
    pub writers: Writers,
    /// Tools show this field and the next three. `group` is the name of all controllers together.
    pub group: Option<String>,
    pub own_id: String,
    /// The ids and addresses of all controllers. Empty if the configuration lists none.
    pub peers: Vec<(String, String)>,
    pub config_text: String,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Folder(io::Error),
    #[error(transparent)]
    Listen(io::Error),
}

struct ControllerState {
    settings: ControllerSettings,
    registry: BrokerRegistry,
    witnesses: Witnesses,
    waiting: Arc<Semaphore>,
}

/// A controller that listens.
pub struct Controller(Server);

impl Controller {
    pub fn start(
        settings: ControllerSettings,
        tls: Arc<ServerTls>,
        gate: Arc<Gate>,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let witnesses = Witnesses::open(settings.dir.clone()).map_err(StartError::Folder)?;
            let address = settings.listen;
            let waiting = Arc::new(Semaphore::new(MAX_WAITING));
            let state = Arc::new(ControllerState {
                settings,
                registry: BrokerRegistry::default(),
                witnesses,
                waiting,
            });
            let router = Arc::new(ControllerRouter(state));
            let admission = Admission::new(IDLE, tls, gate);
            let server = Server::bind_ending(address, router, admission, Ending::Orderly);
            server.map(Self).map_err(StartError::Listen)
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    pub async fn stop(self) {
        self.0.stop().await;
    }
}

struct ControllerRouter(Arc<ControllerState>);

/// How the response to a request is produced.
enum PendingResponse {
    Now(Response),
    /// On a blocking thread, because it needs the disk.
    Blocking(Box<dyn FnOnce() -> Response + Send>),
    /// In a task, which waits until a broker has acted.
    Later(BoxFuture<'static, Response>),
}

impl Router for ControllerRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        connection.hand_over(
            frames,
            |_| true,
            |request| {
                let pending =
                    self.0.begin(connection, &request).unwrap_or_else(PendingResponse::Now);
                self.0.finish(connection, &request, pending);
            },
        );
    }
}

impl ControllerState {
    /// Checks and decodes `request`, and decides where its response is produced. `Err` is a
    /// refusal. Does not block.
    fn begin(
        self: &Arc<Self>,
        connection: &Arc<Connection>,
        request: &Frame,
    ) -> Result<PendingResponse, Response> {
        if request.wire_len() > LONGEST_REQUEST {
            return Err(failed(format!("the request is longer than {LONGEST_REQUEST} bytes")));
        }

        if !matches!(request.code, GET_CONTROLLERS | GET_SYNC_STATES | GET_CONFIG) {
            self.settings.writers.check(connection, "controller")?;
        }
        match request.code {
            GET_CONTROLLERS => {
                Ok(PendingResponse::Now(tools::controllers(&self.settings, connection)))
            }
            GET_SYNC_STATES => {
                tools::sync_states(&self.registry, request).map(PendingResponse::Now)
            }
            GET_CONFIG => {
                Ok(PendingResponse::Now(Response::with_body(self.settings.config_text.clone())))
            }
            UPDATE_CONFIG => Err(failed(
                "a controller of rmq reads its settings at its start: edit its file, and restart it",
            )),
            GROUP_REQUEST => {
                let witness_request = self.witnesses.ask(connection, request).map_err(failed)?;
                Ok(match witness_request.try_respond() {
                    Some(response) => PendingResponse::Now(reply_with(&response)),
                    None => PendingResponse::Blocking(Box::new(move || {
                        reply_with(&witness_request.answer())
                    })),
                })
            }
            ANNOUNCE => Ok(self.announce(connection, pair::decode(request.body())?)),
            ELECT_MASTER => {
                let electing = tools::elect(self.clone(), request.header()?);
                Ok(PendingResponse::Later(Box::pin(async { electing.await.into() })))
            }
            FORGET_BROKERS => {
                let forgetting = tools::forget(self.clone(), request.header()?);
                Ok(PendingResponse::Later(Box::pin(async { forgetting.await.into() })))
            }
            code => Err(Response::not_supported(code)),
        }
    }

    fn finish(&self, connection: &Arc<Connection>, request: &Frame, pending: PendingResponse) {
        let permit = self.waiting.clone().try_acquire_owned();
        let connection = connection.clone();
        let request = request.for_response();
        match (pending, permit) {
            (PendingResponse::Now(reply), _) => connection.reply(&request, &reply),
            (_, Err(_)) => {
                let busy = Response::refuse(ResponseCode::SystemBusy, "too many requests wait");
                connection.reply(&request, &busy);
            }
            (PendingResponse::Blocking(response), Ok(permit)) => {
                spawn_blocking(move || {
                    connection.reply(&request, &response());
                    drop(permit);
                });
            }
            (PendingResponse::Later(response), Ok(permit)) => {
                spawn(async move {
                    connection.reply(&request, &response.await);
                    drop(permit);
                });
            }
        }
    }

    /// The first announcement of a member creates the witness for its name. The first one after a recovery
    /// replaces that witness, so the controller remembers the recovery.
    fn announce(
        self: &Arc<Self>,
        connection: &Arc<Connection>,
        announcement: Announcement,
    ) -> PendingResponse {
        let name = announcement.broker_name.clone();
        let witness = self.witnesses.of(&name);
        let mut new_group = None;
        if let Standing::Member { group, .. } = announcement.standing {
            match witness {
                None => new_group = Some(group),
                Some(known) if is_recovery_of(group, known.group) => {
                    self.registry.forget(&name);
                    new_group = Some(group);
                }
                // The number of the witness shows this member that it was left behind.
                Some(known) if is_recovery_of(known.group, group) => {
                    let response =
                        AnnouncementResponse { witness, ..AnnouncementResponse::default() };
                    return PendingResponse::Now(Response::with_body(pair::encode(&response)));
                }
                Some(_) => {}
            }
        }

        let mut response = match self.registry.post(announcement, connection) {
            Ok(response) => response,
            Err(reason) => return PendingResponse::Now(failed(reason)),
        };
        response.witness = witness;
        response.controllers =
            self.settings.peers.iter().map(|(_, address)| address.clone()).collect();

        let Some(group) = new_group else {
            return PendingResponse::Now(Response::with_body(pair::encode(&response)));
        };
        let state = self.clone();
        PendingResponse::Blocking(Box::new(move || {
            // The brokers need the addresses of each other even if this disk fails.
            response.witness = state.witnesses.create(&name, group);
            Response::with_body(pair::encode(&response))
        }))
    }
}

fn failed(remark: impl Into<String>) -> Response {
    Response::refuse(ResponseCode::SystemError, remark.into())
}

#[cfg(test)]
mod tests;
