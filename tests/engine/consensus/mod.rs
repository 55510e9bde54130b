//! Groups of brokers keep one log: simulated groups, whose clock, network and disks fail.

mod changes;
mod controllers;
mod damage;
mod dead_leader;
mod flushes;
mod format;
mod group;
mod library_faults;
mod local;
mod logs;
mod network;
mod operator;
mod pair_states;
mod pairs;
mod restores;
mod settings;
mod simulation;
mod slow_start;
mod stalls;
mod storage;
mod table_crashes;
mod witness;

#[test]
fn the_watch_channel_passes_the_tests_of_the_raft_library() {
    type Suite = openraft_rt::testing::Suite<rmq_consensus::types::runtime::Runtime>;
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_wait_until().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_multiple_borrow_then_changed().await;
        Suite::test_watch_wait_loop_pattern().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
    });
}
