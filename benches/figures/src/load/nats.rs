//! Publishes to a stream of NATS JetStream, with a fixed number of unacknowledged messages.

use std::collections::HashMap;
use std::io::Write;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::Options;
use super::connection::{connect, read_more};
use super::tally::{Tally, join, measure};
use crate::Result;

struct Client {
    stream: TcpStream,
    /// Prefix of the subjects for replies. The number of the request follows.
    inbox: String,
    input: BytesMut,
    out: Vec<u8>,
}

impl Client {
    async fn open(address: SocketAddr) -> Result<Self> {
        let stream = connect(address).await?;
        let inbox = format!("_INBOX.{}.", stream.local_addr()?.port());
        let out = format!("CONNECT {{\"verbose\":false}}\r\nSUB {inbox}* 1\r\n").into_bytes();
        Ok(Self { stream, inbox, input: BytesMut::new(), out })
    }

    fn publish(&mut self, subject: &str, number: usize, body: &[u8]) {
        write!(self.out, "PUB {subject} {}{number} {}\r\n", self.inbox, body.len())
            .expect("a write to memory");
        self.out.extend_from_slice(body);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Writes the requests, reads once, and calls `handle` with the number and text of each reply.
    async fn exchange(&mut self, mut handle: impl FnMut(usize, &str)) -> Result<()> {
        self.stream.write_all(&self.out).await?;
        self.out.clear();
        read_more(&mut self.stream, &mut self.input).await?;
        let mut rest = std::str::from_utf8(&self.input)?;
        while let Some((line, mut after)) = rest.split_once('\n') {
            if let Some(words) = line.strip_prefix("MSG ") {
                let len: usize = words.trim_end().rsplit(' ').next().unwrap_or_default().parse()?;
                let Some((reply, next)) = after.split_at_checked(len + 2) else { break };
                let number = words[self.inbox.len()..].split(' ').next().unwrap_or_default();
                handle(number.parse()?, reply);
                after = next;
            } else if line.starts_with("PING") {
                self.out.extend_from_slice(b"PONG\r\n");
            } else if line.starts_with("-ERR") {
                return Err(line.into());
            }
            rest = after;
        }
        self.input.advance(self.input.len() - rest.len());
        Ok(())
    }

    async fn call(mut self, subject: &str, request: &Value) -> Result<Value> {
        self.publish(subject, 0, request.to_string().as_bytes());
        let mut reply = None;
        loop {
            self.exchange(|_, text| reply = Some(serde_json::from_str(text))).await?;
            if let Some(reply) = reply {
                return Ok(reply?);
            }
        }
    }
}

/// Creates the stream if it is missing. Returns the address of its leader and its number of messages.
async fn stream(options: &Options) -> Result<(SocketAddr, usize)> {
    let (name, replicas) = (&options.topic, options.address.len());
    let config = json!({ "name": name, "storage": "file", "num_replicas": replicas });
    let subject = format!("$JS.API.STREAM.CREATE.{name}");
    let call = Client::open(options.address[0]).await?.call(&subject, &config);
    let info = tokio::time::timeout(Duration::from_secs(2), call).await??;
    let stored = info["state"]["messages"].as_u64().ok_or_else(|| info.to_string())?;
    // The servers are named after their position in the list of addresses.
    let leader = match replicas {
        1 => 0,
        _ => info["cluster"]["leader"].as_str().ok_or("the stream has no leader")?.parse()?,
    };
    Ok((options.address[leader], stored as usize))
}

pub async fn send(options: &'static Options) -> Result<Tally> {
    let (leader, before) = stream(options).await?;
    let mut tasks = Vec::new();
    for _ in 0..options.connections {
        tasks.push(publish(options, Client::open(leader).await?));
    }
    let mut tally = measure(join(tasks)).await?;
    tally.check_stored(stream(options).await?.1.saturating_sub(before));
    Ok(tally)
}

async fn publish(options: &Options, mut client: Client) -> Result<Tally> {
    let (body, deadline) = (vec![b'x'; options.size], options.deadline());
    let mut requests = 0..options.count.div_ceil(options.connections);
    let (mut tally, mut in_flight) = (Tally::default(), HashMap::new());
    loop {
        let now = Instant::now();
        let room = if now < deadline { options.window - in_flight.len() } else { 0 };
        for request in requests.by_ref().take(room) {
            client.publish(&options.topic, request, &body);
            in_flight.insert(request, now);
        }
        if in_flight.is_empty() {
            return Ok(tally);
        }
        let mut arrived = None;
        let exchange = client.exchange(|number, reply| match in_flight.remove(&number) {
            Some(sent) if reply.starts_with("{\"stream\"") => {
                tally.record(1, *arrived.get_or_insert_with(Instant::now) - sent);
            }
            _ => tally.fail(|| format!("the server answered {reply}")),
        });
        exchange.await?;
    }
}
