"""The switches from Apache's DLedger mode and controller mode, which docs/failover.md describes."""
import shutil
import time

import machines
import nodes
import pair

from .cluster import NAME, PAIR_KEYS, PAUSE_AFTER_STOP
from .failover import new_members, turn_into_group
from .trial import REMOTING_CONSUMERS

APACHE_START_TIMEOUT = 240


def apache_dledger(trial):
    cluster = trial.cluster
    cluster.start_name_server()
    members = new_members(cluster, dLegerGroup=NAME)
    for broker in members.values():
        broker.launch(nodes.FOUR)
    assert nodes.until(APACHE_START_TIMEOUT, cluster.current_master, 2), "Apache's brokers elect no leader"
    trial.start_clients(REMOTING_CONSUMERS)

    leader, *followers = cluster.master_first(members.values())
    for broker in *followers, leader:
        broker.stop()
    cluster.rmq(f"store convert {leader.store}")
    for broker in followers:
        broker.delete_store()
    turn_into_group(cluster, leader, followers)
    trial.judge("From Apache's DLedger mode")


def wait_for_apache_master(brokers, copies):
    servers = [broker.node for broker in brokers]
    master = nodes.until(APACHE_START_TIMEOUT, lambda: pair.master_in_sync(machines.HERE, servers, copies), 1)
    assert master, f"Apache's controller knows no master with {copies} copies in sync"


def switch_to_rmq(cluster, controller, brokers):
    master, slave = cluster.master_first(brokers)
    controller.stop()
    controller.start(nodes.RMQ)
    time.sleep(PAUSE_AFTER_STOP)
    slave.stop()
    master.stop()
    for broker in slave, master:
        broker.start()
    cluster.wait_until_healthy(2)


def apache_controller(trial):
    cluster = trial.cluster
    cluster.start_name_server()
    controller = nodes.Node("mqcontroller", machines.HERE, pair.CONTROLLER_PORT)
    controller_store = controller.folder / "store"
    controller.configure("-c", "controller.conf", pair.controller_keys(machines.HERE) | {"controllerStorePath": controller_store})
    controller.start(nodes.FIVE)
    brokers = [cluster.new_broker(**PAIR_KEYS, brokerId=-1, brokerRole="SLAVE", allAckInSyncStateSet="true") for _ in range(2)]
    for broker in brokers:
        broker.launch(nodes.FIVE)
    wait_for_apache_master(brokers, 2)
    trial.start_clients(REMOTING_CONSUMERS)
    switch_to_rmq(cluster, controller, brokers)
    trial.judge("Switch from Apache's controller mode")

    leader, follower = cluster.master_first(brokers)
    follower.stop()
    leader.stop()
    controller.stop()
    follower.put_back(leader.store)
    shutil.rmtree(controller_store)
    for broker in brokers:
        (broker.store / "brokerIdentity").unlink()
    controller.start(nodes.FIVE)
    leader.launch(nodes.FIVE)
    wait_for_apache_master(brokers, 1)
    follower.launch(nodes.FIVE)
    wait_for_apache_master(brokers, 2)
    trial.judge("Back to Apache")

    switch_to_rmq(cluster, controller, brokers)
    trial.judge("Switch to rmq again")


SCENARIOS = [apache_controller, apache_dledger]
