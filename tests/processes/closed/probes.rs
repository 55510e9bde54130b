//! Sends each row of the tables of requests, gRPC calls and HTTP routes to a port, and lists those that are served.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use base64::Engine;
use bytes::Bytes;
use prost::Message;
use rmq_protocol::frame::Request;
use rmq_protocol::grpc::CALLS;
use rmq_protocol::grpc::calls::{StatusResponse, TelemetryCommand};
use rmq_protocol::grpc::shared::Code;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::request::signature::Credentials;
use rmq_remoting::forwarding::undecoded::Undecoded;

use crate::support::connection::read_frame;
use crate::support::grpc_client::{Client, path};
use crate::support::waiting::PATIENCE;

pub const TOPIC: &str = "Payroll";
pub const GROUP: &str = "lawyers";

/// Who sends the probes. A load balancer on loopback reports the address.
pub struct Caller {
    pub address: &'static str,
    pub account: Option<Credentials>,
}

impl Caller {
    pub fn connect(&self, port: u16) -> TcpStream {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        write!(stream, "PROXY TCP4 {} 127.0.0.1 40000 {port}\r\n", self.address).unwrap();
        stream
    }

    /// The names of all rows that `port` serves to this caller.
    pub fn served_at(&self, port: u16) -> BTreeSet<String> {
        let mut served = self.served_requests(port);
        // Ports for controllers and for members speak no HTTP.
        if self.status_of(port, "GET", "/healthz").is_some() {
            served.extend(self.served_pages(port));
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            served.extend(runtime.unwrap().block_on(self.served_calls(port)));
        }
        served
    }

    fn served_requests(&self, port: u16) -> BTreeSet<String> {
        // Controllers, proxies and the members of groups have codes in these ranges, and no rows.
        let without_row = (1000..1020).chain(51_100..51_200).map(RequestCode::from);
        let codes = RequestCode::ALL.iter().copied().chain(without_row.filter(|it| !it.is_known()));

        let mut served = BTreeSet::new();
        for code in codes {
            // A request that names a topic and a group must be refused. One that names nothing may also
            // fail for that reason.
            let is_served = match self.ask(port, naming_everything(code)) {
                ResponseCode::NoPermission | ResponseCode::RequestCodeNotSupported => {
                    self.ask(port, Request::of(code)) == ResponseCode::Success
                }
                _ => true,
            };
            if is_served {
                served.insert(if code.is_known() {
                    code.name().to_owned()
                } else {
                    code.code().to_string()
                });
            }
        }
        served
    }

    /// Each request has its own connection, because some change how a server treats the later ones.
    pub fn ask(&self, port: u16, mut request: Request) -> ResponseCode {
        request.fields.set("bname", "broker-a");
        if let Some(account) = &self.account {
            account.sign_request(&mut request);
        }
        let mut stream = self.connect(port);
        stream.write_all(&request.encode(1, false)).unwrap();
        let mut frames = std::iter::repeat_with(|| {
            read_frame(&mut stream)
                .unwrap_or_else(|error| panic!("{:?} on port {port}: {error}", request.code))
        });
        frames.find(|frame| frame.is_response()).unwrap().response_code()
    }

    fn served_pages(&self, port: u16) -> Vec<String> {
        let of_console = rmq_console::pages::PAGES.iter().map(|(_, page)| page.path);
        let others = ["/healthz", "/readyz", "/metrics", "/progress", "/sign-in", "/console.js"];
        let mut served = Vec::new();
        for page in of_console.chain(others) {
            for method in ["GET", "POST"] {
                let status = self.status_of(port, method, &page.replace(['{', '}', '*'], ""));
                // 303 leads to the login.
                if !matches!(status, Some(303 | 401 | 403 | 404 | 405 | 415)) {
                    served.push(format!("{method} {page}"));
                }
            }
        }
        served
    }

    /// `None` if the port speaks no HTTP.
    pub fn status_of(&self, port: u16, method: &str, page: &str) -> Option<u16> {
        let login = self.account.as_ref().map(|it| format!("{}:{}", it.access_key, it.secret()));
        let login = login.map(|login| base64::engine::general_purpose::STANDARD.encode(login));
        let login =
            login.map(|login| format!("Authorization: Basic {login}\r\n")).unwrap_or_default();
        let request = format!(
            "{method} {page} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n{login}\
             Content-Length: 0\r\n\r\n"
        );
        let mut stream = self.connect(port);
        stream.write_all(request.as_bytes()).unwrap();
        let mut start = [0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut start).ok()?;
        let status = str::from_utf8(&start).ok()?.strip_prefix("HTTP/1.1 ")?.parse().ok()?;
        // A port for gRPC says in a header that it has no such call.
        let lines = BufReader::new(stream).lines().map_while(Result::ok);
        let is_unknown =
            lines.take_while(|line| !line.is_empty()).any(|it| it == "grpc-status: 12");
        Some(if is_unknown { 404 } else { status })
    }

    async fn served_calls(&self, port: u16) -> Vec<String> {
        let mut served = Vec::new();
        for name in CALLS {
            let stream = self.connect(port);
            stream.set_nonblocking(true).unwrap();
            let stream = tokio::net::TcpStream::from_std(stream).unwrap();
            let id = self.account.as_ref().map_or("nobody", |account| &account.access_key);
            let mut client = Client::over(stream, Some(id.to_owned().leak())).await;
            if let Some(account) = &self.account {
                client.sign_as(account);
            }

            let mut request = client.request(Bytes::from(call_naming_everything(name)));
            request.set_timeout(Duration::from_secs(30));
            let response =
                match client.grpc().server_streaming(request, path(name), Undecoded).await {
                    Ok(response) => response.into_inner().message().await,
                    Err(status) => Err(status),
                };
            let Ok(Some(first)) = response else { continue };
            let status = match name {
                "Telemetry" => TelemetryCommand::decode(first).unwrap().status,
                _ => StatusResponse::decode(first).unwrap().status,
            };
            let code = status.and_then(|status| Code::try_from(status.code).ok());
            if !matches!(code, Some(Code::Unauthorized | Code::Forbidden)) {
                served.push(name.to_owned());
            }
        }
        served
    }
}

/// A request that names the topic and the group in each place where some request names them.
fn naming_everything(code: RequestCode) -> Request {
    let queue = format!(r#"{{"topic":"{TOPIC}","brokerName":"broker-a","queueId":0}}"#);
    let body = format!(
        r#"{{"topic":"{TOPIC}","group":"{GROUP}","consumerGroup":"{GROUP}","groupName":"{GROUP}",
        "topicList":["{TOPIC}"],"groupNameList":["{GROUP}"],"mqSet":[{queue}],"brokerName":"broker-a",
        "topicConfigList":[{{"topicName":"{TOPIC}"}}],"groupConfigList":[{{"groupName":"{GROUP}"}}],
        "subscriptionData":{{"topic":"{TOPIC}"}},"acks":[{{"c":"{GROUP}","t":"{TOPIC}"}}],
        "consumerDataSet":[{{"groupName":"{GROUP}","subscriptionDataSet":[{{"topic":"{TOPIC}"}}]}}]}}"#
    );
    let mut request = Request::of(code).with_body(body);
    for field in ["topic", "parentTopic"] {
        request.fields.set(field, TOPIC);
    }
    for field in ["group", "consumerGroup", "groupName", "destGroup", "compareGroup"] {
        request.fields.set(field, GROUP);
    }
    request
}

/// The request of the call `name` about the topic and the group.
fn call_naming_everything(name: &str) -> Vec<u8> {
    let field = |number: u8, bytes: &[u8]| [&[number << 3 | 2, bytes.len() as u8], bytes].concat();
    let topic = |number| field(number, &field(2, TOPIC.as_bytes()));
    let group = |number| field(number, &field(2, GROUP.as_bytes()));
    match name {
        "QueryRoute" | "RecallMessage" => topic(1),
        // A commit.
        "EndTransaction" => [topic(1), vec![4 << 3, 1]].concat(),
        "QueryAssignment" => [topic(1), group(2)].concat(),
        "Heartbeat" | "NotifyClientTermination" => group(1),
        "SendMessage" => field(1, &[topic(1), field(4, b"body")].concat()),
        "ReceiveMessage" => [group(1), field(2, &topic(1))].concat(),
        "AckMessage" | "ChangeInvisibleDuration" | "ForwardMessageToDeadLetterQueue" => {
            [group(1), topic(2)].concat()
        }
        "SyncLiteSubscription" => [topic(2), group(3)].concat(),
        // Settings of a simple consumer, with its subscription.
        "Telemetry" => {
            let subscription = [group(1), field(2, &topic(1))].concat();
            field(2, &[vec![1 << 3, 3], field(6, &subscription)].concat())
        }
        _ => panic!("write a request for the call {name}"),
    }
}
