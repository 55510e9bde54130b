"""The procedures of docs/failover.md, and the repairs of failover groups in docs/failover.md."""
import atexit
import os
import shutil
import subprocess
import time

import machines
import nodes

from .cluster import (
    GROUP_KEYS,
    NAME,
    PAIR_KEYS,
    PAUSE_AFTER_STOP,
    PEER_PORT,
    PORT,
    kill,
)

GROUP_LISTEN_PORT = 10913
ACCOUNTS = f"""globalWhiteRemoteAddresses:
  - {machines.HERE}
accounts:
  - accessKey: operator
    secretKey: first-secret
    admin: true
"""


def peer(name, broker):
    return f"{name}-{broker.machine.host}:{PEER_PORT}"


def list_peers(members, brokers=None):
    """Writes the members, a table from names to brokers, into the files of the `brokers`, or of all members."""
    peers = ";".join(peer(name, broker) for name, broker in members.items())
    for name, broker in members.items():
        if brokers is None or broker in brokers:
            broker.configure(enableDLegerCommitLog="true", dLegerPeers=peers, dLegerSelfId=name)
            broker.member = name


def new_members(cluster, **keys):
    members = {f"n{number}": cluster.new_broker(**keys) for number in range(3)}
    list_peers(members)
    return members


def set_up(trial, **settings):
    """Returns the members by their names, with the clients online."""
    trial.cluster.start_name_server()
    members = new_members(trial.cluster)
    for broker in members.values():
        broker.configure(**settings)
    trial.cluster.start_all(members.values())
    trial.start_clients()
    return members


def add_member(cluster, members, name, broker):
    members[name] = broker
    list_peers(members, [broker])
    broker.start()
    cluster.rmq(f"cluster node add {NAME} {peer(name, broker)}")


def make_single_master(broker):
    broker.configure(*GROUP_KEYS, brokerRole="ASYNC_MASTER", brokerId=0)


def turn_into_group(cluster, master, others):
    """Takes a stopped master. The `others` are running slaves, or brokers that have never run."""
    members = {"n0": master}
    list_peers(members)
    master.start()
    for broker in others:
        if broker.is_running():
            broker.stop()
        add_member(cluster, members, f"n{len(members)}", broker)
    list_peers(members)
    cluster.wait_until_healthy(len(members))


def kill_and_start_local_broker(trial, layout, victim, brokers):
    cluster = trial.cluster
    cluster.names = "127.0.0.1:9876"
    cluster.rmq(f"up {layout}")
    cluster.endpoints = ";".join(row["address"] for row in cluster.rows("cluster list"))
    trial.start_clients()
    cluster.rmq(f"kill {victim}")
    time.sleep(PAUSE_AFTER_STOP)
    trial.send_to_each_queue("failed-over")
    cluster.rmq(f"start {victim}")
    cluster.wait_until_healthy(brokers)
    trial.judge("Try it")


def transfer_leader(trial, brokers):
    cluster = trial.cluster
    follower = cluster.master_first(brokers)[1]
    cluster.rmq(f"cluster transfer-leader {NAME} --to {cluster.member_name(follower)}")
    assert nodes.until(30, lambda: cluster.current_master() is follower, 1), f"{follower} does not lead"
    trial.judge("Let another member lead")


def restart_in_turn(trial, brokers):
    for broker in trial.cluster.master_first(brokers):
        broker.stop()
        broker.start()
        trial.cluster.wait_until_healthy(len(brokers))
    trial.judge("Restart all members")


def group_try_it(trial):
    kill_and_start_local_broker(trial, "--topology dledger", "broker-n0", 3)


def start_haproxy(members):
    recipe = (nodes.ROOT / "docs/failover.md").read_text().split("```\nlisten ")[1].split("```")[0]
    for number, broker in enumerate(members.values(), 1):
        recipe = recipe.replace(f"10.0.0.{number}:", f"{broker.machine.host}:")
    file = nodes.WORK / "haproxy.cfg"
    file.write_text(f"global\n  maxconn 100\nlisten {recipe}")
    program = shutil.which("haproxy") or "/usr/sbin/haproxy"
    with open(nodes.WORK / "haproxy.log", "w") as log:
        atexit.register(subprocess.Popen([program, "-db", "-f", file], stdout=log, stderr=log).kill)


def group_stable_address_and_restart(trial):
    cluster = trial.cluster
    cluster.start_name_server()
    cluster.stable_address = f"{machines.HERE}:{PORT}"
    cluster.endpoints = cluster.stable_address
    members = new_members(cluster, groupAddress=cluster.stable_address, groupListenPort=GROUP_LISTEN_PORT)
    start_haproxy(members)
    brokers = cluster.start_all(members.values())
    trial.start_clients()
    kill(brokers[0])
    trial.send_to_each_queue("failed-over")
    brokers[0].start()
    cluster.wait_until_healthy(3)
    trial.judge("One stable address")

    transfer_leader(trial, brokers)
    restart_in_turn(trial, brokers)


def group_add_and_remove(trial):
    cluster = trial.cluster
    members = set_up(trial)
    add_member(cluster, members, "n3", cluster.new_broker())
    list_peers(members)
    cluster.wait_until_healthy(4)
    trial.judge("Add a member")

    removed = cluster.master().member
    cluster.rmq(f"cluster node remove {NAME} {removed}")
    members.pop(removed).stop()
    list_peers(members)
    cluster.wait_until_healthy(3)
    trial.judge("Remove a member")


def group_move_members(trial):
    cluster = trial.cluster
    members = set_up(trial)
    brokers = cluster.master_first(members.values())
    for broker in brokers:
        broker.stop()
        broker.move_to(cluster.new_machine())
    list_peers(members)
    for broker in brokers:
        broker.start()
    cluster.wait_until_healthy(3)
    trial.judge("Move members to other addresses")


def group_replace_machine(trial):
    cluster = trial.cluster
    members = set_up(trial)
    leader = cluster.master()
    kill(leader)
    leader.delete_store()
    leader.start()
    cluster.wait_until_healthy(3)
    trial.judge("Replace a lost machine by one with the same address")

    lost = cluster.master().member
    kill(members[lost])
    members["n3"] = cluster.new_broker()
    list_peers(members, [members["n3"]])
    members["n3"].start()
    cluster.rmq(f"cluster node replace {NAME} {lost} {peer('n3', members['n3'])}")
    del members[lost]
    list_peers(members)
    cluster.wait_until_healthy(3)
    trial.judge("Replace a lost machine by one with another address")


def group_from_master_and_slave(trial):
    cluster = trial.cluster
    cluster.start_name_server()
    master, slave = cluster.start_all([cluster.new_broker(brokerRole="SYNC_MASTER"), cluster.new_broker(brokerId=1, brokerRole="SLAVE")])
    trial.start_clients()
    master.stop()
    turn_into_group(cluster, master, [slave, cluster.new_broker()])
    kill(cluster.master())
    trial.judge("Turn an existing broker into a group")


def group_to_master_to_pair(trial):
    cluster = trial.cluster
    cluster.start_name_server(has_controller=True)
    leader, *followers = cluster.start_all(new_members(cluster).values())
    trial.start_clients()
    for broker in *followers, leader:
        broker.stop()
    make_single_master(leader)
    leader.start()
    cluster.wait_until_healthy(1)
    trial.judge("Back to a single master")

    leader.configure(**PAIR_KEYS)
    leader.stop()
    leader.start()
    cluster.new_broker(**PAIR_KEYS).start()
    cluster.wait_until_healthy(2)
    trial.judge("Turn that master into a pair")


def account_file(broker):
    return broker.node.folder / "conf/plain_acl.yml"


def require_accounts(broker, text):
    broker.configure(aclEnable="true", rocketmqHome=broker.node.folder)
    account_file(broker).parent.mkdir()
    account_file(broker).write_text(text)


def group_accounts(trial):
    cluster = trial.cluster
    os.environ.update(RMQ_ACCESS_KEY="operator", RMQ_SECRET_KEY="first-secret")
    cluster.start_name_server()
    members = new_members(cluster)
    for broker in members.values():
        require_accounts(broker, ACCOUNTS)
    leader, follower, _ = cluster.start_all(members.values())
    trial.start_clients()

    follower.stop()
    with account_file(leader).open("a") as file:
        file.write("  - accessKey: added-by-hand\n    secretKey: another-secret\n")
    assert nodes.until(30, lambda: "added-by-hand" in cluster.attempt("acl list").stdout, 1), "the leader ignores the edit"
    cluster.rmq("acl set operator --secret second-secret")
    os.environ["RMQ_SECRET_KEY"] = "second-secret"
    follower.start()
    cluster.wait_until_healthy(3)

    def has_both_changes():
        text = account_file(follower).read_text()
        return "added-by-hand" in text and "second-secret" in text

    assert nodes.until(30, has_both_changes, 0.5), f"{follower} does not get the changed accounts"
    trial.judge("Edit an account file, and change the secret of the administrator, while a member is down")

    added = cluster.new_broker()
    require_accounts(added, account_file(leader).read_text())
    add_member(cluster, members, "n3", added)
    cluster.wait_until_healthy(4)
    trial.judge("Copy the account files to a new member")


def group_power_loss(trial):
    cluster = trial.cluster
    members = set_up(trial, flushDiskType="ASYNC_FLUSH")
    leader, *followers = cluster.master_first(members.values())
    kill(*members.values())
    for broker in members.values():
        broker.reboot_machine()
    for broker in followers:
        broker.start()
    cluster.require_no_master()
    cluster.rmq(f"cluster recover {NAME} --yes")
    trial.judge("A member does not return after all machines lost power")

    del members[leader.member]
    leader.move_store_away()
    add_member(cluster, members, "n3", leader)
    cluster.wait_until_healthy(3)
    trial.judge("Add the repaired machine as a new member")


def group_damaged_journals(trial):
    cluster = trial.cluster
    members = set_up(trial)
    leader, follower, lagging = cluster.master_first(members.values())
    cluster.wait_until_healthy(3)
    lagging.stop()
    trial.send_to_each_queue("without-entries", 10)
    kill(leader, follower)
    for broker in leader, follower:
        for file in broker.store.glob("group/entries-*"):
            file.unlink()
    for broker in members.values():
        broker.start()
    cluster.require_no_master()
    cluster.rmq(f"cluster recover {NAME} --yes")
    cluster.wait_until_healthy(3)
    trial.judge("The journals of several members are damaged")


def group_lost_majority(trial):
    cluster = trial.cluster
    members = set_up(trial)
    leader, follower, survivor = cluster.master_first(members.values())
    trial.begin_risk()
    cluster.wait_until_healthy(3)
    survivor.stop()
    trial.read_ahead()
    kill(leader, follower)
    make_single_master(survivor)
    with trial.shorter_log():
        survivor.start()
    trial.judge("A majority of the members is lost permanently")

    survivor.stop()
    turn_into_group(cluster, survivor, [cluster.new_broker(), cluster.new_broker()])
    trial.judge("Turn the master into a failover group again")


SCENARIOS = [group_try_it, group_stable_address_and_restart, group_add_and_remove, group_move_members, group_replace_machine,
             group_from_master_and_slave, group_to_master_to_pair, group_accounts, group_power_loss, group_damaged_journals]
SHORTENING = [group_lost_majority]
