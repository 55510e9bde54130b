//! A relay that makes a cluster of rmq look like a release of Apache, or like its proxy.
//!
//! One port stands for the name server and all brokers. Each request gets its own connection to the real server.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::version_number;
use serde_json::Value;

use crate::support::connection::read_frame;
use crate::world::World;

/// Returns the response to a request that the real server does not get.
type Rule = dyn Fn(&Frame) -> Option<Response> + Send + Sync;

pub struct Disguise {
    pub address: String,
    version: i32,
    name_server: String,
    brokers: Vec<Broker>,
    rule: Box<Rule>,
    requests: Mutex<Vec<Frame>>,
}

struct Broker {
    name: String,
    address: String,
}

/// The text of a header field; empty if it is missing.
pub fn header_field(request: &Frame, field: &str) -> String {
    request.fields().get(field).unwrap().unwrap_or_default().into_owned()
}

pub fn denied() -> Option<Response> {
    Some(Response::refuse(ResponseCode::NoPermission, "not for this account"))
}

impl Disguise {
    pub fn start(
        world: &World,
        release: &str,
        rule: impl Fn(&Frame) -> Option<Response> + Send + Sync + 'static,
    ) -> Arc<Self> {
        let rows: Vec<Value> = serde_json::from_str(&world.ok("cluster list -o json")).unwrap();
        let brokers = rows.iter().map(|row| Broker {
            name: row["brokerName"].as_str().unwrap().to_owned(),
            address: row["address"].as_str().unwrap().to_owned(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let disguise = Arc::new(Self {
            address: listener.local_addr().unwrap().to_string(),
            version: version_number(release),
            name_server: world.namesrv(),
            brokers: brokers.collect(),
            rule: Box::new(rule),
            requests: Mutex::default(),
        });
        let serving = disguise.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let serving = serving.clone();
                thread::spawn(move || serving.serve(client));
            }
        });
        disguise
    }

    /// `line` with this relay as its name server.
    pub fn line(&self, line: &str) -> String {
        format!("{line} -n {}", self.address)
    }

    /// The requests since the last call.
    pub fn take_requests(&self) -> Vec<Frame> {
        std::mem::take(&mut self.requests.lock())
    }

    pub fn take_codes(&self) -> Vec<RequestCode> {
        self.take_requests().iter().map(Frame::request_code).collect()
    }

    fn serve(self: Arc<Self>, mut client: TcpStream) {
        client.set_nodelay(true).unwrap();
        let writer = Arc::new(Mutex::new(client.try_clone().unwrap()));
        while let Ok(request) = read_frame(&mut client) {
            self.requests.lock().push(request.clone());
            let disguise = self.clone();
            let writer = writer.clone();
            thread::spawn(move || {
                let reply = (disguise.rule)(&request).or_else(|| disguise.forward(&request))?;
                writer.lock().write_all(&disguise.encode(&request, reply)).ok()
            });
        }
    }

    /// Returns `None` if the cluster has stopped.
    fn forward(&self, request: &Frame) -> Option<Response> {
        let name = header_field(request, "bname") + &header_field(request, "n");
        let broker =
            self.brokers.iter().find(|broker| broker.name == name).unwrap_or(&self.brokers[0]);
        let is_for_name_server = request.request_code().is_for_name_servers();
        let address = if is_for_name_server { &self.name_server } else { &broker.address };
        let mut server = TcpStream::connect(address).ok()?;
        let bytes = request.clone().into_bytes();
        server.write_all(&[&(bytes.len() as u32).to_be_bytes()[..], &bytes].concat()).ok()?;
        let response =
            std::iter::from_fn(|| read_frame(&mut server).ok()).find(Frame::is_response)?;

        let mut body = response.body_bytes();
        if is_for_name_server || request.request_code() == RequestCode::GetBrokerConfig {
            let mut text = String::from_utf8_lossy(&body).into_owned();
            for broker in &self.brokers {
                text = text.replace(&broker.address, &self.address);
            }
            body = text.into();
        }
        let mut fields = response.fields().to_list().unwrap();
        fields.0.retain(|(name, _)| name != "rmqAbilities" && name != "absentMasters");
        Some(Response {
            code: response.response_code(),
            remark: response.remark.map(Into::into),
            ..Response::with_body(body).and_fields(fields)
        })
    }

    fn encode(&self, request: &Frame, reply: Response) -> Vec<u8> {
        const KEY: &[u8] = b"\"version\":407";
        let mut bytes = Vec::new();
        reply.in_json().encode(request, &mut bytes);
        let end = bytes.windows(KEY.len()).position(|text| text == KEY).unwrap() + KEY.len();
        bytes[end - 3..end].copy_from_slice(self.version.to_string().as_bytes());
        bytes
    }
}
