//! A new leader whose majority must first copy entries.

use super::group::simulate;
use crate::store::disk::Crash;

#[test]
fn a_new_leader_waits_while_a_slow_link_carries_a_large_entry_to_its_majority() {
    simulate(1, 5, async |mut group| {
        group.start(0..5).await.unwrap();
        group.settle().await.unwrap();
        let leader = group.leader().unwrap().member.storage.member;
        let [slow, lost] = [1, 2].map(|step| (leader + step) % 5);
        group.stop(slow, None).await;
        // The slow link needs 7.5 s for this message.
        assert!(group.leader().unwrap().log.send(group.next_message, 60_000));
        group.next_message += 1;
        group.settle().await.unwrap();

        group.stop(leader, Some(Crash::Kill)).await;
        group.stop(lost, Some(Crash::Kill)).await;
        group.net.lock().slow = Some(slow);
        group.start([slow]).await.unwrap();
        group.acknowledge("an acknowledgement with the slow member").await.unwrap();
    });
}
