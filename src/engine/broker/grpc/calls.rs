//! Passes each call to its handler.

use std::sync::Arc;
use std::time::Instant;

use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Response, StatusCode};
use prost::Message;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic_prost::ProstCodec;

use super::caller::{Call, identify};
use super::sessions::Sessions;
use super::status::Answer;
use super::{acknowledge, receive, routes, send, settings, telemetry, transaction};
use crate::engine::broker::stats::requests::{Exchange, RequestTimes};
use crate::engine::protocol::grpc::definition::{Code, Status};
use crate::engine::remoting::passing::link::{MAX_LEN, SERVICE};
use crate::engine::util::addresses::Ends;

/// Answers one call that arrived on `connection`.
pub async fn answer(
    sessions: Arc<Sessions>,
    connection: Ends,
    request: Request<Incoming>,
) -> Response<Body> {
    let kind = request.headers().get(CONTENT_TYPE).map(|kind| kind.as_bytes());
    if !kind.is_some_and(|kind| kind.starts_with(b"application/grpc")) {
        let mut refusal = Response::new(Body::empty());
        *refusal.status_mut() = match request.uri().path().starts_with(SERVICE) {
            true => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            false => StatusCode::NOT_FOUND,
        };
        return refusal;
    }
    let path = request.uri().path().to_owned();
    let name = path.strip_prefix(SERVICE).unwrap_or_default();
    let caller = identify(&sessions, connection, name, request.headers());
    match name {
        "QueryRoute" => unary("QueryRoute", caller, request, routes::query_route).await,
        "QueryAssignment" => {
            unary("QueryAssignment", caller, request, routes::query_assignment).await
        }
        "Heartbeat" => unary("Heartbeat", caller, request, settings::heartbeat).await,
        "NotifyClientTermination" => {
            unary("NotifyClientTermination", caller, request, settings::terminate).await
        }
        "SendMessage" => unary("SendMessage", caller, request, send::send).await,
        "RecallMessage" => unary("RecallMessage", caller, request, send::recall).await,
        "EndTransaction" => unary("EndTransaction", caller, request, transaction::end).await,
        "AckMessage" => unary("AckMessage", caller, request, acknowledge::acknowledge).await,
        "ChangeInvisibleDuration" => {
            unary("ChangeInvisibleDuration", caller, request, acknowledge::change_invisible).await
        }
        "ForwardMessageToDeadLetterQueue" => {
            unary("ForwardMessageToDeadLetterQueue", caller, request, acknowledge::bury).await
        }
        "ReceiveMessage" => receive_messages(caller, request).await,
        "Telemetry" => exchange_commands(caller, request).await,
        _ => tonic::Status::unimplemented(format!("{path} is not implemented")).into_http(),
    }
}

/// Measures the time of a call.
struct Timing {
    name: &'static str,
    began: Instant,
    times: Arc<RequestTimes>,
}

impl Timing {
    fn begin(name: &'static str, call: &Call) -> Self {
        Self { name, began: Instant::now(), times: call.broker.stats.requests.clone() }
    }

    fn end(self, status: Option<&Status>) {
        let code = status.and_then(|status| Code::try_from(status.code).ok()).unwrap_or_default();
        self.times.add(Exchange::Grpc(self.name, code), self.began.elapsed(), 1);
    }
}

fn grpc<Q, A>() -> Grpc<ProstCodec<A, Q>>
where
    Q: Message + Default + 'static,
    A: Message + 'static,
{
    Grpc::new(ProstCodec::default()).max_decoding_message_size(MAX_LEN)
}

/// Answers a call with one request and one answer.
async fn unary<Q, A, F>(
    name: &'static str,
    caller: Result<Call, Status>,
    request: Request<Incoming>,
    handler: fn(Call, Q) -> F,
) -> Response<Body>
where
    Q: Message + Default + 'static,
    A: Answer,
    F: Future<Output = Result<A, Status>> + Send,
{
    let service = tower::service_fn(move |request: tonic::Request<Q>| {
        let caller = caller.clone();
        async move {
            let (headers, _, request) = request.into_parts();
            let answer = match caller {
                Ok(call) => {
                    let timing = Timing::begin(name, &call);
                    let answer =
                        handler(Call { headers: headers.into_headers(), ..call }, request).await;
                    timing.end(answer.as_ref().map_or_else(Some, A::status));
                    answer
                }
                Err(refusal) => Err(refusal),
            };
            Ok::<_, tonic::Status>(tonic::Response::new(answer.unwrap_or_else(A::refused)))
        }
    });
    grpc::<Q, A>().unary(service, request).await
}

/// Answers ReceiveMessage: a status, the messages, and the time.
async fn receive_messages(
    caller: Result<Call, Status>,
    request: Request<Incoming>,
) -> Response<Body> {
    let service = tower::service_fn(move |request: tonic::Request<_>| {
        let caller = caller.clone();
        async move {
            let (headers, _, request) = request.into_parts();
            let parts = match caller {
                Ok(call) => {
                    let timing = Timing::begin("ReceiveMessage", &call);
                    let parts =
                        receive::receive(Call { headers: headers.into_headers(), ..call }, request)
                            .await;
                    timing.end(parts.as_ref().map_or_else(Some, |parts| parts.first()?.status()));
                    parts
                }
                Err(refusal) => Err(refusal),
            };
            let parts = parts.unwrap_or_else(|refusal| vec![Answer::refused(refusal)]);
            let parts = parts.into_iter().map(Ok);
            Ok::<_, tonic::Status>(tonic::Response::new(stream::iter(parts)))
        }
    });
    grpc().server_streaming(service, request).await
}

/// Opens the stream on which the server and a client send each other commands.
async fn exchange_commands(
    caller: Result<Call, Status>,
    request: Request<Incoming>,
) -> Response<Body> {
    let call = match caller {
        Ok(call) => call,
        Err(refusal) => return tonic::Status::invalid_argument(refusal.message).into_http(),
    };
    let service = tower::service_fn(move |request: tonic::Request<tonic::Streaming<_>>| {
        let (headers, _, incoming) = request.into_parts();
        let call = Call { headers: headers.into_headers(), ..call.clone() };
        let mut commands = telemetry::open(call, incoming);
        async move {
            // Some clients send heartbeats as soon as they have the headers of the answer. So these
            // wait until the settings are accepted.
            let first = stream::iter(commands.recv().await);
            let rest = stream::unfold(commands, |mut commands| async move {
                commands.recv().await.map(|command| (command, commands))
            });
            Ok::<_, tonic::Status>(tonic::Response::new(first.chain(rest)))
        }
    });
    grpc().streaming(service, request.map(BodyExt::boxed)).await
}
