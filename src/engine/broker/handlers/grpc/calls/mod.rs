//! Passes each call to its handler.

mod framing;

use std::future::ready;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Instant;

use futures_util::{FutureExt, StreamExt, TryFutureExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use prost::Message;
use tonic::body::Body;
use tonic::codec::{BufferSettings, Codec};
use tonic::server::Grpc;
use tonic_prost::{ProstDecoder, ProstEncoder};

use super::caller::{Call, identify};
use super::sessions::Sessions;
use super::status::CallResponse;
use super::{acknowledge, lite, receive, routes, send, settings, telemetry, transaction};
use crate::stats::requests::{Exchange, RequestTimes};
use rmq_protocol::grpc::CALLS;
use rmq_protocol::grpc::shared::{Code, Status};
use rmq_remoting::forwarding::link::{MAX_LEN, SERVICE};
use rmq_remoting::http::{Arrival, Lifeline, PendingResponse, boxed, is_grpc};
use rmq_util::addresses::Ends;

/// Initial size in bytes of the buffers of a stream of commands, which every client keeps open.
const FIRST_BUFFER: usize = 1000;
/// Bytes of such a stream from which they are passed to the connection; tonic's default.
const YIELD_AFTER: usize = 32 << 10;

/// Handles one call that arrived on `connection`. Each kind of call has a separate future: a common future would
/// be as large as the largest, and would be copied for every call.
pub fn handle(
    sessions: &Arc<Sessions>,
    connection: Ends,
    request: Request<Incoming>,
) -> PendingResponse {
    if !is_grpc(&request) {
        let mut refusal = Response::new(Body::empty());
        *refusal.status_mut() = if request.uri().path().starts_with(SERVICE) {
            StatusCode::UNSUPPORTED_MEDIA_TYPE
        } else {
            StatusCode::NOT_FOUND
        };
        return Box::pin(ready(boxed(refusal)));
    }

    let path = request.uri().path();
    let name = path.strip_prefix(SERVICE).filter(|name| CALLS.contains(name)).unwrap_or_default();
    let caller = identify(sessions, connection, Lifeline::of(&request), name, request.headers());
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
            unary("ForwardMessageToDeadLetterQueue", caller, request, acknowledge::dead_letter)
        }
        "ReceiveMessage" => {
            serve("ReceiveMessage", caller, request, receive::receive, receive::refusal)
        }
        "SyncLiteSubscription" => {
            unary("SyncLiteSubscription", caller, request, lite::subscribe::synchronize)
        }
        "Telemetry" => Box::pin(exchange_commands(caller, request).map(boxed)),
        _ => {
            let status = tonic::Status::unimplemented(format!("{path} is not implemented"));
            Box::pin(ready(framing::failure(status)))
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

/// Decodes requests `Q` and encodes responses `A`, with buffers of [`FIRST_BUFFER`] bytes.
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

/// Handles a call whose response has one part.
fn unary<Q, A, F>(
    name: &'static str,
    caller: Result<Call, Status>,
    request: Request<Incoming>,
    handler: fn(Call, Q) -> F,
) -> PendingResponse
where
    Q: Message + Default + 'static,
    A: CallResponse,
    F: Future<Output = Result<A, Status>> + Send + 'static,
{
    let handler = move |call, request| handler(call, request).map_ok(|response| [response]);
    serve(name, caller, request, handler, |status| [A::refused(status)])
}

/// Handles a call that has one request, with the parts `P` of `handler` or of `refusal`.
fn serve<Q, A, P, F>(
    name: &'static str,
    caller: Result<Call, Status>,
    request: Request<Incoming>,
    handler: impl FnOnce(Call, Q) -> F + Send + 'static,
    refusal: fn(Status) -> P,
) -> PendingResponse
where
    Q: Message + Default + 'static,
    A: CallResponse,
    P: AsRef<[A]> + 'static,
    F: Future<Output = Result<P, Status>> + Send + 'static,
{
    let arrival = Arrival::of(&request);
    let (head, body) = request.into_parts();
    let caller = caller.map(|call| Call { headers: head.headers, ..call });
    Box::pin(async move {
        let (call, request) = match (framing::read(body).await, caller) {
            (Ok(request), Ok(call)) => (call, request),
            (Err(error), _) => return framing::failure(error),
            (_, Err(status)) => return framing::write(refusal(status).as_ref()),
        };
        // Reports that the request has arrived completely. The idle limit would otherwise end a
        // long poll.
        drop(arrival);

        let timing = Timing::begin(name, &call);
        let parts = handler(call, request).await.unwrap_or_else(refusal);
        timing.end(parts.as_ref().first().and_then(A::status));
        framing::write(parts.as_ref())
    })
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
            // Some clients send heartbeats as soon as they have the response headers. So the headers are sent only
            // when the settings are accepted.
            let first = stream::iter(commands.recv().await);
            let rest = stream::unfold(commands, |mut commands| async move {
                commands.recv().await.map(|command| (command, commands))
            });
            Ok::<_, tonic::Status>(tonic::Response::new(first.chain(rest)))
        }
    });
    let mut grpc = Grpc::new(SmallBuffers(PhantomData)).max_decoding_message_size(MAX_LEN);
    grpc.streaming(service, request.map(BodyExt::boxed)).await
}
