"""Mirrors a cluster of Apache 4.7.1 with dead letters and delayed messages to rmq, while its Java client sends and consumes."""
import argparse
import itertools
import json
import subprocess
import time

from matrix.application import TWO_HOURS_LEVEL, Application
from matrix.cluster import Cluster
from matrix.columns import Setup
from nodes import RMQ, until

RELEASE = "4.7.1"
ONE_SECOND_LEVEL = 1
SENDS_PER_ROUND = 50
BILLING_OFFSET = 7


class Load:
    """Sends orders, and remembers their ids."""

    def __init__(self, cluster, application):
        self.queues = cluster.queues
        self.application = application
        self.numbers = itertools.count()
        self.by_queue = {queue.id: [] for queue in self.queues}
        self.dead = []
        self.due_soon = []
        self.due_later = []

    def send(self, queue, delay_level=0):
        return self.application.send("Orders", queue, next(self.numbers), delay_level)

    def run(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            for queue in itertools.islice(itertools.cycle(self.queues), SENDS_PER_ROUND):
                sent = self.send(queue)
                self.by_queue[queue.id].append(sent.id)
            self.application.reject("billing", sent)
            self.dead.append(sent.id)
            self.due_soon.append(self.send(self.queues[0], ONE_SECOND_LEVEL).id)
            self.due_later.append(self.send(self.queues[1], TWO_HOURS_LEVEL).id)
            time.sleep(0.05)

    def deliverable(self):
        return [*itertools.chain(*self.by_queue.values()), *self.due_soon]


def rmq(*words):
    done = subprocess.run([RMQ, *map(str, words)], check=False, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, timeout=120)
    assert done.returncode == 0, f"rmq {words[0]} ends with {done.returncode}:\n{done.stdout}"
    return done.stdout


def ids(messages):
    return [message["properties"]["UNIQ_KEY"] for message in messages]


def expect_ids(what, found, sent):
    assert found == sent, f"{what}: rmq has {len(found)} for {len(sent)} sent ones, and lacks {len(set(sent) - set(found))}"
    print(f"{what}: rmq has all {len(sent)}")


def check_target(cluster, load):
    target = cluster.target
    expect_ids("messages", sorted(ids(target.messages("Orders"))), sorted(load.deliverable()))
    delayed = set(load.due_soon)
    for queue_id, sent in load.by_queue.items():
        copies = ids(target.queue_messages("Orders", queue_id))
        expect_ids(f"queue {queue_id} in order", [copy for copy in copies if copy not in delayed], sent)
    expect_ids("dead letters", ids(target.messages("%DLQ%billing")), load.dead)
    waiting = json.loads(rmq("message", "waiting", "--list", "--count", 100_000, "-o", "json", "-n", cluster.target_names.node))
    expect_ids("delayed messages", sorted(message["msgId"] for message in waiting), sorted(load.due_later))
    for group in ("billing", "audit"):
        assert target.offsets(group, "Orders") == cluster.masters[0].offsets(group, "Orders"), f"the offsets of {group} differ"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=15, help="duration of the load while the mirror runs")
    parser.add_argument("--apache", default=RELEASE, choices=(RELEASE, "4.9.7"), help="release of the source")
    options = parser.parse_args()
    with Cluster(Setup(options.apache)) as cluster:
        cluster.start_target()
        cluster.create_topic("Orders")
        cluster.create_group("audit", "Orders", 0)
        application = Application(options.apache, cluster.names.node)
        application.listen("audit", "Orders")
        load = Load(cluster, application)
        load.run(2)
        cluster.create_group("billing", "Orders", BILLING_OFFSET)
        stored_before = len(load.deliverable())

        positions = cluster.log_positions()
        clusters = ["--from", str(cluster.names.node), "--to", str(cluster.target_names.node)]
        mirror = subprocess.Popen([RMQ, "mirror", *clusters], stdin=subprocess.DEVNULL)
        load.run(options.seconds)
        assert mirror.poll() is None, f"the mirror has ended with {mirror.returncode}"
        assert len(cluster.target.messages("Orders")) > stored_before, "the mirror does not copy new messages under load"
        assert until(60, lambda: len(application.received) == len(load.deliverable())), "audit does not receive all orders"
        exceptions = cluster.exceptions_since(positions)
        application.stop()
        mirror.terminate()
        mirror.wait(30)

        print(rmq("mirror", *clusters, "--finish", "--idle", "1s"))
        print(rmq("compare", *clusters, "--full"))
        check_target(cluster, load)
        assert not exceptions, f"Apache has logged {len(exceptions)} exceptions, such as:\n{exceptions[0]}"


main()
