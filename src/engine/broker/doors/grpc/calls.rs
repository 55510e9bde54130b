//! Passes each call to its handler.

use std::future::ready;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Response, StatusCode};
use prost::Message;
use tonic::body::Body;
use tonic::codec::{BufferSettings, Codec};
use tonic::server::Grpc;
use tonic_prost::{ProstDecoder, ProstEncoder};
use tower::util::ServiceFn;

use super::caller::{Call, identify};
use super::sessions::Sessions;
use super::status::Answer;
use super::{acknowledge, receive, routes, send, settings, telemetry, transaction};
use crate::engine::broker::stats::requests::{Exchange, RequestTimes};
use crate::engine::protocol::grpc::definition::{Code, Status};
use crate::engine::protocol::grpc::service::Received;
use crate::engine::remoting::http::{Answering, Lifeline, boxed};
use crate::engine::remoting::passing::link::{MAX_LEN, SERVICE};
use crate::engine::util::addresses::Ends;

/// Initial size in bytes of the buffers of a call, which grow as needed. The allocator has a much
/// faster path for such sizes than for tonic's default of 8 KiB.
const FIRST_BUFFER: usize = 1000;
/// Bytes of a streamed answer from which they are passed to the connection; tonic's default.
const YIELD_AFTER: usize = 32 << 10;

/// Answers one call that arrived on `connection`. Each kind of call has a future of its own size: a
/// common one would be as large as the largest, and be copied for every call.
pub fn answer(sessions: &Arc<Sessions>, connection: Ends, request: Request<Incoming>) -> Answering {
    let kind = request.headers().get(CONTENT_TYPE).map(|kind| kind.as_bytes());
    if !kind.is_some_and(|kind| kind.starts_with(b"application/grpc")) {
        let mut refusal = Response::new(Body::empty());
        *refusal.status_mut() = match request.uri().path().starts_with(SERVICE) {
            true => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            false => StatusCode::NOT_FOUND,
        };
        return Box::pin(ready(boxed(refusal)));
    }
    let path = request.uri().path();
    let name = path.strip_prefix(SERVICE).unwrap_or_default();
    let caller = identify(sessions, (connection, Lifeline::of(&request)), name, request.headers());
    match name {
        "QueryRoute" => unary("QueryRoute", caller, request, routes::query_route),
        "QueryAssignment" => unary("QueryAssignment", caller, request, routes::query_assignment),
        "Heartbeat" => unary("Heartbeat", caller, request, settings::heartbeat),
        "NotifyClientTermination" => {
            unary("NotifyClientTermination", caller, request, settings::terminate)
        }
        "SendMessage" => unary("SendMessage", caller, request, send::send),
        "RecallMessage" => unary("RecallMessage", caller, request, send::recall),
        "EndTransaction" => unary("EndTransaction", caller, request, transaction::end),
        "AckMessage" => unary("AckMessage", caller, request, acknowledge::acknowledge),
        "ChangeInvisibleDuration" => {
            unary("ChangeInvisibleDuration", caller, request, acknowledge::change_invisible)
        }
        "ForwardMessageToDeadLetterQueue" => {
            unary("ForwardMessageToDeadLetterQueue", caller, request, acknowledge::bury)
        }
        "ReceiveMessage" => Box::pin(receive_messages(caller, request).map(boxed)),
        "Telemetry" => Box::pin(exchange_commands(caller, request).map(boxed)),
        _ => {
            let status = tonic::Status::unimplemented(format!("{path} is not implemented"));
            Box::pin(ready(boxed(status.into_http::<Body>())))
        }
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

/// Decodes requests `Q` and encodes answers `A`, with buffers of [`FIRST_BUFFER`] bytes.
struct SmallBuffers<Q, A>(PhantomData<fn(A) -> Q>);

impl<Q: Message + Default + 'static, A: Message + 'static> Codec for SmallBuffers<Q, A> {
    type Encode = A;
    type Decode = Q;
    type Encoder = ProstEncoder<A>;
    type Decoder = ProstDecoder<Q>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::new(FIRST_BUFFER, YIELD_AFTER))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(BufferSettings::new(FIRST_BUFFER, YIELD_AFTER))
    }
}

fn grpc<Q, A>() -> Grpc<SmallBuffers<Q, A>>
where
    Q: Message + Default + 'static,
    A: Message + 'static,
{
    Grpc::new(SmallBuffers(PhantomData)).max_decoding_message_size(MAX_LEN)
}

/// A service for one call: tonic decodes the request, and passes it to `serve`.
fn once<Q, A, F>(
    serve: impl FnOnce(tonic::Request<Q>) -> F,
) -> ServiceFn<impl FnMut(tonic::Request<Q>) -> BoxFuture<'static, Result<A, tonic::Status>>>
where
    F: Future<Output = Result<A, tonic::Status>> + Send + 'static,
{
    let mut serve = Some(serve);
    tower::service_fn(move |request| serve.take().expect("a call has one request")(request).boxed())
}

/// Answers a call with one request and one answer.
fn unary<Q, A, F>(
    name: &'static str,
    caller: Result<Call, Status>,
    request: Request<Incoming>,
    handler: fn(Call, Q) -> F,
) -> Answering
where
    Q: Message + Default + 'static,
    A: Answer,
    F: Future<Output = Result<A, Status>> + Send + 'static,
{
    let service = once(move |request: tonic::Request<Q>| async move {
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
        Ok(tonic::Response::new(answer.unwrap_or_else(A::refused)))
    });
    Box::pin(async move { boxed(grpc::<Q, A>().unary(service, request).await) })
}

/// Answers ReceiveMessage: a status, the messages, and the time.
async fn receive_messages(
    caller: Result<Call, Status>,
    request: Request<Incoming>,
) -> Response<Body> {
    let service = once(move |request: tonic::Request<_>| async move {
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
        let parts =
            parts.unwrap_or_else(|refusal| receive::in_parts(vec![Received::Status(refusal)]));
        Ok(tonic::Response::new(stream::iter(parts.into_iter().map(Ok))))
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
