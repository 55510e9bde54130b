//! Opens connections without the client library, to send requests, receive frames, and read whole
//! queues. `async_connection.rs` has the counterpart for tasks.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::message::received::{ReceivedMessage, decode_records};
use rmq_protocol::message::record::Record;
use rmq_protocol::names::{QueueId, QueueOffset};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::support::waiting::PATIENCE;

/// Reads the next frame.
pub fn read_frame(stream: &mut impl Read) -> std::io::Result<Frame> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut bytes)?;
    Ok(Frame::decode(bytes.into()).unwrap())
}

/// A connection to a node. Reads and writes fail after [`PATIENCE`].
pub struct Peer(TcpStream);

impl Peer {
    /// The address of this end of the connection.
    pub fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }

    /// Connects to a node on `port` of this machine.
    pub fn local(port: u16) -> Self {
        Self::connect(([127, 0, 0, 1], port))
    }

    pub fn connect(address: impl Into<SocketAddr>) -> Self {
        Self::try_connect(address).unwrap()
    }

    pub fn try_connect(address: impl Into<SocketAddr>) -> std::io::Result<Self> {
        let stream = TcpStream::connect_timeout(&address.into(), PATIENCE)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Self(stream))
    }

    /// Returns a second handle of the connection, so that one thread reads while another writes.
    pub fn duplicate(&self) -> Self {
        Self(self.0.try_clone().unwrap())
    }

    /// Closes the sending direction. Frames still arrive.
    pub fn finish_writing(&self) -> std::io::Result<()> {
        self.0.shutdown(Shutdown::Write)
    }

    pub fn write(&mut self, bytes: &[u8]) -> std::io::Result<()> {
        self.0.write_all(bytes)
    }

    pub fn frame(&mut self) -> std::io::Result<Frame> {
        read_frame(&mut self.0)
    }

    pub fn ask(&mut self, request: &Request) -> Frame {
        self.try_ask(request).unwrap()
    }

    pub fn try_ask(&mut self, request: &Request) -> std::io::Result<Frame> {
        self.write(&request.encode(1, false))?;
        self.frame()
    }

    /// Writes all `requests` before it reads their answers.
    pub fn ask_at_once(&mut self, requests: &[Request]) -> Vec<Frame> {
        let frames = (0..).zip(requests).map(|(id, request)| request.encode(id, false));
        self.write(&frames.collect::<Vec<_>>().concat()).unwrap();
        requests.iter().map(|_| self.frame().unwrap()).collect()
    }

    /// Pulls up to `max` messages of a queue from `offset` on.
    pub fn pull(&mut self, topic: &str, queue: i32, offset: QueueOffset, max: i32) -> Frame {
        let header = PullMessageHeader {
            consumer_group: "Reader".into(),
            topic: topic.into(),
            queue_id: QueueId(queue),
            queue_offset: offset,
            max_msg_nums: max,
            sys_flag: 4,
            subscription: Some("*".into()),
            ..PullMessageHeader::default()
        };
        self.ask(&Request::with_header(RequestCode::PullMessage, &header))
    }

    /// Reads a whole queue. Fails on gaps and wrong checksums.
    pub fn read_queue(&mut self, topic: &str, queue: i32) -> Vec<ReceivedMessage> {
        let mut found = Vec::new();
        loop {
            let at = QueueOffset(found.len() as i64);
            let answer = self.pull(topic, queue, at, 32);
            if answer.response_code() == ResponseCode::PullNotFound {
                return found;
            }
            assert_eq!(
                answer.response_code(),
                ResponseCode::Success,
                "{topic} {queue} at {at}: {:?}",
                answer.remark
            );
            let reply: PullMessageResponseHeader = answer.header().unwrap();
            let (messages, error) = decode_records(answer.body_bytes());
            assert!(error.is_none(), "{error:?}");
            let mut rest = answer.body();
            for message in messages {
                let (record, behind) = rest.split_at(message.store_size);
                Record::decode(record).unwrap().check_body().unwrap();
                rest = behind;
                let offset = QueueOffset(found.len() as i64);
                assert_eq!((message.queue_id.0, message.queue_offset), (queue, offset));
                found.push(message);
            }
            assert_eq!(reply.next_begin_offset.0, found.len() as i64);
        }
    }
}
