//! A gRPC client of RocketMQ 5 that sends the headers and fields of the Java SDK.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Request, Uri};

use super::connection::connect;
use super::{Options, now_ms};
use crate::Result;
use crate::wire::grpc::{self, Proto, nested, values};

/// Most messages in the answer to a receive.
const RECEIVE_MAX: u64 = 16;
const FIXED_HEADERS: [(&str, &str); 8] = [
    ("content-type", "application/grpc"),
    ("te", "trailers"),
    ("user-agent", "figures"),
    ("grpc-timeout", "30S"),
    ("x-mq-language", "JAVA"),
    ("x-mq-protocol", "v2"),
    ("x-mq-client-version", "5.2.2"),
    ("x-mq-date-time", "20250101T000000Z"),
];

/// Makes the ids of clients, requests and messages unique.
static COUNTER: AtomicU64 = AtomicU64::new(0);

fn unique() -> u64 {
    COUNTER.fetch_add(1, Ordering::Relaxed)
}

/// One connection. The consumer group has the name of the topic.
#[derive(Clone)]
pub struct Client {
    pub options: &'static Options,
    sender: SendRequest<Bytes>,
    headers: HeaderMap,
    /// The URIs of `Method`, in its order.
    uris: [Uri; 4],
}

#[derive(Clone, Copy)]
enum Method {
    Send,
    Receive,
    Acknowledge,
    Telemetry,
}

/// A call whose request is sent.
pub struct Call(ResponseFuture);

/// A received message.
pub struct Delivery {
    /// The number that the producer gave to `Client::send`.
    pub number: usize,
    /// The encoded `AckMessageEntry`.
    receipt: Proto,
}

impl Client {
    pub async fn open(options: &'static Options) -> Result<Self> {
        let address = options.grpc_address.unwrap_or(options.address[0]);
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(grpc::WINDOW).initial_connection_window_size(grpc::WINDOW);
        let (sender, connection) = builder.handshake(connect(address).await?).await?;
        tokio::spawn(connection);
        let mut headers = HeaderMap::new();
        for (name, value) in FIXED_HEADERS {
            headers.insert(name, HeaderValue::from_static(value));
        }
        let id = format!("figures@{}@{}", std::process::id(), unique());
        headers.insert("x-mq-client-id", id.try_into()?);
        let uris = ["SendMessage", "ReceiveMessage", "AckMessage", "Telemetry"].map(|name| {
            let uri = format!("http://{address}/apache.rocketmq.v2.MessagingService/{name}");
            uri.parse().expect("a valid URI")
        });
        Ok(Self { options, sender, headers, uris })
    }

    fn resource(&self) -> Proto {
        Proto::new().bytes(2, &self.options.topic)
    }

    async fn start(&mut self, method: Method, body: Proto) -> Result<(Call, SendStream<Bytes>)> {
        let mut request = Request::post(self.uris[method as usize].clone()).body(())?;
        *request.headers_mut() = self.headers.clone();
        let id = format!("00000000-0000-4000-8000-{:012x}", unique());
        request.headers_mut().insert("x-mq-request-id", id.try_into()?);
        let is_complete = !matches!(method, Method::Telemetry);
        if !is_complete {
            request.headers_mut().remove("grpc-timeout");
        }
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (response, mut stream) = self.sender.send_request(request, false)?;
        stream.send_data(body.framed(), is_complete)?;
        Ok((Call(response), stream))
    }

    /// Registers a simple consumer, which lasts as long as the returned streams.
    pub async fn subscribe(&mut self) -> Result<(SendStream<Bytes>, RecvStream)> {
        let entry = Proto::new().bytes(1, self.resource()).bytes(2, all_tags());
        let subscription = Proto::new().bytes(1, self.resource()).bytes(2, entry);
        let settings = Proto::new().number(1, 3).bytes(4, seconds(3)).bytes(6, subscription);
        let (call, sent) = self.start(Method::Telemetry, Proto::new().bytes(2, settings)).await?;
        let (head, mut commands) = call.0.await?.into_parts();
        if commands.data().await.transpose()?.is_none() {
            let trailers = commands.trailers().await?.unwrap_or(head.headers);
            return Err(format!("the server rejected the settings with {trailers:?}").into());
        }
        Ok((sent, commands))
    }

    /// Sends `count` messages whose bodies begin with `number`.
    pub async fn send(&mut self, number: usize, count: usize) -> Result<Call> {
        let mut body = vec![b'x'; self.options.size];
        body[..8].copy_from_slice(&(number as u64).to_be_bytes());
        let (mut request, now) = (Proto::new(), now_ms());
        for _ in 0..count {
            let id = format!("01{now:016X}{:016X}", unique());
            // The encoding is IDENTITY, the type NORMAL.
            let system = Proto::new().bytes(3, id).number(5, 1).number(6, 1);
            let system = system.bytes(7, seconds(now / 1000)).bytes(8, "localhost");
            let message = Proto::new().bytes(1, self.resource()).bytes(3, system).bytes(4, &body);
            request = request.bytes(1, message);
        }
        Ok(self.start(Method::Send, request).await?.0)
    }

    /// Waits up to 20 s for messages.
    pub async fn receive(&mut self) -> Result<Vec<Delivery>> {
        let broker = Proto::new().bytes(1, "broker-a");
        // The queue -1 means all queues.
        let queue = Proto::new().bytes(1, self.resource()).number(2, u64::MAX).bytes(4, broker);
        let request = Proto::new().bytes(1, self.resource()).bytes(2, queue).bytes(3, all_tags());
        let request = request.number(4, RECEIVE_MAX).bytes(5, seconds(120)).bytes(7, seconds(20));
        let body = self.start(Method::Receive, request).await?.0.finish().await?;
        let messages = grpc::messages(&body).flat_map(|part| values(part, 2));
        messages
            .map(|message| Delivery::of(message).ok_or("an incomplete message".into()))
            .collect()
    }

    pub async fn acknowledge(&mut self, delivery: Delivery) -> Result<Call> {
        let request = Proto::new().bytes(1, self.resource()).bytes(2, self.resource());
        Ok(self.start(Method::Acknowledge, request.bytes(3, delivery.receipt)).await?.0)
    }
}

impl Call {
    /// Returns the body of the answer, or an error if its status is one.
    pub async fn finish(self) -> Result<Bytes> {
        let (head, mut stream) = self.0.await?.into_parts();
        let body = grpc::read_body(&mut stream).await?;
        let trailers = stream.trailers().await?.unwrap_or(head.headers);
        if trailers.get("grpc-status").is_none_or(|status| status != "0") {
            return Err(format!("the call ended with {trailers:?}").into());
        }
        let status = grpc::messages(&body).find_map(|part| values(part, 1).next());
        let status = status.ok_or("an answer without a status")?;
        match grpc::take_varint(&mut nested(status, &[1])) {
            Some(grpc::OK | grpc::MESSAGE_NOT_FOUND) => Ok(body),
            code => {
                let reason = String::from_utf8_lossy(nested(status, &[2]));
                Err(format!("the server answered {}: {reason}", code.unwrap_or(0)).into())
            }
        }
    }
}

impl Delivery {
    fn of(message: &[u8]) -> Option<Self> {
        let property = |field| values(message, 3).find_map(|system| values(system, field).next());
        Some(Self {
            number: u64::from_be_bytes(*nested(message, &[4]).first_chunk()?) as usize,
            receipt: Proto::new().bytes(1, property(3)?).bytes(2, property(12)?),
        })
    }
}

/// A `Duration` or `Timestamp`.
fn seconds(seconds: u64) -> Proto {
    Proto::new().number(1, seconds)
}

/// The `FilterExpression` that matches every tag.
fn all_tags() -> Proto {
    Proto::new().number(1, 1).bytes(2, "*")
}
