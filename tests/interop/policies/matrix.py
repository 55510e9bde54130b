"""Tries each policy and each change of a consumer group with each real client. Prints one "ok" or "not ok" line for each cell.

Needs NAMESRV_ADDR, ENDPOINTS and RMQ, and in BUILT and JVM the folder of the compiled clients and the options for Java.
Arguments select the cells whose names contain one of them.
"""
import os
import re
import shlex
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cell import Cell, rmq, survey, until
from clients import Application, Client

SHORTEST_RETENTION = 10
# The broker applies retentions this often, in seconds.
RETENTION_PERIOD = 5
# Floods of several clients at once would overload a small machine, and time out for that reason.
FLOODING = threading.Lock()


class Load:
    """Calls `send` with the number of its thread again and again, until the `with` block ends."""

    def __init__(self, send, threads=1, pause=0.02):
        self.has_ended = threading.Event()
        self.pool = ThreadPoolExecutor(threads)
        self.loops = [self.pool.submit(self.repeat, send, thread, pause) for thread in range(threads)]

    def repeat(self, send, thread, pause):
        while not self.has_ended.wait(pause):
            send(thread)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.has_ended.set()
        for loop in self.loops:
            loop.result()

    @staticmethod
    def let_grow(cell, messages):
        goal = len(cell.acknowledged) + messages
        until(lambda: len(cell.acknowledged) >= goal, lambda: f"only {len(cell.acknowledged)} sends have succeeded")


def limit(cell):
    other = Cell(cell.client, "unlimited")
    other.send(1)
    cell.begin("member")
    rmq("limit", "set", "topic", cell.topic, "--send-messages", 40, "--receive-messages", 100)
    with FLOODING, Load(lambda _: cell.attempt(), threads=80, pause=0.002), Load(lambda _: other.attempt()):
        Load.let_grow(cell, 280)
    assert cell.refused, "the limit has refused nothing"
    assert not other.refused and max(other.stored().values()) == 1, "sends to another topic have failed, or are stored twice"
    if not cell.client.is_grpc:
        send_oneway(cell, other)
    cell.await_all(cell.acknowledged)


def send_oneway(cell, other):
    # A changed limit counts from 0 again.
    rmq("limit", "set", "topic", cell.topic, "--send-messages", 100)
    ids = {f"oneway-{number}" for number in range(600)}
    for body in ids:
        cell.application.run("oneway", cell.topic, body.ljust(1000))
    other.send(1)
    if cell.client.name != "Go":
        cell.await_all(ids)
        return

    # The Go client does not mark these requests, so the broker refuses them like those that wait for an answer.
    def uncounted():
        [refused] = [own["refused"] for own in rmq("limit", "list") if (own["name"], own["rate"]) == (cell.topic, "sendMessages")]
        return len(ids - set(cell.arrivals)) - refused

    until(lambda: uncounted() == 0, lambda: f"{uncounted()} one-way messages have not arrived and are not counted")


def expire(cell):
    """Waits until a retention has had the time to take all messages that were sent so far."""
    cell.stored()
    rmq("topic", "retention", cell.topic, f"{SHORTEST_RETENTION}s", "--yes")
    time.sleep(SHORTEST_RETENTION + RETENTION_PERIOD + 1)


def mark(cell):
    cell.begin("first")
    cell.leave("first")
    rmq("group", "keep", cell.group)
    unread = cell.send(20)
    expire(cell)
    cell.join("second")
    cell.await_all(unread)


def retention(cell):
    cell.begin("first")
    cell.leave("first")
    cell.send(20)
    expire(cell)
    until(lambda: not cell.stored(), lambda: "messages outlive the retention")
    cell.join("second")
    # A lite pull consumer has no retries.
    if cell.client.kind != "lite":
        last_failure = time.time() + SHORTEST_RETENTION + 2 * RETENTION_PERIOD
        cell.await_all([cell.attempt(body=f"fails-until-{int(last_failure * 1000)}")])
    rmq("topic", "retention", cell.topic, "none")
    cell.await_all(cell.send(8))


def purge(cell):
    cell.begin("first")
    cell.leave("first")
    cell.send(20)
    cell.stored()
    rmq("topic", "purge", cell.topic, "--yes")
    cell.join("second")
    cell.await_all(cell.send(8))
    rmq("limit", "set", "group", cell.group, "--receive-messages", 2)
    cell.send(40)
    cell.stored()
    rmq("topic", "purge", cell.topic, "--yes")
    rmq("limit", "set", "group", cell.group, "--receive-messages", "none")
    cell.await_all(cell.send(8))


def reset(cell):
    cell.begin("member")
    rmq("offset", "reset", cell.group, cell.topic, "--to", "first", "--yes")
    cell.await_all(cell.acknowledged, times=2)
    cell.send(8)


def changed_filter(cell):
    cell.begin("old", "paid")
    cell.join("new", "paid || refunded")

    def each_pulls():
        return len({queue.get("puller") for topic in survey(cell.group)["topics"] if topic["topic"] == cell.topic for queue in topic["queues"]} - {None}) == 2

    until(lambda: cell.client.is_grpc or each_pulls(), lambda: "the members have not divided the queues")
    refunds = cell.send(20, "refunded")
    cell.await_all(cell.send(8))
    cell.check()
    if cell.client.is_grpc:
        cell.await_all(refunds)
        return
    cell.await_no_lag()
    cell.leave("old")
    findings = rmq("doctor", check=False)
    [fix] = [own["fix"] for own in findings if own["code"] == "group-filtered" and cell.group in own["fix"]]
    rmq(*shlex.split(re.search("`rmq (offset reset .*?)`", fix)[1]), "--yes")
    cell.await_all(refunds)


def stopping_member(cell):
    cell.begin("staying")
    with Load(lambda _: cell.send(1), pause=0.05):
        for member in ("first", "second"):
            cell.join(member)
            Load.let_grow(cell, 40)
            cell.leave(member)
        Load.let_grow(cell, 20)
    cell.await_all(cell.acknowledged)


def rolling_deployment(cell):
    """Replaces three members one by one, and then again, while eight message groups get messages of two tags."""
    cell.join("1-0", "paid")
    cell.await_all([cell.attempt(key="warm-up")])
    for member in ("1-1", "1-2"):
        cell.join(member, "paid")
    sent = [[] for _ in range(8)]
    wanted, online_tags = set(), {"paid"}

    def send(key):
        tag = ("paid", "refunded", "shipped")[len(sent[key]) % 3]
        was_wanted = tag in online_tags
        sent[key].append(cell.attempt(tag, key=f"order-{key}"))
        if was_wanted:
            wanted.add(sent[key][-1])

    with Load(send, threads=len(sent), pause=0.05):
        for release, added in ((2, "refunded"), (3, "shipped")):
            for member in range(3):
                Load.let_grow(cell, 150)
                cell.leave(f"{release - 1}-{member}")
                cell.join(f"{release}-{member}", " || ".join(sorted(online_tags | {added})))
                online_tags.add(added)
        Load.let_grow(cell, 150)
    assert not cell.refused, f"sends have failed: {cell.last_send_error}"
    cell.await_all(wanted)
    first_arrivals = list(dict.fromkeys(cell.arrivals))
    for ids in sent:
        own = set(ids)
        assert [body for body in first_arrivals if body in own] == [body for body in ids if body in set(first_arrivals)], "a message group is out of order"
    print(f"figure rolling deployment: {len(cell.acknowledged)} sent, {len(wanted)} wanted, {len(cell.arrivals) - len(first_arrivals)} repeated", flush=True)
    # No member has wanted the others.
    cell.acknowledged &= wanted


def run(client, scenario):
    """Returns whether the cell has passed."""
    subject = scenario.__name__.replace("_", " ")
    try:
        cell = Cell(client, subject, in_order=scenario is rolling_deployment)
        try:
            scenario(cell)
            cell.check()
        finally:
            cell.close()
    except Exception as error:  # noqa: BLE001 (each failure is a line of the report)
        print(f"not ok {subject}, {client.name}: {type(error).__name__} {' '.join(str(error).split())}", flush=True)
        return False
    print(f"ok {subject}, {client.name}", flush=True)
    return True


def main():
    built = Path(os.environ["BUILT"])

    def java(libraries, main_class):
        path = f"{built}/classes-policies-{libraries}:{built}/home/conf:{built}/{libraries}/*"
        return Application(["java", "-Xmx256m", "-Xss512k", *os.environ["JVM"].split(), "-cp", path, f"interop.{main_class}"])

    java_4, java_5 = java("lib", "Remoting"), java("lib-java5", "Remoting")
    sdk_java = Client("Java gRPC", java("lib-sdk-java", "Grpc"), "push", True)
    clients = [
        Client("Java 4.9 push", java_4, "push", False),
        Client("Java 4.9 lite pull", java_4, "lite", False),
        Client("Java 5.5 push", java_5, "push", False),
        Client("Java 5.5 lite pull", java_5, "lite", False),
        Client("Go", Application([built / "go-policies"]), "push", False),
        sdk_java,
        Client("Python gRPC", Application([built / "sdk-python/bin/python", Path(__file__).with_name("sdk.py")]), "simple", True),
    ]
    results = []
    try:
        # The cells of a stage run at the same time.
        for scenarios in ([reset, purge], [mark, retention], [changed_filter, stopping_member], [limit], [rolling_deployment]):
            cells = [(client, scenario) for scenario in scenarios for client in ([sdk_java] if scenario is rolling_deployment else clients)]
            chosen = [cell for cell in cells if not sys.argv[1:] or any(word in f"{cell[1].__name__} {cell[0].name}" for word in sys.argv[1:])]
            with ThreadPoolExecutor(len(cells)) as pool:
                results += pool.map(lambda cell: run(*cell), chosen)
    finally:
        for client in clients:
            client.application.close()
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
