//! Sends several messages at once to a broker with the role `SYNC_MASTER`, while the test acts as its
//! slave. No send may succeed before the slave has acknowledged its last byte.

use rmq_protocol::frame::Request;
use rmq_protocol::message::batch::BatchMessage;
use rmq_protocol::names::QueueId;
use rmq_protocol::request::responses::ResponseCode;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::broker::losses::{FIRST, Shop};
use crate::broker::sync_sends::slave_of;
use crate::support::async_connection::AsyncPeer;
use crate::support::requests::send;
use crate::support::waiting::in_task::until;

/// A master with sends that wait for the slave: two single messages, and a batch of two.
struct Master {
    shop: Shop,
    producer: AsyncPeer,
    /// The log offset at which each send ends. The index is the `opaque` of its request.
    ends: [i64; 3],
    /// The sends that have succeeded so far.
    confirmed: Vec<usize>,
}

fn batch() -> Request {
    let mut body = Vec::new();
    for _ in 0..2 {
        BatchMessage { flag: 0, body: b"part", properties: "" }.encode(&mut body).unwrap();
    }
    let mut request = send(FIRST, 2, String::new()).with_body(body);
    request.fields.set("batch", "true");
    request
}

impl Master {
    /// Also returns the connection of the slave, which has acknowledged nothing.
    async fn start() -> (Self, TcpStream) {
        let shop = Shop::open("brokerRole=SYNC_MASTER\nslaveTimeout=600000\n").await;
        let slave = slave_of(&shop.running, 0).await;
        let mut producer = AsyncPeer::connect(&shop.running.address).await;
        let sends = [send(FIRST, 0, "a".to_owned()), send(FIRST, 1, "b".to_owned()), batch()];
        // The broker appends the frames of one write together.
        let frames = sends.iter().zip(0..).flat_map(|(send, opaque)| send.encode(opaque, false));
        producer.write(&frames.collect::<Vec<u8>>()).await;
        let store = &shop.running.broker.store();
        until("all are stored", || store.max_offset("T", QueueId(0)).0 == 4).await;
        let stored = shop.running.stored("T", 0);
        let ends =
            [stored[1].physical_offset, stored[2].physical_offset, store.max_physical_offset()];
        let mut master =
            Self { ends: ends.map(|end| end.0), shop, producer, confirmed: Vec::new() };
        master.read_answers().await;
        (master, slave)
    }

    /// Waits until the master has handled all reports of the slave.
    async fn disconnect(&self, mut slave: TcpStream) {
        slave.shutdown().await.unwrap();
        until("the slave is gone", || self.shop.running.broker.acknowledged().connected() == 0)
            .await;
    }

    /// Reads the answers up to that of a further send, which waits for no slave.
    async fn read_answers(&mut self) {
        let mut last = send(FIRST, 3, "c".to_owned());
        last.fields.set("properties", "WAIT\u{1}false");
        self.producer.send(&last, 3).await;
        while self.read_answer().await != 3 {}
    }

    async fn read_answer(&mut self) -> usize {
        let answer = self.producer.frame().await;
        assert_eq!(answer.response_code(), ResponseCode::Success, "{:?}", answer.remark);
        let send = answer.opaque as usize;
        if send < self.ends.len() {
            self.confirmed.push(send);
        }
        send
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_send_succeeds_before_the_slave_has_all_its_bytes() {
    let (mut master, mut slave) = Master::start().await;
    let [first, second, third] = master.ends;
    for offset in [first - 1, first, second, third - 1] {
        slave.write_i64(offset).await.unwrap();
        master.disconnect(slave).await;
        master.read_answers().await;
        let is_copied = |send: &usize| master.ends[*send] <= offset;
        assert!(master.confirmed.iter().all(is_copied), "{:?} at {offset}", master.confirmed);
        slave = slave_of(&master.shop.running, offset).await;
    }
    slave.write_i64(third).await.unwrap();
    while master.confirmed.len() < 3 {
        master.read_answer().await;
    }
    master.shop.running.broker.stop().await;
}

/// A slave that has followed another master can have other messages before the offset that it requests.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_the_log_or_a_report_beyond_its_end_confirms_no_send() {
    let (mut master, slave) = Master::start().await;
    master.disconnect(slave).await;
    let mut slave = slave_of(&master.shop.running, master.ends[2]).await;
    slave.write_i64(i64::MAX).await.unwrap();
    until("the master closes", || master.shop.running.broker.acknowledged().connected() == 0).await;
    master.read_answers().await;
    assert_eq!(master.confirmed, [0; 0]);
    master.shop.running.broker.stop().await;
}
