"""Measures what rmq costs an Apache broker with many consumer groups: a console that nobody opens, and the lag of one group."""
import argparse
import json
import os
import subprocess
import time
from pathlib import Path

from counting_relay import CountingRelay
from matrix.application import Application
from matrix.cluster import PORTS, QUEUES_PER_MASTER, Cluster
from matrix.columns import Setup
from nodes import FIVE, FOUR, RMQ

GROUPS = [f"G{number}" for number in range(1, 1501)]
TOPICS = [f"T{number}" for number in range(1, 51)]
MESSAGES_PER_QUEUE = 3
OFFSET = 1
WARM_UP_SECONDS = 15
MAX_PERCENT_OF_CORE = 5
# Enough for one consumer group, and fewer than one request for each topic.
MAX_LAG_REQUESTS = 40


def topic_entry(name, queues):
    return {"topicName": name, "readQueueNums": queues, "writeQueueNums": queues, "perm": 6}


def saved_tables():
    """Returns the files of a broker that has the groups. Creating them by requests would rewrite a file for each group."""
    topics = [topic_entry(topic, QUEUES_PER_MASTER) for topic in TOPICS]
    topics += [topic_entry(f"%RETRY%{group}", 1) for group in GROUPS]
    return {
        "topics.json": {"topicConfigTable": {topic["topicName"]: topic for topic in topics}},
        "subscriptionGroup.json": {"subscriptionGroupTable": {group: {"groupName": group} for group in GROUPS}},
    }


def fill(cluster):
    application = Application(cluster.setup.release, cluster.names.node)
    for topic in TOPICS:
        for number, queue in enumerate(cluster.queues * MESSAGES_PER_QUEUE):
            application.send(topic, queue, number)
    application.stop()
    master = cluster.masters[0]
    for number, group in enumerate(GROUPS):
        master.commit(group, f"%RETRY%{group}", 0, 0)
        for queue in cluster.queues:
            master.commit(group, TOPICS[number % len(TOPICS)], queue.id, OFFSET)
    assert master.groups().keys() >= set(GROUPS), "the broker has not loaded the groups"


def cpu_seconds(node):
    fields = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()
    user_ticks, system_ticks = map(int, fields[11:13])
    return (user_ticks + system_ticks) / os.sysconf("SC_CLK_TCK")


def percent_of_core(node, seconds):
    time.sleep(WARM_UP_SECONDS)
    before = cpu_seconds(node)
    time.sleep(seconds)
    return 100 * (cpu_seconds(node) - before) / seconds


def console_cost(cluster, seconds):
    broker = cluster.masters[0].node
    alone = percent_of_core(broker, seconds)
    console = subprocess.Popen([RMQ, "console", "-n", str(cluster.names.node), "--port", str(next(PORTS))], stdout=subprocess.DEVNULL)
    with_console = percent_of_core(broker, seconds)
    assert console.poll() is None, f"the console has ended with {console.returncode}"
    console.kill()
    cost = with_console - alone
    print(f"Apache {cluster.setup.release} with {len(GROUPS)} groups uses {alone:.1f} % of a core alone, and {with_console:.1f} % with a console")
    print(f"The console costs {cost:.1f} % of a core (limit: {MAX_PERCENT_OF_CORE})")
    return cost


def lag_requests(cluster):
    broker = CountingRelay(cluster.masters[0].node, next(PORTS))
    names = CountingRelay(cluster.names.node, next(PORTS), next_relay=broker)
    output = subprocess.check_output([RMQ, "group", "lag", "G1", "-n", names.address, "-o", "json"], timeout=120)
    assert [row["diffTotal"] for row in json.loads(output)] == [(MESSAGES_PER_QUEUE - OFFSET) * QUEUES_PER_MASTER], output
    assert broker.requests, "the command has not used the relay of the broker"
    count = len(broker.requests) + len(names.requests)
    print(f"`group lag G1` sends {count} requests, {len(broker.requests)} of them to the broker (limit: {MAX_LAG_REQUESTS})")
    return count


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--apache", default=FOUR, choices=(FOUR, FIVE), help="release of the broker")
    parser.add_argument("--seconds", type=int, default=60, help="duration of each of the two measurements")
    options = parser.parse_args()
    with Cluster(Setup(options.apache), saved_tables()) as cluster:
        fill(cluster)
        requests = lag_requests(cluster)
        cost = console_cost(cluster, options.seconds)
    assert cost <= MAX_PERCENT_OF_CORE, "the console costs the broker too much CPU time"
    assert requests <= MAX_LAG_REQUESTS, "`group lag G1` sends too many requests"


main()
