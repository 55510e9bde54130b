//! Readers report what they leave out, and fetch each message once.

use super::*;
use crate::outcomes::contents::topic;
use crate::outcomes::irregularity::Irregularity::SlaveBehind;
use crate::support::requests::send;
use crate::support::waiting::until;

fn with_messages(setup: &Setup, sizes: &[usize]) -> RelayedCluster {
    let mut cluster = RelayedCluster::start_empty(setup);
    cluster.ask("broker-b", [topic("Events", 1, "")]);
    let messages = sizes.iter().zip(0..).map(|(size, number)| {
        let mut message = send(("Events", 0), number, "x".repeat(*size));
        message.fields.set("properties", format!("KEYS\u{1}same\u{2}UNIQ_KEY\u{1}{number}\u{2}"));
        message
    });
    cluster.ask("broker-b", messages);
    let end = format!(r#""maxOffset":{}"#, sizes.len());
    until("the topic is whole", || cluster.run("topic status Events -o jsonl").mentions(&end));
    cluster
}

#[test]
fn a_search_that_stops_at_its_own_limit_is_incomplete() {
    let mut cluster = with_messages(&Setup::default(), &[1; 70]);
    for (line, code) in [
        ("message by-key Events same", 4),
        ("find same", 4),
        ("message by-key Events same --count 10", 0),
        ("mqadmin queryMsgByKey -t Events -k same", 0),
    ] {
        let ending = cluster.run(line);
        assert_eq!(ending.code, Some(code), "{line}: {ending}");
    }
}

#[test]
fn large_messages_between_small_ones_make_no_reader_fetch_twice() {
    let sizes = Vec::from_iter((0..1500).map(|at| if at % 150 == 149 { 270_000 } else { 200 }));
    let stored = sizes.iter().sum::<usize>() + 150 * sizes.len();
    let mut cluster = with_messages(&Setup::default(), &sizes);
    for line in ["consume Events --exit-at-end -f %o", "backup create all.rmq"] {
        let ending = cluster.run(line);
        assert!(ending.is_success(), "{ending}");
        let traffic = ending.traffic.lock();
        let pulls = traffic.exchanges.iter().filter(|exchange| exchange.call.code == PullMessage);
        let fetched: usize =
            pulls.filter_map(|pull| Some(pull.answer.as_ref()?.body().len())).sum();
        assert!(fetched <= stored, "{line}: {fetched} of {stored} bytes");
    }
}

#[test]
fn a_slave_that_lacks_messages_does_not_pass_for_its_absent_master() {
    let setup = Setup { irregularities: vec![SlaveBehind], ..Setup::default() };
    let mut cluster = with_messages(&setup, &[1; 10]);
    cluster.start_slave();
    until("the slave has the topic", || {
        json(&mut cluster.peer("slave-b"), GetAllTopicConfig)["topicConfigTable"]
            .get("Events")
            .is_some()
    });
    cluster.take_down("broker-b", Outage::Killed);

    let ending = cluster.run("consume Events --exit-at-end");
    assert!(ending.code == Some(4) && ending.mentions("its slave can lack messages"), "{ending}");
    let ending = cluster.run("message by-offset Events broker-b 0 5");
    assert!(![Some(0), Some(3)].contains(&ending.code), "{ending}");
}
