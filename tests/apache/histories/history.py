"""A history: seeded steps that run on both sides, with names that no other history has.

A difference is the line `APACHE CLIENT PORT REQUEST [CIRCUMSTANCE] PATH: APACHE'S VALUE -> RMQ'S VALUE`.
APACHE and CLIENT are the major versions.
"""
import collections
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from nodes import WORK, until
from remoting import Answer, Client, Connection, fastjson, records, topic_fields

OLD_CLIENTS = [Client("JAVA", 407), Client("JAVA", 407, True), Client("JAVA", 252), Client("GO", 317), Client("CPP", 63)]
NEW_CLIENTS = [Client("JAVA", 515), Client("JAVA", 515, True), Client("JAVA", 435)]
INT, LONG = (1 << 31) - 1, (1 << 63) - 1
WITH_RECORDS = {11, 12, 33, 361, 200050, 200052}
# Places in the log, counters and rates depend on the other histories. Only their presence is compared.
OWN = re.compile(r"physical|half|physicOffset|physicSize|indexLastUpdate.*|counter|stateVersion|.*[tT]ps|avgpt|delayTime|reviveQid|remoteIP|clientAddr"
                 r"|TRAN_PREPARED_QUEUE_OFFSET|recallHandle|recall_handle|receipt_handle|POP_CK|.*TimeStampStr")
# Seconds by which two waits may differ.
SLACK = 2.5


class Side(NamedTuple):
    namesrv: int
    broker: int
    grpc: int
    proxy: int
    grpc_proxy: int


class Each(tuple):
    """A value for Apache, and one for rmq."""


class Diverged(Exception):
    """The sides have different states, so later answers cannot be compared."""


def own(value, side):
    if isinstance(value, dict):
        return {key: own(item, side) for key, item in value.items()}
    if isinstance(value, list):
        return [own(item, side) for item in value]
    return value[side] if isinstance(value, Each) else value


def short(value):
    text = "absent" if value is None else "{..}" if isinstance(value, dict) else repr(value)
    return text if len(text) < 70 else f"{text[:50]}..({len(str(value))})"


def differences(path, left, right):
    if isinstance(left, dict) and isinstance(right, dict):
        for key in sorted(left | right):
            yield from differences(f"{path}.{key}", left.get(key), right.get(key))
    elif isinstance(left, list) and isinstance(right, list):
        if len(left) != len(right):
            yield f"{path}.length", len(left), len(right)
        else:
            for pair in zip(left, right):
                yield from differences(path, *pair)
    elif left != right:
        yield path, left, right


def unordered(value):
    """Java's sets are lists in JSON."""
    if isinstance(value, dict):
        return {key: unordered(item) for key, item in sorted(value.items())}
    return sorted(map(unordered, value), key=repr) if isinstance(value, list) else value


class History:
    def __init__(self, seed, sides, is_five):
        self.random, self.sides, self.is_five = random.Random(seed), sides, is_five
        self.prefix = f"h{seed}x"
        self.topic, self.group, self.unknown = (self.prefix + name for name in ("T", "G", "U"))
        self.client = self.pick(*OLD_CLIENTS, *(NEW_CLIENTS * 2 if is_five else []))
        self.port, self.connections, self.pool = "broker", {}, ThreadPoolExecutor(2)
        self.compared, self.differences, self.trail = collections.Counter(), [], []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.disconnect()
        # Apache 4 crashes if a deletion unmaps a queue file to which it is still writing.
        if not self.is_five:
            until(30, self.has_apache_dispatched)
        for topic in self.names_in(fastjson(answer.body)["topicConfigTable"] for answer in self.arrange(21)):
            self.arrange(215, {"topic": topic})
            self.arrange(216, {"topic": topic}, port="namesrv")
        for group in self.names_in(fastjson(answer.body)["subscriptionGroupTable"] for answer in self.arrange(201)):
            self.arrange(207, {"groupName": group, "removeOffset": True, "cleanOffset": True})
        self.disconnect()
        self.pool.shutdown()

    def has_apache_dispatched(self):
        answer = self.call(0, "broker", 28, None, b"")
        return answer.code == 0 and fastjson(answer.body)["table"]["dispatchBehindBytes"] == "0"

    def names_in(self, tables):
        return {name for table in tables for name in table if self.prefix in name}

    def disconnect(self):
        while self.connections:
            self.connections.popitem()[1].close()

    def pick(self, *choices):
        return self.random.choice(choices)

    def chance(self, share):
        return self.random.random() < share

    def steps(self, count, *choices):
        for _ in range(count):
            self.pick(*choices)()

    def both(self, work):
        """Runs `work` for each side at the same time. Returns the results, and the seconds that they took."""
        def timed(side):
            began = time.monotonic()
            return work(side), time.monotonic() - began
        return map(Each, zip(*self.pool.map(timed, (0, 1))))

    def call(self, side, port, code, fields, body):
        if (side, port) not in self.connections:
            self.connections[side, port] = Connection(("127.0.0.1", getattr(self.sides[side], port)), self.client)
        try:
            return self.connections[side, port].call(code, own(fields, side), own(body, side))
        except OSError as error:
            self.connections.pop((side, port)).close()
            return Answer(-1, str(error), {}, b"")

    def arrange(self, code, fields=None, body=b"", port="broker"):
        """Sends a request whose answers are not compared."""
        return Each(self.call(side, port, code, fields, body) for side in (0, 1))

    def twist(self, fields, limits):
        """Sometimes gives a field one of its `limits`; None leaves it out. Returns what it has done."""
        if not limits or self.chance(0.75):
            return ""
        name = self.pick(*limits)
        fields[name] = self.pick(*limits[name])
        return f"{name}={short(self.plain(fields[name]))}"

    def ask(self, code, fields=None, body=b"", *, limits=None, note="", port=None, changes=False, waits=False, view=lambda seen: None,
            circumstance=lambda answers: ""):
        """Compares the answers to a request. `view` can remove what belongs to other histories, and `circumstance` extends the note."""
        fields, port = dict(fields or {}), port or self.port
        note = " ".join(filter(None, [note, self.twist(fields, limits)]))
        if port == "proxy":
            fields |= {"bname": "broker-a", "n": "broker-a"}
        answers, seconds = self.both(lambda side: self.call(side, port, code, fields, body))
        if answers[0].remark == "timed out":
            raise Diverged
        seen = [self.decode(code, answer) for answer in answers]
        for one in seen:
            if one["code"] == 0:
                view(one)
        self.compare(port, str(code), note + circumstance(answers), seen, waits and seconds, (fields, body))
        if changes and (answers[0].code == 0) != (answers[1].code == 0):
            raise Diverged
        return answers

    def decode(self, code, answer):
        seen = {"code": answer.code, "remark" if answer.code in (0, 19, 20, 21) else "reason": answer.remark, "fields": dict(answer.fields)}
        if answer.body and code in WITH_RECORDS:
            return seen | {"messages": records(answer.body)}
        return seen | {"body": fastjson(answer.body) if answer.body[:1] in (b"{", b"[") else answer.body or None}

    def compare(self, port, request, note, seen, seconds=None, given=None):
        self.compared[request] += 1
        self.trail.append((request, note, given, seen))
        left, right = (one | {"body": unordered(one.get("body"))} for one in map(self.plain, seen))
        found = list(differences(".code", left.get("code"), right.get("code")))
        reasons = [str(one.get("reason"))[:150] for one in seen if found]
        found = found or list(differences("", left, right))
        # An earlier answer only differs if it says that nothing has come.
        is_in_vain = right.get("code") in (19, 210, "MESSAGE_NOT_FOUND")
        if seconds and (seconds[1] - seconds[0] > SLACK or is_in_vain and seconds[0] - seconds[1] > SLACK):
            found.append((".seconds", *map(round, seconds)))
        for path, *values in found:
            line = f"{5 if self.is_five else 4} {5 if self.client in NEW_CLIENTS else 4} {port} {request} [{note}] {path[1:]}: " + " -> ".join(map(short, values))
            self.differences.append((line, f"{reasons} {str(given)[:500]}"))

    def plain(self, value):
        """Replaces times, ports and places in the log by their kind."""
        if isinstance(value, dict):
            return {self.plain(key): "own" if OWN.fullmatch(key) else self.plain(item) for key, item in value.items()}
        if isinstance(value, list):
            return [self.plain(item) for item in value]
        if isinstance(value, int) and abs(value / 1000 - time.time()) < 86_400:
            return "TIME"
        if isinstance(value, str):
            value = re.sub(r"\b\d{13}\b", lambda time: str(self.plain(int(time[0]))), value.replace(self.prefix, ""))
            value = re.sub(re.escape(str(WORK)) + r"/[^/]*", "HOME", value)
            return re.sub(r"7F0000010000[0-9A-F]{20}", "PLACE", re.sub(r"\b(127\.0\.0\.1:)2[01]0(\d\d)\b", r"\1\2", value))
        return value

    def create(self, queues, kind=None, **group):
        self.ask(17, topic_fields(self.topic, queues, kind), port="broker", changes=True)
        self.ask(200, body={"groupName": self.group} | group, port="broker", changes=True)
        until(30, lambda: all(answer.code == 0 for answer in self.arrange(105, {"topic": self.topic}, port="namesrv")))

    def await_end(self, topic, queue, end):
        """Apache answers a send before consumers can see the message."""
        ends = lambda: [int(answer.fields["offset"]) for answer in self.arrange(30, {"topic": topic, "queueId": queue})]
        until(20, lambda: min(ends()) >= end, 0.01)
