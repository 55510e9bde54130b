//! Members of a failover group are stopped and continued, as virtual machines are. With the shipped settings,
//! no send is refused.
//!
//! A busy machine can stretch a stall, so these are shorter than the 2 s that `consensus::stalls` checks on
//! a simulated clock. They are longer than the limits for an overloaded broker and for a slow copy.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::signal::Signal;
use rmq_protocol::request::responses::ResponseCode;

use crate::failover::{Group, message, port_of};
use crate::support::connection::Peer;
use crate::support::waiting::until;

const STALL: Duration = Duration::from_millis(1200);

#[test]
fn a_stall_of_any_members_refuses_no_send() {
    let group = Group::start();
    group.until_all_vote();
    let leader = port_of(&group.leader_after(None));
    let mut producer = Peer::local(leader);
    let is_stored = |producer: &mut Peer| {
        producer.ask(&message(0, "first")).response_code() == ResponseCode::Success
    };
    until("a message is accepted", || is_stored(&mut producer));

    let followers = Vec::from_iter(group.ports.iter().copied().filter(|port| *port != leader));
    for stalled in [&followers[..], &[leader], &group.ports] {
        let has_resumed = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                stalled.iter().for_each(|port| group.signal(*port, Signal::SIGSTOP));
                #[expect(clippy::disallowed_methods, reason = "the stall is a time")]
                std::thread::sleep(STALL);
                stalled.iter().for_each(|port| group.signal(*port, Signal::SIGCONT));
                has_resumed.store(true, Ordering::Relaxed);
            });
            while !has_resumed.load(Ordering::Relaxed) {
                for response in producer.ask_at_once(&vec![message(0, "during a stall"); 8]) {
                    assert_eq!(response.response_code(), ResponseCode::Success, "{response:?}");
                }
            }
        });
    }
    assert_eq!(port_of(&group.leader_after(None)), leader);
}
