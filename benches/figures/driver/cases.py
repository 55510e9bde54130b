"""The cases: what is measured, in which setup, and for which systems."""

import itertools
import json
import os
import time
from collections.abc import Callable
from dataclasses import dataclass

from . import tools
from .clusters import ADMINISTRATOR, APPLICATION, KINDS, Setup
from .loads import Sample, Turn, read_line
from .processes import Failure

Measure = Callable[[Turn, float], Sample]

REMOTING = ("rmq", "floor", "apache4", "apache5")
BROKERS = ("rmq", "apache4", "apache5")
GRPC = ("rmq", "floor", "apache5")
REPLICATED = ("rmq", "nats", "kafka")
# A load stops early after this many bytes. With more, Linux begins to write them back, and the disk sets the rate.
MAX_BYTES = 2_000_000_000
# Bytes that a server stores for a message in addition to its body, at most.
OVERHEAD = 350
SUSTAINED_SECS = 600

TOPIC_NUMBERS = itertools.count()


@dataclass(frozen=True)
class Case:
    name: str
    kinds: tuple[str, ...]
    measure: Measure
    setup: Setup = "one"
    # The case needs a new cluster and no warm-up.
    is_cold: bool = False
    # The case runs only once, whatever `--rounds` says.
    is_long: bool = False
    # Turns of each system without `--rounds`.
    rounds: int = 3
    java_load: str | None = None


def new_topic() -> str:
    return f"Figures{next(TOPIC_NUMBERS):06}"


def checked(sample: Sample) -> Sample:
    if sample.error:
        raise Failure(sample.error)
    return sample


def sends(size: int = 128, connections: int = 4, window: int = 64, batch: int = 1) -> Measure:
    def measure(turn: Turn, secs: float) -> Sample:
        cluster = turn.cluster
        if cluster.system.kind == "kafka":
            servers = ",".join(f"127.0.0.1:{port}" for port in cluster.ports)
            return turn.java_load("KafkaLoad", secs, servers, new_topic(), connections, window, size)
        kind = "nats-send" if cluster.system.kind == "nats" else "send"
        count = MAX_BYTES // (size + OVERHEAD // min(batch, 4)) // (10 if turn.is_warm_up else 1)
        return turn.load(kind, secs, size=size, connections=connections, window=window, batch=batch, count=count)

    return measure


def application(messages: str) -> Measure:
    return lambda turn, secs: turn.load("application", secs, topic=new_topic(), size=1024, window=16, messages=messages)


def sustained(turn: Turn, secs: float) -> Sample:
    highest = checked(application("plain")(turn, secs))
    if turn.is_warm_up:
        return highest
    rate = int(highest.figures["rate"] / 2)
    return turn.load("application", SUSTAINED_SECS, topic=new_topic(), size=1024, window=4096, rate=rate)


def bench_command(turn: Turn, secs: float) -> Sample:
    times = (f"--duration={secs * 1000:.0f}ms", *(["--warm-up=0s"] if turn.is_warm_up else []))
    result = json.loads(turn.command("bench", "produce", *times, "-o", "json"))
    return Sample({"rate": result["messagesPerSecond"], "p99_us": result["latency"]["p99Us"]})


def produce_command(*options: str) -> Measure:
    def measure(turn: Turn, _secs: float) -> Sample:
        count, began = 1000 if turn.is_warm_up else 100_000, time.monotonic()
        turn.command("produce", "Produced", "--size=128", f"--count={count}", "-o", "name", *options)
        return Sample({"rate": count / (time.monotonic() - began)})

    return measure


def fill(turn: Turn, count: int, size: int = 128) -> str:
    """Returns a new topic with `count` messages."""
    topic = new_topic()
    checked(turn.load("send", 120, topic=topic, count=count, size=size, batch=32, window=4))
    return topic


def pulls(turn: Turn, secs: float) -> Sample:
    if turn.is_warm_up:
        return turn.load("pull", secs, topic=fill(turn, 64_000), count=64_000, repeat=True)
    # Every message is read once, as consumers do.
    count = int(min(turn.rate * secs, 3_000_000)) // 128 * 128 + 128
    topic = fill(turn, count)
    os.sync()
    return turn.load("pull", secs, topic=topic, count=count)


def grpc_sends(turn: Turn, secs: float) -> Sample:
    return turn.load("grpc-send", secs, window=16)


def grpc_receives(turn: Turn, secs: float) -> Sample:
    return turn.load("grpc-receive", secs, topic=new_topic(), window=4, count=max(1000, int(turn.rate * secs)))


def deliveries(kind: str, consumers: int, rate: int) -> Measure:
    return lambda turn, secs: turn.load(kind, secs, topic=new_topic(), connections=consumers, window=1, rate=rate)


def java_clients(name: str) -> Measure:
    def measure(turn: Turn, secs: float) -> Sample:
        cluster, topic = turn.cluster, new_topic()
        account = [APPLICATION] if cluster.setup == "secured" else []
        if not turn.java_client:
            if account:
                turn.command("topic", "create", topic, "--queues=4", "--access-key", ADMINISTRATOR, "--secret-key", ADMINISTRATOR)
            else:
                read_line(turn.start(cluster.load_command("create", topic=topic)), "{")
            cluster.wait_for_route(topic)
        port = cluster.grpc_port if name == "SdkLoad" else cluster.namesrv_port
        return turn.java_load(name, secs, f"127.0.0.1:{port}", topic, *account)

    return measure


def many_topics(turn: Turn, secs: float) -> Sample:
    if turn.is_warm_up:
        return turn.load("send", secs)
    # rmq flushes its queues after every 256 MiB of log. A shorter load would leave out this work.
    topics, count = 20_000, 2_000_000
    one = checked(turn.load("send", 300, count=count))
    # Creates every queue.
    checked(turn.load("send", 300, topic="Many", topics=topics, count=4 * topics))
    os.sync()
    many = turn.load("send", 300, topic="Many", topics=topics, count=count)
    many.figures["cpu_against_one_topic"] = many.figures["cpu_us"] / one.figures["cpu_us"]
    return many


def beside_old_reader(turn: Turn, secs: float) -> Sample:
    single_sends = sends(connections=1, window=1)
    if turn.is_warm_up:
        return single_sends(turn, secs)
    count = 640_000
    topic = fill(turn, count, size=1024)
    # A restart unmaps the log, so that its pages can be dropped from the cache. The floor cannot restart.
    if turn.cluster.system.kind == "rmq":
        turn.cluster.restart_broker(topic)
    os.sync()
    for path in turn.cluster.home.glob("*/store/commitlog/*"):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    alone = checked(single_sends(turn, secs))
    reading = turn.cluster.load_command("pull", topic=topic, count=count, repeat=True, secs=secs + 60)
    reader = turn.start(["taskset", "--cpu-list", max(os.sched_getaffinity(0)), *reading])
    read_line(reader, "begin")
    beside = single_sends(turn, secs)
    reader.check()
    beside.figures["p99_alone_us"] = alone.figures["p99_us"]
    beside.figures["p99_against_alone"] = beside.figures["p99_us"] / alone.figures["p99_us"]
    return beside


def start_and_idle(turn: Turn, secs: float) -> Sample:
    # Work that follows the start is not idle time. Apache 5.5 keeps one core busy for several seconds.
    for _ in range(30):
        if turn.idle(1) < 200:
            break
    idle = turn.idle(secs)
    memory = sum(server.anonymous_mib() for server in turn.cluster.servers)
    return Sample({"start_secs": turn.cluster.start_secs, "idle_mib": memory, "idle_cpu_ms": idle})


def list_cluster(turn: Turn, _secs: float) -> Sample:
    """Each system is asked with its own tool."""
    cluster = turn.cluster
    command: list[object] = [turn.rmq, "cluster-list"]
    if cluster.system.kind != "rmq":
        home = cluster.home / "mqadmin"
        java = tools.java(tools.jars(cluster.system.kind), home, "1g")
        command = [*java, f"-Drocketmq.home.dir={home}", "org.apache.rocketmq.tools.command.MQAdminStartup", "clusterList"]
    command += ["-n", f"127.0.0.1:{cluster.namesrv_port}"]
    # The first run loads the files of the tool, and the code of the servers.
    turn.run(command)
    began = time.monotonic()
    output = turn.run(command)
    millis = (time.monotonic() - began) * 1e3
    if "broker-a" not in output:
        raise Failure(f"the broker is not listed: {output}")
    return Sample({"command_ms": millis})


def start_local_cluster(turn: Turn, _secs: float) -> Sample:
    # Where the usual ports are taken, a cluster with a name of its own chooses free ones.
    name = "--name=figures"
    folder = f"--dir={turn.cluster.home / 'local'}"
    try:
        began = time.monotonic()
        turn.run([turn.rmq, "up", name, folder, "--topology=2m-2s-sync"])
        return Sample({"command_ms": (time.monotonic() - began) * 1e3})
    finally:
        turn.run([turn.rmq, "down", folder])


def start_with_many_topics(turn: Turn, _secs: float) -> Sample:
    topics = 100_000
    checked(turn.load("send", 300, topic="Many", topics=topics, count=topics))
    return Sample({"start_secs": turn.cluster.restart_broker(f"Many{topics - 1}")})


# In the order in which they run. The cases of Kafka are neighbours, so that it does not idle beside the others.
CASES = [
    Case("start", ("rmq", "apache4", "apache5", "nats", "kafka"), start_and_idle, is_cold=True),
    Case("cluster-list", ("rmq", "apache4"), list_cluster, is_cold=True),
    Case("up", ("rmq",), start_local_cluster, is_cold=True),
    Case("send128", KINDS, sends()),
    Case("bench", ("rmq", "apache4"), bench_command),
    Case("rtt", KINDS, sends(connections=1, window=1)),
    Case("send1k", REMOTING, sends(size=1024)),
    Case("send4k", REMOTING, sends(size=4096)),
    Case("batch32", REMOTING, sends(connections=2, window=8, batch=32)),
    Case("conns256", REMOTING, sends(connections=256, window=1)),
    Case("pull", REMOTING, pulls),
    Case("produce", ("rmq",), produce_command()),
    Case("produce-delay", ("rmq",), produce_command("--delay=2h")),
    Case("latency", REMOTING, deliveries("deliver", consumers=1, rate=5000)),
    Case("groups1000", ("rmq", "floor", "apache4"), deliveries("deliver", consumers=1000, rate=10)),
    Case("grpc-send", GRPC, grpc_sends),
    Case("grpc-receive", GRPC, grpc_receives),
    Case("consumers1000", GRPC, deliveries("grpc-deliver", consumers=1000, rate=500)),
    Case("orders", BROKERS, application("plain"), "defaults"),
    Case("delayed", BROKERS, application("delayed"), "defaults"),
    Case("transactions", BROKERS, application("transactions"), "defaults"),
    Case("java4", ("rmq", "apache4"), java_clients("RemotingLoad"), "defaults", rounds=5, java_load="RemotingLoad"),
    Case("java5", ("rmq", "apache5"), java_clients("SdkLoad"), "defaults", java_load="SdkLoad"),
    Case("secured", ("rmq", "apache4"), java_clients("RemotingLoad"), "secured", java_load="RemotingLoad"),
    Case("sustained", ("rmq",), sustained, "cleaning", is_long=True),
    Case("syncflush", ("rmq", "floor", "apache4"), sends(size=1024, connections=64, window=1), "sync-flush"),
    Case("three-send128", REPLICATED, sends(), "three"),
    Case("three-rtt", REPLICATED, sends(connections=1, window=1), "three"),
    Case("pair-send128", ("rmq",), sends(), "pair"),
    Case("pair-rtt", ("rmq",), sends(connections=1, window=1), "pair"),
    Case("witness-send128", ("rmq",), sends(), "witness"),
    Case("witness-rtt", ("rmq",), sends(connections=1, window=1), "witness"),
    Case("old-reader", ("rmq", "floor"), beside_old_reader, "old"),
    Case("topics20k", ("rmq",), many_topics),
    Case("start100k", ("rmq",), start_with_many_topics, is_cold=True),
]

GROUPS = {
    "all": [case.name for case in CASES],
    "real": ["orders", "delayed", "transactions", "java4", "java5", "secured"],
    "main": ["send128", "rtt", "send1k", "send4k", "batch32", "conns256", "pull", "syncflush", "grpc-send", "grpc-receive"],
}
