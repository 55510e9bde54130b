//! The plain light queues of a history. Their reader keeps its offsets only in the broker, and must get
//! every message that is not deleted, in order.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::responses::ResponseCode;

use super::MOMENT;
use crate::broker::lite::plain::listing;
use crate::broker::model::Finding;
use crate::broker::model::machine::Machine;
use crate::support::requests::{commit, committed, field, pull, pulled};

const QUEUES: [&str; 3] = ["%LMQ%a", "%LMQ%b", "%LMQ%c"];
const READER: &str = "%LMQ%reader";

pub struct PlainQueues {
    /// For each queue: the numbers of the unread messages, with the end of the log before each.
    unread: [BTreeMap<usize, i64>; QUEUES.len()],
    sent: usize,
    patience: Duration,
}

impl PlainQueues {
    pub fn new(patience: Duration) -> Self {
        Self { unread: Default::default(), sent: 0, patience }
    }

    /// Repeats a request while the broker builds its index.
    async fn call(&self, machine: &Machine, request: Request) -> Result<Frame, Finding> {
        let deadline = Instant::now() + self.patience;
        loop {
            let answer = machine.peer.call(request.clone()).await;
            let remark = answer.remark.as_deref().unwrap_or_default();
            match answer.response_code() {
                ResponseCode::Success
                | ResponseCode::PullNotFound
                | ResponseCode::PullRetryImmediately
                | ResponseCode::PullOffsetMoved
                | ResponseCode::QueryNotFound => return Ok(answer),
                _ if remark.contains("light queue") && Instant::now() < deadline => {
                    tokio::time::sleep(MOMENT).await;
                }
                code => return Err(format!("code {code}: {remark}")),
            }
        }
    }

    pub async fn send(&mut self, machine: &Machine, bits: u8) -> Result<(), Finding> {
        let chosen = Vec::from_iter((0..QUEUES.len()).filter(|index| bits >> index & 1 == 1));
        let queues = Vec::from_iter(chosen.iter().map(|index| QUEUES[*index]));
        let place = machine.running.broker.store().max_physical_offset().0;
        let body = format!("{} {}", self.sent, "x".repeat(2000));
        self.call(machine, listing(&queues, &body, "")).await?;
        machine.running.dispatched();
        for index in chosen {
            self.unread[index].insert(self.sent, place);
        }
        self.sent += 1;
        Ok(())
    }

    /// Returns whether the reader has moved.
    pub async fn pull(&mut self, machine: &Machine, number: u8) -> Result<bool, Finding> {
        let index = usize::from(number) % QUEUES.len();
        let queue = (QUEUES[index], 0);
        let from =
            field(&self.call(machine, committed(READER, queue)).await?, "offset").unwrap_or(0);
        let mut request = pull(READER, queue, from);
        request.fields.set("maxMsgNums", "2");
        let (next, messages) =
            pulled(&self.call(machine, request).await?).ok_or("no next offset")?;
        for message in messages {
            let (digits, _) = str::from_utf8(&message.body).unwrap().split_once(' ').unwrap();
            let got: usize = digits.parse().unwrap();
            self.unread[index].remove(&got);
            if let Some((skipped, _)) = self.unread[index].range(..got).next() {
                return Err(format!("{} delivers {got} before {skipped}", queue.0));
            }
        }
        self.call(machine, commit(READER, queue, next)).await?;
        Ok(next != from)
    }

    pub fn note_start_of_log(&mut self, start: i64) {
        for unread in &mut self.unread {
            unread.retain(|_, place| *place >= start);
        }
    }

    pub async fn read_all(&mut self, machine: &Machine) -> Result<(), Finding> {
        for index in (0..QUEUES.len()).filter(|_| self.sent > 0).collect::<Vec<_>>() {
            while self.pull(machine, index as u8).await? {}
            if !self.unread[index].is_empty() {
                return Err(format!("{} has lost {:?}", QUEUES[index], self.unread[index].keys()));
            }
        }
        Ok(())
    }
}
