//! A retirement releases only the messages that it has moved.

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
