"""The procedures and repairs of masters and slaves in docs/failover.md and docs/failover.md."""
import time

import nodes

from .cluster import SLAVE_KEYS, copy_folder, kill, snapshot

# The seconds after which a slave has the topics and offsets of its master.
TABLE_COPY_TIME = 10


def set_up(trial, role):
    """Returns the master and the slave, with the clients online."""
    cluster = trial.cluster
    cluster.start_name_server()
    brokers = cluster.start_all([cluster.new_broker(brokerId=0, brokerRole=role), cluster.new_broker(**SLAVE_KEYS)])
    trial.start_clients()
    time.sleep(TABLE_COPY_TIME)
    return brokers


def set_up_single_master(trial):
    trial.cluster.start_name_server()
    [master] = trial.cluster.start_all([trial.cluster.new_broker()])
    trial.start_clients()
    return master


def add_synchronous_slave(cluster, master):
    cluster.new_broker(**SLAVE_KEYS).start()
    master.configure(brokerRole="SYNC_MASTER")
    master.stop()
    master.start()
    cluster.wait_until_healthy(2)


def lose_power(master, copy):
    """Kills the master, whose disk then has only what the copy has."""
    kill(master)
    master.put_back(copy)
    master.reboot_machine()


def require_stopped_replication(cluster, slave):
    def has_problem():
        return any(row["address"] == str(slave) and row["problem"] for row in cluster.rows("cluster health"))

    assert nodes.until(30, has_problem, 1), "`rmq cluster health` reports no problem of the slave"


def slave_planned_promotion(trial):
    cluster = trial.cluster
    master, slave = set_up(trial, "SYNC_MASTER")
    cluster.rmq(f"broker config set slaveAllowList={slave.machine.host};{master.machine.host} --broker {master}")
    slave.stop()
    slave.start()
    cluster.wait_until_healthy(2)
    trial.judge("Set up a master and a slave, and limit who can copy the log")

    cluster.rmq(f"broker config set brokerPermission=4 --broker {master}")
    assert nodes.until(30, lambda: any(row["behindBytes"] == 0 for row in cluster.rows("cluster health")), 1), "the slave lags"
    time.sleep(TABLE_COPY_TIME)
    master.stop()
    slave.stop()
    master.configure("brokerPermission", **SLAVE_KEYS)
    slave.configure(brokerId=0, brokerRole="SYNC_MASTER")
    slave.start()
    master.start()
    cluster.wait_until_healthy(2)
    trial.judge("Promote a slave while the master still runs")


def slave_promotion_after_loss(trial):
    master, slave = set_up(trial, "SYNC_MASTER")
    kill(master)
    slave.configure(brokerId=0, brokerRole="ASYNC_MASTER")
    slave.stop()
    slave.start()
    add_synchronous_slave(trial.cluster, slave)
    trial.judge("Promote a slave after the loss of a SYNC_MASTER")


def slave_lagging_promotion(trial):
    master, slave = set_up(trial, "ASYNC_MASTER")
    trial.begin_risk()
    trial.cluster.wait_until_healthy(2)
    slave.stop()
    trial.read_ahead()
    kill(master)

    # The consumers find the slave, and commit their offsets there, before the operator promotes it.
    slave.start()
    time.sleep(trial.commit_time)
    slave.configure(brokerId=0, brokerRole="ASYNC_MASTER")
    slave.stop()
    with trial.shorter_log():
        slave.start()
    add_synchronous_slave(trial.cluster, slave)
    trial.judge("Promote a slave that lags, after the loss of an ASYNC_MASTER")


def slave_replace_log(trial):
    cluster = trial.cluster
    master, slave = set_up(trial, "ASYNC_MASTER")
    trial.begin_risk()
    copies = snapshot(master)
    trial.read_ahead()
    lose_power(master, copies[master])
    with trial.shorter_log():
        master.start()

    require_stopped_replication(cluster, slave)
    slave.stop()
    slave.move_store_away()
    slave.start()
    cluster.wait_until_healthy(2)
    trial.judge("Replace the slave's log with the master's")


def slave_keep_log(trial):
    cluster = trial.cluster
    master, slave = set_up(trial, "SYNC_MASTER")
    copies = snapshot(master)
    trial.send_to_each_queue("only-on-slave", 12)
    time.sleep(trial.commit_time)
    trial.clients.execute("flow off")
    lose_power(master, copies[master])
    master.start()

    require_stopped_replication(cluster, slave)
    master.stop()
    slave.stop()
    master.put_back(slave.store)
    master.start()
    slave.start()
    cluster.wait_until_healthy(2)
    trial.clients.execute("flow on")
    trial.judge("Keep messages that only the slave has")


def master_power_loss(trial):
    master = set_up_single_master(trial)
    time.sleep(trial.commit_time)
    trial.begin_risk()
    copies = snapshot(master)
    trial.read_ahead()
    lose_power(master, copies[master])
    with trial.shorter_log():
        master.start()
    trial.judge("Consumers after a power failure")


def master_restore_store(trial):
    master = set_up_single_master(trial)
    master.stop()
    copy = master.node.folder / "copy"
    copy_folder(master.store, copy)
    trial.begin_risk()
    master.start()
    trial.read_ahead()
    master.stop()
    master.put_back(copy)
    with trial.shorter_log():
        master.start()
    trial.judge("Put back a copy of the store of a stopped master")


SCENARIOS = [slave_planned_promotion, slave_promotion_after_loss, slave_keep_log]
SHORTENING = [slave_lagging_promotion, slave_replace_log, master_power_loss, master_restore_store]
