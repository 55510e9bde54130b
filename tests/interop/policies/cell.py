"""A topic and a consumer group for one client, with the checks that all cells of the matrix share."""
import itertools
import json
import os
import socket
import struct
import subprocess
import time
from collections import Counter

from clients import PATIENCE

SURVEY_GROUP = 51122


def rmq(*words, check=True):
    """Runs a command, and returns its JSON output."""
    done = subprocess.run([os.environ["RMQ"], *map(str, words), "-o", "json"], capture_output=True, text=True, check=False, timeout=PATIENCE)
    assert done.returncode == 0 or not check, f"rmq {words}: {done.stderr}"
    return json.loads(done.stdout or "null")


def until(condition, describe):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, f"not within {PATIENCE} s: {describe()}"
        time.sleep(0.5)


def survey(group):
    """The state of a group on the broker. Unlike `rmq group losses`, it has the offsets of the losses."""
    header = json.dumps({"code": SURVEY_GROUP, "language": "JAVA", "version": 407, "opaque": 1, "flag": 0, "extFields": {"consumerGroup": group}})
    host, port = os.environ["ENDPOINTS"].rsplit(":", 1)
    with socket.create_connection((host, int(port)), PATIENCE) as connection, connection.makefile("rb") as reader:
        connection.sendall(struct.pack(">II", 4 + len(header), len(header)) + header.encode())
        length, header_length = struct.unpack(">II", reader.read(8))
        return json.loads(reader.read(length - 4)[header_length & 0xFFFFFF:])["entries"][0]


class Cell:
    """The body of a message is its id."""

    def __init__(self, client, subject, in_order=False):
        self.client, self.application = client, client.application
        self.topic = self.group = f"{subject}-{client.name}".replace(" ", "-").replace(".", "_")
        self.numbers = itertools.count()
        self.members = set()
        self.acknowledged, self.refused = set(), set()
        self.last_send_error = None
        self.arrivals, self.failures = [], []
        # The queue and offset of each message that was seen in the topic.
        self.places = {}
        rmq("topic", "create", self.topic, "--queues", 2, *(["--type", "fifo"] if in_order else []))
        rmq("group", "create", self.group, "--in-order", str(in_order).lower())

    def join(self, member, tags="*"):
        name = f"{self.group}-{member}"
        self.application.listeners[name] = lambda event, body: (self.arrivals if event == "got" else self.failures).append(body)
        self.application.run("join", name, self.client.kind, self.group, self.topic, tags)
        self.members.add(member)

    def leave(self, member):
        self.members.remove(member)
        self.application.run("leave", f"{self.group}-{member}")

    def attempt(self, tag="paid", key="-", body=None):
        """Sends one message, and returns its id."""
        body = body or f"{tag}-{next(self.numbers)}"
        error = self.application.attempt("send", self.topic, body, tag, key)
        (self.refused if error else self.acknowledged).add(body)
        self.last_send_error = error or self.last_send_error
        return body

    def send(self, count, tag="paid"):
        ids = {self.attempt(tag) for _ in range(count)}
        assert not ids & self.refused, f"{len(ids & self.refused)} sends without a limit have failed: {self.last_send_error}"
        return ids

    def stored(self):
        """Counts the copies of each message in the topic, and notes their places."""
        messages = rmq("message", "list", self.topic, "--count", 100_000)
        self.places.update((message["body"].strip(), (message["queueId"], message["queueOffset"])) for message in messages)
        return Counter(message["body"].strip() for message in messages)

    def begin(self, member, tags="*"):
        """Lets a first member consume until the group has an offset in each queue."""
        self.join(member, tags)
        self.await_all(self.send(8))
        self.await_no_lag()

    def await_no_lag(self):
        def queues():
            return [queue for topic in survey(self.group)["topics"] if topic["topic"] == self.topic for queue in topic["queues"]]

        until(lambda: all(queue["next"] == queue["end"] for queue in queues()), lambda: f"the group has a lag: {queues()}")

    def await_all(self, ids, times=1):
        def missing():
            arrived = Counter(self.arrivals)
            return sorted(own for own in ids if arrived[own] < times)

        until(lambda: not missing(), lambda: f"{len(missing())} of {len(ids)} messages have not arrived, such as {missing()[:3]}")

    def unaccounted(self):
        """The acknowledged messages that have neither arrived nor are in the ledger."""
        missing = self.acknowledged - set(self.arrivals)
        for topic, queue, loss in survey(self.group)["losses"]:
            offsets = range(loss["offsets"]["start"], loss["offsets"]["end"])
            inside = [own for own in missing if topic == self.topic and self.places[own][0] == queue and self.places[own][1] in offsets]
            missing -= set(inside[: loss["messages"]])
        return sorted(missing)

    def check(self):
        """Every acknowledged message arrives or is in the ledger, and no refused one is stored."""
        stored = self.stored()
        twice = [own for own, copies in stored.items() if copies > 1]
        assert not twice, f"{len(twice)} messages are stored twice"
        assert not self.refused & set(stored), f"{len(self.refused & set(stored))} refused messages are stored"
        never_stored = self.acknowledged - set(self.places) - set(self.arrivals)
        assert not never_stored, f"{len(never_stored)} acknowledged messages are not stored"
        until(lambda: not self.unaccounted(), lambda: f"{len(self.unaccounted())} messages have not arrived and are not in the ledger")

    def close(self):
        for member in list(self.members):
            self.leave(member)
