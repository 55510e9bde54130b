//! A gRPC client that makes single calls.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine;
use hyper::Uri;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::client::conn::http2::SendRequest;
use hyper::http::uri::PathAndQuery;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rmq_protocol::grpc::calls::{SendMessageRequest, SendMessageResponse};
use rmq_protocol::grpc::shared::{Code, Message, Resource, Status, SystemProperties};
use rmq_protocol::request::signature::Credentials;
use tokio::net::TcpStream;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic_prost::ProstCodec;

use super::waiting::PATIENCE;

pub struct Client {
    sender: SendRequest<Body>,
    id: Option<&'static str>,
    /// Further headers of every call.
    pub headers: Vec<(&'static str, &'static str)>,
}

impl Client {
    pub async fn over(stream: TcpStream, id: Option<&'static str>) -> Self {
        let stream = TokioIo::new(stream);
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        Self { sender, id, headers: Vec::new() }
    }

    /// Signs all further calls with `account`.
    pub fn sign_as(&mut self, account: &Credentials) {
        const DATE: &str = "20260101T000000Z";
        let signature = account.sign(std::iter::empty(), DATE.as_bytes());
        let bytes = base64::engine::general_purpose::STANDARD.decode(signature).unwrap();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02X}")).collect();
        let name = &account.access_key;
        let header = format!(
            "MQv2-HMAC-SHA1 Credential={name}, SignedHeaders=x-mq-date-time, Signature={hex}"
        );
        self.headers.extend([("x-mq-date-time", DATE), ("authorization", header.leak())]);
    }

    pub fn grpc(
        &self,
    ) -> Grpc<impl GrpcService<Body, ResponseBody = Incoming, Error = hyper::Error, Future: Send>>
    {
        let sender = self.sender.clone();
        let send = move |request: hyper::Request<Body>| sender.clone().send_request(request);
        Grpc::with_origin(tower::service_fn(send), Uri::from_static("http://127.0.0.1"))
    }

    pub fn request<Q>(&self, request: Q) -> tonic::Request<Q> {
        let mut request = tonic::Request::new(request);
        if let Some(id) = self.id {
            request.metadata_mut().insert("x-mq-client-id", id.parse().unwrap());
        }
        for (name, value) in &self.headers {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        request
    }

    /// Makes a call. Returns all parts of the answer.
    pub async fn call<Q, A>(
        &self,
        name: &str,
        request: Q,
        timeout: Option<Duration>,
    ) -> Result<Vec<A>, tonic::Status>
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
    {
        let mut request = self.request(request);
        if let Some(timeout) = timeout {
            request.set_timeout(timeout);
        }
        let codec = ProstCodec::<Q, A>::default();
        let answer = self.grpc().server_streaming(request, path(name), codec).await?;
        let mut answer = answer.into_inner();
        let mut parts = Vec::new();
        while let Some(part) = answer.message().await? {
            parts.push(part);
        }
        Ok(parts)
    }

    /// Makes a call whose answer has one part.
    pub async fn ask<Q, A>(&self, name: &str, request: Q) -> A
    where
        Q: prost::Message + 'static,
        A: prost::Message + Default + 'static,
    {
        self.call(name, request, Some(PATIENCE)).await.unwrap().pop().unwrap()
    }

    pub async fn send(&self, messages: Vec<Message>) -> Code {
        let answer: SendMessageResponse =
            self.ask("SendMessage", SendMessageRequest { messages }).await;
        code(answer.status)
    }
}

pub fn path(name: &str) -> PathAndQuery {
    PathAndQuery::try_from(format!("/apache.rocketmq.v2.MessagingService/{name}")).unwrap()
}

pub fn code(status: Option<Status>) -> Code {
    Code::try_from(status.unwrap().code).unwrap()
}

pub fn resource(name: &str) -> Option<Resource> {
    Some(Resource { name: name.to_owned(), ..Resource::default() })
}

pub fn message(topic: &str) -> Message {
    let system_properties =
        Some(SystemProperties { message_id: "01".to_owned(), ..SystemProperties::default() });
    let body = "body".into();
    Message { topic: resource(topic), user_properties: HashMap::new(), system_properties, body }
}
