//! The connections on which the calls of one client are passed on to brokers.
//!
//! While the client has a telemetry stream, each connection carries a copy of it with the settings of the
//! client. The other broker registers the client from these settings, and sends its transaction checks
//! over this stream.

use std::collections::HashMap;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use hyper::client::conn::http2;
use hyper::client::conn::http2::SendRequest;
use hyper::{HeaderMap, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codec::Codec;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Streaming};
use tonic_prost::ProstCodec;

use super::streams::ClientStream;
use super::undecoded::Undecoded;
use crate::http;
use crate::tls::ClientTls;
use rmq_protocol::grpc::calls::{Command, TelemetryCommand};
use rmq_util::tasks::{boxed, spawn};

/// Path of all calls, before the name of the call.
pub const SERVICE: &str = "/apache.rocketmq.v2.MessagingService/";
/// Header with the client id.
pub const CLIENT_ID: &str = "x-mq-client-id";
/// Longest request, and longest part of an answer, in bytes (Apache's limit).
pub const MAX_LEN: usize = 130 << 20;
/// A broker that does not answer a ping for this long counts as gone.
const PING: Duration = Duration::from_secs(2);
/// Pause before a telemetry stream is opened again.
const MIRROR_PAUSE: Duration = Duration::from_secs(2);
/// Most answers of a client that wait for a broker to read them.
const MAX_ANSWERS: usize = 16;
/// Separates the nonce of a question from the name of the broker that has asked it.
const ASKED_BY: char = '@';

/// A connection to another broker. It stays open while a clone exists or a call runs.
#[derive(Clone)]
pub struct Link {
    address: Arc<str>,
    sender: SendRequest<Body>,
    /// The sending end of its telemetry stream.
    answers: Arc<Mutex<Option<mpsc::Sender<TelemetryCommand>>>>,
}

/// A link with the task of its telemetry stream.
struct Kept {
    link: Link,
    _mirror: JoinSet<()>,
}

/// The links of one client, by the name of the broker.
#[derive(Default)]
pub struct Links {
    kept: Mutex<HashMap<String, Kept>>,
    mirrored: watch::Sender<Option<Arc<ClientStream>>>,
}

fn usable(kept: &HashMap<String, Kept>, broker: &str, address: &str) -> Option<Link> {
    let link = &kept.get(broker)?.link;
    (*link.address == *address && !link.sender.is_closed()).then(|| link.clone())
}

impl Links {
    /// The link to `broker` at `address`, if it is open.
    pub fn open_to(&self, broker: &str, address: &str) -> Option<Link> {
        usable(&self.kept.lock(), broker, address)
    }

    /// The link to `broker` at `address`. Opens it if necessary, in place of one to another address.
    pub async fn to(
        &self,
        broker: &str,
        address: &str,
        tls: Option<Arc<ClientTls>>,
    ) -> io::Result<Link> {
        if let Some(link) = self.open_to(broker, address) {
            return Ok(link);
        }
        let link = Link::open(address, tls).await?;
        let mut kept = self.kept.lock();
        if let Some(link) = usable(&kept, broker, address) {
            return Ok(link);
        }
        let mut mirror = JoinSet::new();
        mirror.spawn(boxed(link.clone().keep_mirror(broker.to_owned(), self.mirrored.subscribe())));
        kept.insert(broker.to_owned(), Kept { link: link.clone(), _mirror: mirror });
        Ok(link)
    }

    /// Closes the link to `broker` after its running calls.
    pub fn remove(&self, broker: &str) {
        self.kept.lock().remove(broker);
    }

    /// Closes `link` after its running calls, because an answer with messages may have been lost. The broker
    /// renews the messages of a push consumer while their connection lives.
    pub fn abandon(&self, link: &Link) {
        self.kept.lock().retain(|_, kept| !Arc::ptr_eq(&kept.link.answers, &link.answers));
    }

    /// The links that are open.
    pub fn all(&self) -> Vec<Link> {
        let mut kept = self.kept.lock();
        kept.retain(|_, kept| !kept.link.sender.is_closed());
        kept.values().map(|kept| kept.link.clone()).collect()
    }

    /// Sets the telemetry stream of which each link carries a copy.
    pub fn mirror(&self, stream: Option<Arc<ClientStream>>) {
        self.mirrored.send_if_modified(|mirrored| {
            let is_other = mirrored.as_ref().map(Arc::as_ptr) != stream.as_ref().map(Arc::as_ptr);
            *mirrored = stream;
            is_other
        });
    }

    /// Passes an answer of the client on if another broker has asked. Otherwise returns it.
    pub fn pass_answer(&self, mut answer: TelemetryCommand) -> Option<TelemetryCommand> {
        let asked = nonce_of_answer(&mut answer).and_then(|nonce| {
            let at = nonce.rfind(ASKED_BY)?;
            Some(nonce.split_off(at))
        });
        let Some(broker) = asked else { return Some(answer) };
        let answers = self.kept.lock().get(&broker[1..])?.link.answers.lock().clone()?;
        // Without the answer, the broker reports a timeout.
        drop(answers.try_send(answer));
        None
    }
}

impl Link {
    pub async fn open(address: &str, tls: Option<Arc<ClientTls>>) -> io::Result<Self> {
        let stream = http::dial(address, tls).await?;
        let mut client = http2::Builder::new(TokioExecutor::new());
        client.timer(TokioTimer::new()).keep_alive_interval(PING).keep_alive_timeout(PING);
        let shaken = client.handshake(TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(io::Error::other)?;
        // The calls report why the connection has ended.
        spawn(async move { drop(connection.await) });
        Ok(Self { address: address.into(), sender, answers: Arc::default() })
    }

    /// Makes the call `name`, and returns all parts of its answer.
    pub async fn call<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        name: &str,
        headers: HeaderMap,
        request: Q,
    ) -> Result<Vec<A>, tonic::Status> {
        let parts = self.pass(name, headers, request.encode_to_vec().into()).await?;
        let decoded = parts.into_iter().map(A::decode).collect::<Result<_, _>>();
        decoded.map_err(|error| tonic::Status::internal(error.to_string()))
    }

    /// Makes a call without a client id, which servers answer without doing anything.
    pub async fn probe(&self) -> Result<(), tonic::Status> {
        self.pass("Heartbeat", HeaderMap::new(), Bytes::new()).await.map(drop)
    }

    /// Like [`Link::call`], with encoded messages.
    pub async fn pass(
        &self,
        name: &str,
        headers: HeaderMap,
        request: Bytes,
    ) -> Result<Vec<Bytes>, tonic::Status> {
        let mut parts =
            self.begin(name, headers, stream::iter([request]).boxed(), Undecoded).await?;
        let mut all = Vec::new();
        while let Some(part) = parts.message().await? {
            all.push(part);
        }
        Ok(all)
    }

    async fn begin<C: Codec<Encode: Sync, Decode: Sync>>(
        &self,
        name: &str,
        mut headers: HeaderMap,
        requests: BoxStream<'static, C::Encode>,
        codec: C,
    ) -> Result<Streaming<C::Decode>, tonic::Status> {
        // These describe the body that the client has sent.
        for name in ["content-length", "grpc-encoding", "grpc-accept-encoding"] {
            headers.remove(name);
        }
        let path = format!("{SERVICE}{name}").parse();
        let path = path.map_err(|_| tonic::Status::internal("the call has no valid path"))?;
        let metadata = MetadataMap::from_headers(headers);
        let request = tonic::Request::from_parts(metadata, Extensions::new(), requests);
        let mut sender = self.sender.clone();
        let service = tower::service_fn(move |request| sender.send_request(request));
        let client = Grpc::with_origin(service, Uri::from_static("http://broker"));
        let mut client = client.max_decoding_message_size(MAX_LEN);
        Ok(client.streaming(request, path, codec).await?.into_inner())
    }

    /// Keeps a telemetry stream open while the client has one.
    async fn keep_mirror(
        self,
        broker: String,
        mut mirrored: watch::Receiver<Option<Arc<ClientStream>>>,
    ) {
        while !self.sender.is_closed() {
            let stream = mirrored.borrow_and_update().clone();
            let passing = async {
                let Some(stream) = stream else { return pending().await };
                if let Err(error) = self.pass_questions(&broker, &stream).await {
                    tracing::debug!(broker, %error, "a telemetry stream to a broker has ended");
                    if !stream.is_answered && error.code() == tonic::Code::InvalidArgument {
                        drop(stream.commands.try_send(Err(error)));
                    }
                }
                tokio::time::sleep(MIRROR_PAUSE).await;
            };
            tokio::select! {
                () = passing => {}
                changed = mirrored.changed() => if changed.is_err() { return },
            }
            *self.answers.lock() = None;
        }
    }

    async fn pass_questions(
        &self,
        broker: &str,
        client: &ClientStream,
    ) -> Result<(), tonic::Status> {
        let (answers, mut waiting) = mpsc::channel(MAX_ANSWERS);
        *self.answers.lock() = Some(answers);
        let command = Some(Command::Settings(client.settings.clone()));
        let first = stream::iter([TelemetryCommand { status: None, command }]);
        let sent = first.chain(stream::poll_fn(move |cx| waiting.poll_recv(cx))).boxed();
        let mut questions: Streaming<TelemetryCommand> =
            self.begin("Telemetry", client.headers.clone(), sent, ProstCodec::default()).await?;
        while let Some(mut question) = questions.message().await? {
            if let Some(nonce) = nonce_of_question(&mut question) {
                *nonce = format!("{nonce}{ASKED_BY}{broker}");
            }

            if !client.is_answered || !matches!(question.command, Some(Command::Settings(_))) {
                // If the stream of the client has ended, another one replaces it.
                drop(client.commands.send(Ok(question)).await);
            }
        }
        Ok(())
    }
}

/// The text by which a question and its answer belong together.
fn nonce_of_question(question: &mut TelemetryCommand) -> Option<&mut String> {
    match question.command.as_mut()? {
        Command::PrintThreadStackTrace(question) => Some(&mut question.nonce),
        Command::VerifyMessage(question) => Some(&mut question.nonce),
        Command::Settings(_)
        | Command::RecoverOrphanedTransaction(_)
        | Command::NotifyUnsubscribeLite(_)
        | Command::ThreadStackTrace(_)
        | Command::VerifyMessageResult(_) => None,
    }
}

fn nonce_of_answer(answer: &mut TelemetryCommand) -> Option<&mut String> {
    match answer.command.as_mut()? {
        Command::ThreadStackTrace(answer) => Some(&mut answer.nonce),
        Command::VerifyMessageResult(answer) => Some(&mut answer.nonce),
        _ => None,
    }
}
