//! A remoting connection, and the requests that prepare and check a load.

use std::fmt::Arguments;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Options, QUEUES};
use crate::Result;
use crate::wire::frame::{self, Frame, put_request};

pub struct Connection {
    stream: TcpStream,
    input: BytesMut,
    /// Requests that the next exchange writes.
    pub out: Vec<u8>,
}

pub async fn connect(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Appends the next bytes from the server to `input`.
pub async fn read_more(
    stream: &mut (impl AsyncReadExt + Unpin),
    input: &mut BytesMut,
) -> Result<()> {
    input.reserve(64 << 10);
    match stream.read_buf(input).await? {
        0 => Err("the server closed the connection".into()),
        _ => Ok(()),
    }
}

/// Waits for at least one frame, and calls `handle` for every frame that has arrived.
pub async fn read_frames(
    stream: &mut (impl AsyncReadExt + Unpin),
    input: &mut BytesMut,
    mut handle: impl FnMut(&Frame),
) -> Result<()> {
    loop {
        read_more(stream, input).await?;
        let mut rest = &input[..];
        while let Some(frame) = Frame::take(&mut rest) {
            handle(&frame);
        }
        let len = input.len() - rest.len();
        if len > 0 {
            input.advance(len);
            return Ok(());
        }
    }
}

/// The text of an error for an unexpected answer.
pub fn describe(answer: &Frame) -> String {
    format!("the server answered {}", String::from_utf8_lossy(answer.header))
}

impl Connection {
    pub async fn open(options: &Options) -> Result<Self> {
        let stream = connect(options.address[0]).await?;
        Ok(Self { stream, input: BytesMut::new(), out: Vec::new() })
    }

    pub fn request(&mut self, code: i64, fields: Arguments) {
        put_request(&mut self.out, code, 1, fields, &[]);
    }

    pub async fn flush(&mut self) -> Result<()> {
        self.stream.write_all(&self.out).await?;
        self.out.clear();
        Ok(())
    }

    /// Writes the requests, and handles at least one answer.
    pub async fn exchange(&mut self, handle: impl FnMut(&Frame)) -> Result<()> {
        self.flush().await?;
        read_frames(&mut self.stream, &mut self.input, handle).await
    }

    /// Waits for `count` successful answers, and returns the sum of their offsets.
    async fn sum_of_offsets(&mut self, mut count: usize) -> Result<usize> {
        let (mut sum, mut error) = (0, None);
        while count > 0 {
            self.exchange(|answer| {
                count -= 1;
                sum += answer.number("\"offset\":").unwrap_or(0) as usize;
                if answer.code() != frame::SUCCESS {
                    error = Some(describe(answer));
                }
            })
            .await?;
        }
        error.map_or(Ok(sum), |error| Err(error.into()))
    }

    pub async fn create_topic(&mut self, topic: &str) -> Result<()> {
        self.request(
            frame::CREATE_TOPIC,
            format_args!(
                "\"topic\":\"{topic}\",\"defaultTopic\":\"TBW102\",\"readQueueNums\":\"{QUEUES}\",\
                 \"writeQueueNums\":\"{QUEUES}\",\"perm\":\"6\",\"topicFilterType\":\"SINGLE_TAG\",\
                 \"topicSysFlag\":\"0\",\"order\":\"false\""
            ),
        );
        self.sum_of_offsets(1).await.map(drop)
    }

    pub async fn create_group(&mut self, group: &str) -> Result<()> {
        let config = serde_json::json!({ "groupName": group }).to_string();
        put_request(&mut self.out, frame::CREATE_GROUP, 1, format_args!(""), config.as_bytes());
        self.sum_of_offsets(1).await.map(drop)
    }

    fn request_max_offset(&mut self, topic: &str, queue: usize) {
        self.request(frame::MAX_OFFSET, format_args!(r#""topic":"{topic}","queueId":"{queue}""#));
    }

    pub async fn max_offset(&mut self, topic: &str, queue: usize) -> Result<usize> {
        self.request_max_offset(topic, queue);
        self.sum_of_offsets(1).await
    }

    /// Returns the number of messages in the topics of the load.
    pub async fn stored(&mut self, options: &Options) -> Result<usize> {
        if options.floor {
            return self.max_offset(&options.topic, 0).await;
        }
        let mut sum = 0;
        for topics in options.topic_names().chunks(64) {
            for topic in topics {
                (0..QUEUES).for_each(|queue| self.request_max_offset(topic, queue));
            }
            sum += self.sum_of_offsets(topics.len() * QUEUES).await?;
        }
        Ok(sum)
    }

    /// Returns by how many messages the topics have grown from `before`. Brokers fill their queues
    /// after they have answered, so this waits for `expected` until nothing has changed for 20 s.
    pub async fn growth(
        &mut self,
        options: &Options,
        before: usize,
        expected: usize,
    ) -> Result<usize> {
        let (mut previous, mut changed) = (0, Instant::now());
        loop {
            let growth = self.stored(options).await?.saturating_sub(before);
            if growth > previous {
                (previous, changed) = (growth, Instant::now());
            }
            if growth >= expected || changed.elapsed().as_secs() >= 20 {
                return Ok(growth);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
