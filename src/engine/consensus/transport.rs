//! Sends requests between the members of a group as frames of the remoting protocol.
//!
//! The body of a frame has the length of the encoded request (4 bytes), the request, and the bytes of
//! all its pieces. The member answers on the port of `dLegerPeers`.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use openraft::EntryPayload;

use super::member::Member;
use super::network::dead_leader::until_refused;
use super::peers::{Dial, Peer, Request, Response};
use super::types::{EntryContent, MemberId, Piece};
use rmq_protocol::frame::{self, Frame, Response as FrameResponse};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::connection::{CallError, Connection, Router};
use rmq_util::tasks::spawn;

/// Request code of all frames. Apache's DLedger uses codes from 51,000 on for the same purpose.
pub const GROUP_REQUEST: i32 = 51_100;
/// Request code of a frame whose body is the frame of a client. A member passes it on to the leader.
pub const CLIENT_REQUEST: i32 = 51_101;
/// Field with the address of the client, in a frame that one member sends for it to another.
pub const CLIENT_ADDRESS: &str = "clientAddress";

/// Wraps `request` in a [`CLIENT_REQUEST`], so that the broker of another member handles it.
pub fn for_broker(request: &frame::Request) -> frame::Request {
    // The body is a frame without its length.
    let inner = request.encode(0, false).split_off(4);
    frame::Request::of(RequestCode::Other(CLIENT_REQUEST)).with_body(inner)
}

/// Sends requests to other members.
#[derive(Clone)]
pub struct RemotingDial(pub Arc<Client>);

/// A connection to another member.
pub struct RemotingPeer {
    client: Arc<Client>,
    address: String,
}

impl Dial for RemotingDial {
    type Peer = RemotingPeer;

    fn dial(&self, _: MemberId, address: &str) -> RemotingPeer {
        RemotingPeer { client: self.0.clone(), address: address.to_owned() }
    }
}

impl Peer for RemotingPeer {
    async fn call(&mut self, request: Request, timeout: Duration) -> io::Result<Response> {
        call(&self.client, &self.address, FieldList::default(), request, timeout).await
    }

    async fn disconnect(&mut self) {
        self.client.disconnect(&self.address).await;
    }

    async fn until_dead(&mut self) {
        until_refused(&self.address).await;
    }
}

/// Sends `request` to `address` in a frame with `fields`, and waits for the response.
pub async fn call(
    client: &Client,
    address: &str,
    fields: FieldList,
    request: Request,
    timeout: Duration,
) -> io::Result<Response> {
    let (head, pieces) = encode(request)?;
    let mut request = frame::Request::of(RequestCode::Other(GROUP_REQUEST)).with_body(head);
    request.fields = fields;

    let response = client.call_with_slices(address, &request, pieces, timeout).await;
    // Callers act on two kinds of error: a timeout is no failure of a copy, and a request that is
    // denied is repeated with the former account.
    let response = response.map_err(|error| match error {
        CallError::Timeout { .. } => io::Error::new(io::ErrorKind::TimedOut, error),
        _ => io::Error::other(error),
    })?;

    if response.response_code() != ResponseCode::Success {
        let kind = match response.response_code() {
            ResponseCode::NoPermission => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        return Err(io::Error::new(kind, response.remark.clone().unwrap_or_default()));
    }
    postcard::from_bytes(response.body()).map_err(io::Error::other)
}

/// The frame that answers a request with `answer`.
pub(crate) fn reply_with(response: &Response) -> FrameResponse {
    match postcard::to_vec(response) {
        Ok(body) => FrameResponse::with_body(body),
        Err(error) => FrameResponse::refuse(ResponseCode::SystemError, error.to_string()),
    }
}

/// Returns the encoded request after its length, and the bytes of its pieces.
fn encode(mut request: Request) -> io::Result<(Vec<u8>, Vec<Bytes>)> {
    let encoded = postcard::to_vec(&request).map_err(io::Error::other)?;
    let len = u32::try_from(encoded.len()).map_err(io::Error::other)?;
    let mut pieces = Vec::new();
    for_each_piece(&mut request, |piece| pieces.push(std::mem::take(&mut piece.bytes)));
    Ok(([&len.to_be_bytes()[..], &encoded].concat(), pieces))
}

/// Passes the pieces whose bytes follow the request to `each`.
fn for_each_piece(request: &mut Request, mut each: impl FnMut(&mut Piece)) {
    match request {
        Request::Append(append) => {
            for entry in &mut append.entries {
                if let EntryPayload::Normal(EntryContent::Piece(piece)) = &mut entry.payload {
                    each(piece);
                }
            }
        }
        Request::Copy(_, piece) => each(piece),
        _ => {}
    }
}

/// Decodes a request. No length in the request is trusted beyond the size of `body`.
pub(crate) fn decode(mut body: Bytes) -> io::Result<Request> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidData);
    let len = body.try_get_u32().map_err(|_| invalid())? as usize;
    let head = body.get(..len).ok_or_else(invalid)?;
    let mut request: Request = postcard::from_bytes(head).map_err(io::Error::other)?;
    body.advance(len);
    // Missing bytes are found by the checksum of the piece.
    for_each_piece(&mut request, |piece| {
        piece.bytes = body.split_to(body.len().min(piece.len as usize));
    });
    Ok(request)
}

/// Whether another member may send requests. Receives the frame and the address of its sender; the
/// error is the reason.
pub type Admission = Box<dyn Fn(&Frame, IpAddr) -> Result<(), String> + Send + Sync>;

/// Passes requests of other members to a member.
pub struct MemberRouter {
    /// The member that answers.
    pub member: Arc<Member>,
    /// Who may send requests.
    pub admission: Admission,
    /// Handles the requests of clients that other members pass on.
    pub clients: Arc<dyn Router>,
}

impl MemberRouter {
    /// Unwraps a [`CLIENT_REQUEST`], and passes the inner request to the broker. With
    /// [`CLIENT_ADDRESS`], the broker sees a connection from that address instead of the member's
    /// connection.
    fn handle_client(&self, connection: &Arc<Connection>, outer: &Frame) {
        match Frame::decode(outer.body_bytes()) {
            Ok(mut request) => {
                // The response to the client's request is also the response to this frame.
                request.opaque = outer.opaque;
                let client = outer.fields().get(CLIENT_ADDRESS).ok().flatten();
                let Some(client) = client.and_then(|address| address.parse().ok()) else {
                    return self.clients.handle(connection, &mut vec![request]);
                };

                let member = connection.clone();
                let opaque = outer.opaque;
                let response = Box::new(move |frame: Frame| {
                    if frame.is_response() && frame.opaque == opaque {
                        member.pass_on(frame);
                    }
                });
                let client = Connection::in_process(client, connection.local(), response);
                self.clients.handle(&client, &mut vec![request]);
            }
            Err(error) => {
                let reply = FrameResponse::refuse(ResponseCode::SystemError, error.to_string());
                connection.reply(outer, &reply);
            }
        }
    }
}

impl Router for MemberRouter {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for frame in frames.drain(..) {
            if !matches!(frame.code, GROUP_REQUEST | CLIENT_REQUEST) {
                connection.reply(&frame, &FrameResponse::not_supported(frame.code));
                continue;
            }
            if let Err(reason) = (self.admission)(&frame, connection.peer().ip()) {
                tracing::warn!(peer = %connection.peer(), reason, "a request to the group is refused");
                connection
                    .reply(&frame, &FrameResponse::refuse(ResponseCode::NoPermission, reason));
                continue;
            }
            if frame.code == CLIENT_REQUEST {
                self.handle_client(connection, &frame);
                continue;
            }

            let member = self.member.clone();
            let connection = connection.clone();
            spawn(async move {
                let response = match decode(frame.body_bytes()) {
                    Ok(request) => member.answer(request).await,
                    Err(error) => Response::Failed(error.to_string()),
                };
                connection.reply(&frame, &reply_with(&response));
            });
        }
    }
}
