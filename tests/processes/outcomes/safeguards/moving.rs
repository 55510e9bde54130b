//! A retirement releases only the messages that it has moved, and moves delayed ones with their times.

use rmq_protocol::message::received::decode_records;
use rmq_util::clock::TimestampMs;

use super::*;

#[test]
fn a_retirement_that_fails_within_a_queue_releases_only_the_moved_messages() {
    let mut cluster = shop();
    // `billing` has not read the offsets 1 and 2. Only the first one can be pulled.
    let ending = cluster.run_scripted(RETIRE, |call, request| {
        let is_of_queue = topic_of(request) == "Orders" && field(request, "queueId") == Some(0);
        if call.code != PullMessage || !is_of_queue {
            return Handling::Forward;
        }
        if field(request, "queueOffset") != Some(1) {
            return refusal();
        }
        let mut short = copy_of(request);
        short.fields.set("maxMsgNums", "1");
        Handling::Replace(short)
    });

    assert_fails(&ending, "the relay refuses");
    let dump = cluster.dump();
    assert_eq!(dump.matching("broker-a message %RETRY%billing order-b-0-*").count(), 1);
    assert_eq!(dump.value("broker-b offset Orders@billing 0"), "2");
}

#[test]
fn delayed_messages_move_with_their_times_after_a_change_of_the_delay_levels() {
    const HOUR: i64 = 3_600_000;
    let mut cluster = shop();
    let lengthened = message("Orders", 0, "lengthened", "DELAY\u{1}1\u{2}");
    let removed = message("Orders", 0, "removed", "DELAY\u{1}2\u{2}");
    let sent = TimestampMs::now().0;
    cluster.ask("broker-b", [lengthened, removed]);
    cluster.restart_with("broker-b", &["messageDelayLevel=9h"]);

    assert_fails(&cluster.run_scripted(RETIRE, one_round), "the relay refuses");
    let log = cluster.peer("broker-a").ask(&request(ReadLog, "offset=0,length=1000000"));
    let records = decode_records(log.body_bytes()).0;
    let hours_until = |body: &str| {
        let copy = records.iter().find(|record| record.body == body.as_bytes())?;
        Some((copy.property("TIMER_OUT_MS")?.parse::<i64>().unwrap() - sent) / HOUR)
    };
    assert_eq!(["lengthened", "removed"].map(hours_until), [Some(1), Some(2)]);
}
