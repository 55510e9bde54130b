#!/usr/bin/env python3
"""Writes a local cluster with a released binary and packs its files. See README.md.

Usage: write-data.py RMQ RELEASE [{slaves|group|future|rescued|users|policies|pair|alone|lite} {stopped|killed}]
Without layout and ending, it writes all archives of a release.
"""

import contextlib
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

if len(sys.argv) == 3:
    for layout in ("slaves", "group", "future", "rescued", "users", "policies", "pair", "alone", "lite"):
        for ending in ("stopped", "killed"):
            subprocess.run([sys.executable, *sys.argv, layout, ending], check=True)
    sys.exit()

RMQ, RELEASE, LAYOUT, ENDING = sys.argv[1:]
# tests/cli/released/data.rs replaces this directory and these ports.
ROOT = Path("/tmp/rmq-data")
NAMESRV_PORT, BASE_PORT = 11400, 11404
IS_PAIR = LAYOUT in ("pair", "alone")
if IS_PAIR:
    # The controller takes the second port after that of the name server.
    BASE_PORT += 4
ENV = {
    "PATH": os.environ["PATH"],
    "HOME": str(ROOT / "home"),
    "XDG_STATE_HOME": str(ROOT / "state"),
    "RMQ_CONFIG_DIR": str(ROOT / "config"),
    "RMQ_RUN_DIR": str(ROOT / "run"),
}
SETTINGS = {
    "mappedFileSizeCommitLog": 16384,
    "mappedFileSizeConsumeQueue": 400,
    "maxHashSlotNum": 50,
    "maxIndexNum": 100,
    "messageDelayLevel": "1s 30s 36500d",
    # Neither age nor a nearly full disk may delete files or transactions.
    "fileReservedTime": 876000,
    "cleanFileForciblyEnable": "false",
}
TOPOLOGIES = {"slaves": "2m-2s-sync", "group": "dledger", "future": "single", "rescued": "2m-2s-sync", "users": "single"}
TOPOLOGIES |= {"policies": "single", "lite": "single"}
SHAPE = ["--masters", 1, "--copies", 2, "--failover"] if IS_PAIR else ["--topology", TOPOLOGIES[LAYOUT]]
if LAYOUT == "lite":
    SETTINGS |= {"enableLmq": "true", "enableMultiDispatch": "true"}
if LAYOUT in ("users", "policies"):
    ENV |= {"RMQ_ACCESS_KEY": "admin", "RMQ_SECRET_KEY": "admin-secret"}
    SETTINGS |= {
        "authenticationEnabled": "true",
        "authorizationEnabled": "true",
        "initAuthenticationUser": '{"username":"admin","password":"admin-secret"}',
    }
CLUSTER_FILE = """\
version: 1
topics:
  Orders: {queues: 1}
  OrderAudit: {queues: 2, readQueues: 3, brokers: [broker-a]}
  Steps: {queues: 4, type: fifo, perm: r}
groups:
  Billing: {retries: 5, broadcast: false, inOrder: true}
users:
  admin: {secret: admin-secret, super: true}
  former: {secret: former-secret, super: true, disabled: true}
  shop:
    secret: shop-secret
    rules:
      - {resource: "Topic:Order*", actions: [Pub, Sub], from: [127.0.0.0/8]}
      - {resource: "Topic:OrderAudit", actions: [Pub], deny: true}
kv:
  shop: {region: north}
"""
# The members 2^62 + 2^32 + N for N = 0 and 1, as the variable-length integers of a journal.
LOCAL_WITNESSES = [bytes.fromhex("808080809080808040"), bytes.fromhex("818080809080808040")]
YEAR_MS = 365 * 86_400_000
SHIFT_MS = 50 * YEAR_MS if LAYOUT == "future" else 0


def rmq(*words, env=ENV):
    command = [RMQ, *map(str, words), "-o", "jsonl"]
    done = subprocess.run(command, env=env, check=True, stdout=subprocess.PIPE)
    return [json.loads(line) for line in done.stdout.splitlines()]


def now():
    return int(time.time() * 1000) + SHIFT_MS


class Broker:
    """A remoting connection."""

    def __init__(self, address):
        host, port = address.split(":")
        self.stream = socket.create_connection((host, int(port)), 20).makefile("rwb")

    def call(self, code, body=b"", **fields):
        fields = {name: str(value) for name, value in fields.items()}
        head = {"code": code, "language": "JAVA", "version": 407, "opaque": 1, "flag": 0}
        head = json.dumps({**head, "extFields": fields}).encode()
        self.stream.write(struct.pack(">II", 4 + len(head) + len(body), len(head)) + head + body)
        self.stream.flush()
        size, head_size = struct.unpack(">II", self.stream.read(8))
        answer = json.loads(self.stream.read(head_size))
        self.stream.read(size - 4 - head_size)
        assert answer["code"] == 0, answer
        return answer.get("extFields")

    def send(self, topic, body, queue=0, sys_flag=0, **properties):
        return self.call(
            10,
            body.encode(),
            producerGroup="Shop",
            topic=topic,
            defaultTopic="TBW102",
            defaultTopicQueueNums=4,
            queueId=queue,
            sysFlag=sys_flag,
            bornTimestamp=now(),
            flag=0,
            properties="".join(f"{name}\x01{value}\x02" for name, value in properties.items()),
        )


def start():
    options = [word for pair in SETTINGS.items() for word in ("--set", "{}={}".format(*pair))]
    env = dict(ENV)
    if SHIFT_MS:
        env["LD_PRELOAD"] = str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")))
        env["FAKETIME"] = f"+{SHIFT_MS // 1000}"
        env["FAKETIME_DONT_FAKE_MONOTONIC"] = "1"
    ports = ["--base-port", BASE_PORT, "--namesrv-port", NAMESRV_PORT]
    rmq("up", *SHAPE, *ports, *options, env=env)
    return next(row["address"] for row in rmq("cluster", "list") if row["brokerId"] == 0)


def send_orders(broker, numbers):
    for n in numbers:
        body = f"order {n} ".ljust(300, ".")
        broker.send("Orders", body, n % 2, TAGS=f"Tag{n % 3}", KEYS=f"key-{n}", number=n)


def write_settled(broker, address):
    """Writes the data that every release has, and waits until the brokers have saved it."""
    rmq("topic", "create", "Orders", "--queues", 2, "--broker", address)
    for topic in ("Delayed", "Timed", "Jobs", "Payments"):
        rmq("topic", "create", topic, "--queues", 1, "--broker", address)
    rmq("group", "create", "Billing", "--retries", 5, "--broker", address)
    rmq("kv", "put", "shop", "region", "north")
    send_orders(broker, range(110))
    for queue, offset in enumerate((17, 42)):
        broker.call(15, consumerGroup="Billing", topic="Orders", queueId=queue, commitOffset=offset)
    broker.send("Delayed", "delivered", DELAY=1)
    broker.send("Delayed", "far", DELAY=3)
    facts = {}
    if RELEASE != "ec4eeba":
        facts["farTimer"] = now() + YEAR_MS
        broker.send("Timed", "far", TIMER_DELIVER_MS=facts["farTimer"])
        broker.send("Timed", "delivered", TIMER_DELIVER_MS=now() + 1000)
    time.sleep(25)
    return facts


def write_unfinished(broker, name):
    """Leaves messages unacknowledged, a transaction open, and timers about to be due."""
    for n in range(8):
        broker.send("Jobs", f"job {n}")
    time.sleep(1)
    job = {"consumerGroup": "Workers", "topic": "Jobs", "queueId": 0}
    popped = broker.call(
        200050, **job, maxMsgNums=6, invisibleTime=30000, pollTime=0, bornTime=now(), initMode=0
    )
    for n in (0, 2, 3):
        handle = f"0 {popped['popTime']} 30000 {popped['reviveQid']} 0 {name} 0 {n}"
        broker.call(200051, **job, extraInfo=handle, offset=n)
    half = broker.send("Payments", "open", 0, 4, TRAN_MSG="true", PGROUP="Shop", UNIQ_KEY="0A" * 16)
    time.sleep(3)
    for n in (2, 1):
        broker.send("Timed", f"due {n}", TIMER_DELIVER_MS=now() + 30000 + 1000 * n)
    return {"halfQueueOffset": int(half["queueOffset"]), "halfOffset": int(half["msgId"][16:], 16)}


def write_users(_address: str) -> dict[str, int]:
    """Applies a cluster file with users, exports the cluster, and makes a full and an incremental backup."""
    files = ROOT / "files"
    files.mkdir()
    (files / "cluster.yaml").write_text(CLUSTER_FILE)
    rmq("apply", "-f", files / "cluster.yaml")
    (files / "exported.yaml").write_bytes(subprocess.check_output([RMQ, "export", "cluster"], env=ENV))
    rmq("produce", "Orders", "first", "--tag", "A", "--key", "key-0")
    rmq("consume", "Orders", "--group", "Billing", "--from", "first", "--count", 1)
    rmq("backup", "create", files / "full.rmq")
    rmq("produce", "Orders", "second", "--tag", "B", "--key", "key-1")
    # The broker saves offsets every 5 s.
    time.sleep(12)
    rmq("backup", "create", files / "since.rmq", "--since", files / "full.rmq")
    return {}


def write_policies(address: str) -> dict[str, int]:
    """Leaves the notes of a retention and of two purges, a mark, a long retention and rate limits."""
    for topic in ("Orders", "Clicks", "Delayed"):
        rmq("topic", "create", topic, "--queues", 1)
        rmq("produce", topic, "old %i", "--count", 5)
    rmq("consume", "Orders", "--group", "Billing", "--from", "first", "--count", 1)
    rmq("group", "keep", "Billing", "--topic", "Orders")
    rmq("limit", "set", "topic", "Orders", "--send-messages", 5000)
    rmq("limit", "set", "group", "Billing", "--receive-bytes", "10MiB")
    rmq("limit", "set", "account", "admin", "--send-bytes", "1MiB")
    rmq("topic", "retention", "Clicks", "10s", "--yes")
    # The broker applies a retention every 5 s.
    time.sleep(20)
    rmq("topic", "retention", "Clicks", "36000d", "--yes")
    rmq("produce", "Clicks", "new")
    rmq("produce", "Delayed", "purged", "--delay-level", 2)
    rmq("produce", "Delayed", "purged", "--delay", "31s")
    rmq("topic", "purge", "Delayed", "--yes")
    rmq("produce", "Delayed", "level", "--delay-level", 2)
    rmq("produce", "Delayed", "timer", "--delay", "31s")
    rmq("topic", "purge", "Orders", "--broker", address, "--queue", 0, "--before", "@3", "--yes")
    return {}


def consume_lite(address: str) -> None:
    """Acknowledges all 3 messages of `done`. Receives all 3 of `begun`, and acknowledges the first."""
    from rocketmq import ClientConfiguration, Credentials, LiteSimpleConsumer

    configuration = ClientConfiguration(address, Credentials(), request_timeout=20)
    consumer = LiteSimpleConsumer("Chats", configuration, "Agents", await_duration=5)
    consumer.startup()
    # The SDK does not wait for its settings, and refuses to subscribe without them.
    time.sleep(3)
    for name in ("done", "begun"):
        consumer.subscribe_lite(name)
    consumer.subscribe_lite_all()
    received = 0
    deadline = time.monotonic() + 25
    while received < 6 and time.monotonic() < deadline:
        for message in consumer.receive(16, 30):
            received += 1
            if message.lite_topic == "done" or message.body == b"begun 1":
                consumer.ack(message)
    consumer.shutdown()
    assert received == 6, received


def write_lite(address: str) -> dict[str, int]:
    """Leaves lite topics that a group has not read, begun and finished, and a light queue with an offset."""
    rmq("topic", "create", "Chats", "--type", "lite", "--queues", 1)
    rmq("group", "create", "Agents", "--lite", "Chats")
    # The unread name comes first, so the offset in the parent says nothing about the other names.
    for name in ("unread", "begun", "done"):
        rmq("produce", "Chats", "--lite", name, f"{name} %i", "--count", 3)
    consume_lite(address)
    broker = Broker(address)
    for n in range(3):
        broker.send("Devices", f"signal {n}", INNER_MULTI_DISPATCH="%LMQ%lamp")
    time.sleep(1)
    broker.call(15, consumerGroup="%LMQ%Home", topic="%LMQ%lamp", queueId=0, commitOffset=2)
    # The broker saves offsets every 5 s.
    time.sleep(12)
    rmq("produce", "Chats", "--lite", "late", "late %i", "--count", 3)
    return {}


def write_rescued(address: str) -> dict[str, int]:
    """Makes the slave delete log files with waiting messages, which it then keeps in its folder `rescued`."""
    master = Broker(address)
    rmq("topic", "create", "Orders", "--queues", 2, "--broker", address)
    master.send("Delayed", "due", DELAY=2)
    master.send("Delayed", "far", DELAY=3)
    master.send("Timed", "due", TIMER_DELIVER_MS=now() + 30000)
    send_orders(master, range(120))
    slave = Broker(next(row["address"] for row in rmq("cluster", "list") if row["brokerId"] == 1))
    # The slave copies the topics every 10 s.
    time.sleep(12)
    slave.call(25, b"fileReservedTime=0")
    slave.call(329)
    time.sleep(5)
    assert list(ROOT.rglob("rescued/0*")), "the slave has rescued nothing"
    return {}


def has_local_witness() -> bool:
    """Whether the journal of a broker names the local witness of n0 or n1."""
    journals = [journal.read_bytes() for journal in ROOT.rglob("entries-*")]
    return any(number in journal for journal in journals for number in LOCAL_WITNESSES)


def leave_alone(leader_address: str) -> dict[str, str]:
    """Kills the follower of a pair, and waits until the leader has taken its local witness."""
    brokers = [row for row in rmq("ps") if row["role"] == "broker"]
    leader = next(row["node"] for row in brokers if row["address"] == leader_address)
    follower = next(row["node"] for row in brokers if row["node"] != leader)
    assert not has_local_witness(), "the leader was alone before"
    rmq("kill", follower)

    deadline = time.monotonic() + 60
    while not has_local_witness():
        assert time.monotonic() < deadline, "the leader takes no local witness"
        time.sleep(1)
    return {"leader": leader}


def write_messages(address: str) -> dict[str, int | str]:
    broker = Broker(address)
    facts = write_settled(broker, address)
    if LAYOUT == "alone":
        facts |= leave_alone(address)
    if RELEASE != "ec4eeba":
        facts |= write_unfinished(broker, rmq("topic", "route", "Jobs")[0]["brokerName"])
    broker.send("Delayed", "due", DELAY=2)
    send_orders(broker, range(110, 120))
    for n in range(3):
        broker.send(f"Late{n}", f"late {n}")
    return facts


def write():
    address = start()
    rmq("context", "add", "staging", "-n", "staging.invalid:9876")
    pids = [row["pid"] for row in rmq("ps")]
    writers = {"rescued": write_rescued, "users": write_users, "policies": write_policies, "lite": write_lite}
    facts = writers.get(LAYOUT, write_messages)(address)
    if ENDING == "killed":
        for stop in (signal.SIGSTOP, signal.SIGKILL):
            for pid in pids:
                # The follower of a leader that is alone has ended already.
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, stop)
        time.sleep(1)
    return facts


def main():
    ROOT.mkdir()
    try:
        (ROOT / "facts.json").write_text(json.dumps(write()))
    finally:
        rmq("down")
    # The journal of a group has 48 MiB of reserved space, which tar skips only if it is a hole.
    for journal in ROOT.rglob("entries-*"):
        subprocess.run(["cp", "-p", "--sparse=always", journal, ROOT / "copy"], check=True)
        (ROOT / "copy").replace(journal)
    archive = Path(__file__).resolve().with_name(f"{RELEASE}-{LAYOUT}-{ENDING}.tar.gz")
    options = ["--sparse", "--format=gnu", "--sort=name", "--exclude=*.log"]
    options += ["--owner=0", "--group=0", "--numeric-owner", "-I", "gzip -9n"]
    content = ["facts.json", "config", "state/rmq/clusters/default"] + (["files"] if LAYOUT == "users" else [])
    subprocess.run(["tar", "-c", *options, "-f", archive, *content], cwd=ROOT, check=True)
    shutil.rmtree(ROOT)


main()
