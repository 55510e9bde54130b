//! Tests which gaps of an examination the doctor reports.

use super::{Broker, Failure, at, healthy, set_statistic};
use crate::gather::gaps_to_report;
use rmq_admin::Gap;

#[test]
fn only_the_gaps_of_a_failed_server_are_left_out() {
    let mut facts = healthy();
    let failure = Failure { unreachable: true, ..Failure::because("down") };
    facts.brokers.push(Broker { at: at("z", 0, "h:1091"), told: Err(failure) });
    let gap = |server: &str| Gap::at(server, Gap::because(&format!("{server} refused")).failure);
    let reported = gaps_to_report(&facts, [gap("h:1091"), gap("h:10911")].into());
    assert_eq!(Vec::from_iter(reported), ["h:10911 refused"]);
}

#[test]
fn an_unreadable_health_report_is_a_gap() {
    let mut facts = healthy();
    set_statistic(&mut facts, 0, "lostMessages", "some");
    let reported = Vec::from_iter(gaps_to_report(&facts, Vec::new()));
    assert!(
        matches!(&reported[..], [gap] if gap.ends_with("lostMessages is `some`, expected a number"))
    );
}
