"""The procedures and repairs of pairs in docs/failover.md and docs/failover.md."""
import shutil
import time

import nodes

from .cluster import (
    CONTROLLER,
    NAME,
    PAIR_KEYS,
    PAUSE_AFTER_STOP,
    SLAVE_KEYS,
    copy_folder,
    kill,
    snapshot,
)
from .failover import kill_and_start_local_broker, restart_in_turn, transfer_leader


def set_up(trial):
    """Returns the leader and the follower, with the clients online."""
    cluster = trial.cluster
    cluster.start_name_server(has_controller=True)
    brokers = cluster.start_all([cluster.new_broker(**PAIR_KEYS) for _ in range(2)])
    trial.start_clients()
    return brokers


def fail_over(trial):
    """Shows that the follower and the witness work: kills the leader, and starts it again when the other broker serves."""
    leader = trial.cluster.master()
    kill(leader)
    trial.send_to_each_queue("failed-over")
    leader.start()
    trial.cluster.wait_until_healthy(2)


def read_ahead_of_follower(trial, follower):
    trial.begin_risk()
    follower.stop()
    trial.read_ahead()


def require_exit(broker):
    """Starts a broker whose store contradicts its pair."""
    broker.launch()
    assert nodes.until(60, lambda: not broker.is_running(), 0.3), f"{broker} keeps running with its old store"
    assert broker.node.process.returncode == 1, f"{broker} exits with {broker.node.process.returncode}"


def forget_pair(cluster):
    cluster.rmq(f"mqadmin cleanBrokerMetadata -a {CONTROLLER} -bn {NAME} -l")


def pair_try_it(trial):
    kill_and_start_local_broker(trial, "--topology 2m-2s-sync --failover", "broker-a", 4)


def pair_set_up_and_restart(trial):
    cluster = trial.cluster
    cluster.start_name_server(has_controller=True)
    first = cluster.new_broker(**PAIR_KEYS, totalReplicas=1)
    first.start()
    cluster.wait_until_healthy(1)
    first.configure("totalReplicas")
    trial.start_clients()
    second = cluster.new_broker(**PAIR_KEYS)
    second.start()
    cluster.wait_until_healthy(2)
    trial.judge("Set up a pair whose first broker must be ready first")

    transfer_leader(trial, [first, second])
    restart_in_turn(trial, [first, second])


def pair_move_broker(trial):
    cluster = trial.cluster
    leader, _ = set_up(trial)
    leader.stop()
    leader.move_to(cluster.new_machine())
    leader.start()
    cluster.wait_until_healthy(2)
    fail_over(trial)
    trial.judge("Move a broker to another address")


def move_to_new_disks(trial, stop_order, start_order):
    for broker in stop_order:
        broker.stop()
    for broker in stop_order:
        copy_folder(broker.move_store_away(), broker.store)
    for broker in start_order:
        broker.start()
    trial.cluster.wait_until_healthy(2)


def pair_new_disks(trial):
    leader, follower = set_up(trial)
    move_to_new_disks(trial, [follower, leader], [leader, follower])
    trial.judge("Move the whole pair to new disks, stopping the follower first")

    brokers = trial.cluster.master_first([leader, follower])
    move_to_new_disks(trial, brokers, brokers)
    trial.judge("Move the whole pair to new disks, stopping the leader first")


def pair_replace_machine(trial):
    cluster = trial.cluster
    leader, survivor = set_up(trial)
    kill(leader)
    leader.delete_store()
    leader.start()
    cluster.wait_until_healthy(2)
    trial.judge("Replace a lost machine by one with the same address")

    lost = cluster.member_name(survivor)
    kill(survivor)
    cluster.rmq(f"cluster node remove {NAME} {lost}")
    cluster.new_broker(**PAIR_KEYS).start()
    cluster.wait_until_healthy(2)
    fail_over(trial)
    trial.judge("Replace a lost machine by one with another address")


def pair_third_copy(trial):
    cluster = trial.cluster
    set_up(trial)
    third = cluster.new_broker(**PAIR_KEYS, totalReplicas=3)
    third.start()
    cluster.wait_until_healthy(3)
    trial.judge("Add a third copy")

    cluster.rmq(f"cluster node remove {NAME} {cluster.member_name(third)}")
    third.stop()
    cluster.wait_until_healthy(2)
    fail_over(trial)
    trial.judge("Return to two copies")


def pair_from_master_and_slave(trial):
    cluster = trial.cluster
    cluster.start_name_server(has_controller=True)
    brokers = cluster.start_all([cluster.new_broker(brokerRole="SYNC_MASTER"), cluster.new_broker(**SLAVE_KEYS)])
    trial.start_clients()
    for broker in brokers:
        broker.configure(**PAIR_KEYS)
    for broker in brokers:
        broker.stop()
        broker.start()
    cluster.wait_until_healthy(2)
    fail_over(trial)
    trial.judge("Turn a master and its slave into a pair")


def pair_empty_controller(trial):
    cluster = trial.cluster
    set_up(trial)
    cluster.names.stop()
    time.sleep(PAUSE_AFTER_STOP)
    shutil.rmtree(cluster.controller_store)
    cluster.names.start(nodes.RMQ)
    cluster.wait_until_healthy(2)
    fail_over(trial)
    trial.judge("Start a controller with an empty controllerStorePath")


def pair_reuse_name(trial):
    cluster = trial.cluster
    trial.begin_risk()
    leader, follower = set_up(trial)
    trial.read_ahead()
    for broker in follower, leader:
        broker.stop()
        broker.delete_store()
    forget_pair(cluster)
    with trial.shorter_log():
        cluster.start_all([leader, follower])
        trial.create_topic()
    trial.judge("Use a brokerName again after you have deleted both stores")


def pair_recover(trial):
    cluster = trial.cluster
    leader, follower = set_up(trial)
    read_ahead_of_follower(trial, follower)
    kill(leader)
    follower.start()
    cluster.require_no_master()
    with trial.shorter_log():
        cluster.rmq(f"cluster recover {NAME} --yes")
    trial.judge("The pair has no leader, and one broker will not return")

    require_exit(leader)
    leader.move_store_away()
    leader.start()
    cluster.wait_until_healthy(2)
    trial.judge("A broker returns after a recovery")


def pair_recover_both_running(trial):
    cluster = trial.cluster
    leader, follower = set_up(trial)
    read_ahead_of_follower(trial, follower)
    kill(leader)
    leader.delete_store()
    leader.start()
    follower.start()
    cluster.require_no_master()
    with trial.shorter_log():
        cluster.rmq(f"cluster recover {NAME} --yes")
    trial.judge("Both brokers of a pair run, and elect no leader")


def pair_old_copy_of_lone_leader(trial):
    cluster = trial.cluster
    leader, follower = set_up(trial)
    follower.stop()
    copies = snapshot(leader)
    follower.start()
    cluster.wait_until_healthy(2)
    kill(leader)
    trial.send_to_each_queue("failed-over")
    follower.stop()

    copy_folder(copies[leader], leader.store)
    leader.start()
    time.sleep(PAUSE_AFTER_STOP)
    follower.start()
    cluster.wait_until_healthy(2)
    trial.judge("The store of one broker was restored from a backup")


def pair_diverged_logs(trial):
    cluster = trial.cluster
    leader, follower = set_up(trial)
    follower.stop()
    trial.begin_risk()
    copies = snapshot(leader)
    follower.start()
    cluster.wait_until_healthy(2)
    trial.read_ahead()
    kill(leader, follower)

    # The restored broker reaches nobody who knows of the later messages.
    cluster.restart_name_server(has_controller=False)
    copy_folder(copies[leader], leader.store)
    with trial.shorter_log():
        leader.start()
    trial.judge("A restored broker serves alone")

    # The restored broker has the longer log by now.
    require_exit(follower)
    follower.move_store_away()
    cluster.restart_name_server(has_controller=True)
    follower.start()
    if not nodes.until(20, cluster.current_master, 1):
        cluster.rmq(f"cluster recover {NAME} --yes")
    cluster.wait_until_healthy(2)
    trial.judge("The logs of two members have diverged")


def pair_restore_both_stores(trial):
    cluster = trial.cluster
    leader, follower = set_up(trial)
    trial.begin_risk()
    copies = snapshot(leader, follower)
    trial.read_ahead()
    for broker in follower, leader:
        broker.stop()
    for broker in leader, follower:
        broker.put_back(copies[broker])
        broker.start()
    cluster.require_no_master()
    with trial.shorter_log():
        cluster.rmq(f"cluster recover {NAME} --yes")
    cluster.wait_until_healthy(2)
    trial.judge("The stores of both brokers are old copies")


def pair_restore_before_recovery(trial):
    cluster = trial.cluster
    leader, follower = set_up(trial)
    trial.begin_risk()
    copies = snapshot(leader, follower)

    # This recovery loses nothing.
    trial.clients.execute("flow off")
    follower.stop()
    kill(leader)
    follower.start()
    cluster.require_no_master()
    cluster.rmq(f"cluster recover {NAME} --yes")
    trial.clients.execute("flow on")
    trial.read_ahead()

    follower.stop()
    forget_pair(cluster)
    cluster.restart_name_server(has_controller=True)
    with trial.shorter_log():
        for broker in leader, follower:
            broker.put_back(copies[broker])
            broker.start()
    cluster.wait_until_healthy(2)
    trial.judge("Restore both stores from a backup that is older than a recovery")


SCENARIOS = [pair_try_it, pair_set_up_and_restart, pair_move_broker, pair_new_disks, pair_replace_machine, pair_third_copy,
             pair_from_master_and_slave, pair_empty_controller, pair_old_copy_of_lone_leader]
SHORTENING = [pair_recover, pair_recover_both_running, pair_restore_both_stores, pair_restore_before_recovery, pair_reuse_name,
              pair_diverged_logs]
