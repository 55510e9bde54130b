"""The procedures of docs/backup.md."""
import subprocess

import machines
import nodes

from .clients import TOPIC
from .cluster import kill
from .replication import set_up_single_master

# The exit code of a restore that has not set all offsets, because consumers are connected.
INCOMPLETE = 4


def backup_restore_into_spare(trial):
    cluster = trial.cluster
    master = set_up_single_master(trial)
    cluster.rmq("backup create monday.rmq")
    trial.send_to_each_queue("tuesday")
    trial.stop_consumers()
    trial.send_to_each_queue("not-consumed")
    trial.clients.execute("flow off")
    cluster.rmq("backup create tuesday.rmq --since monday.rmq")
    cluster.rmq("backup show tuesday.rmq")
    kill(master)

    cluster.names = nodes.Node("mqnamesrv", machines.HERE, 9877)
    cluster.start_name_server()
    cluster.start_all([cluster.new_broker()])
    cluster.rmq(f"context add spare --namesrv {cluster.names}")
    cluster.rmq("backup restore monday.rmq tuesday.rmq --context spare")
    trial.connect()
    trial.start_consumers()
    trial.clients.execute("flow on")
    trial.judge("Restore a full and an incremental backup into another cluster")


def backup_pipe_and_rename(trial):
    cluster = trial.cluster
    set_up_single_master(trial)
    backed_up = list(trial.clients.acknowledged)
    backup = subprocess.run([nodes.RMQ, "backup", "create", "-", "-n", str(cluster.names)], capture_output=True, check=True).stdout

    restore = [nodes.RMQ, "backup", "restore", "-", "--rename", f"{TOPIC}=Restored", "-n", str(cluster.names)]
    for consumer in trial.consumers:
        restore += ["--rename-group", f"{consumer}=restored-{consumer}"]
    interrupted = subprocess.run(restore, input=backup[:len(backup) * 3 // 4], capture_output=True, check=False)
    assert interrupted.returncode != 0, "the restore of a backup without its end succeeds"
    repeated = subprocess.run(restore, input=backup, capture_output=True, check=False)
    assert repeated.returncode == 0, f"the second restore exits with {repeated.returncode}: {repeated.stderr.decode()}"

    reader = trial.read_log("Restored", backed_up)
    assert trial.clients.repeats(reader) == 0, "the second restore has stored messages again"
    trial.judge("Restore from a pipe under another name, with an interruption")


def backup_restore_under_consumers(trial):
    cluster = trial.cluster
    master = set_up_single_master(trial)
    trial.begin_risk()
    cluster.rmq("backup create monday.rmq")
    trial.read_ahead()
    trial.clients.execute("flow off")
    kill(master)
    master.delete_store()
    master.start()
    with trial.shorter_log():
        cluster.rmq("backup restore monday.rmq", exit_codes=(0, INCOMPLETE))
    trial.clients.execute("flow on")
    trial.judge("Restore into an empty store, while the consumers run")


SCENARIOS = [backup_restore_into_spare, backup_pipe_and_rename]
SHORTENING = [backup_restore_under_consumers]
