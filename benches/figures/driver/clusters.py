"""Starts each system in each setup. A cluster owns its processes and its directory."""

import json
import os
import re
import shutil
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from . import tools
from .processes import Process, free_port, listens, wait_until

# one: one node. sync-flush: one node that flushes before it answers, also where its settings say otherwise. old: one node for which all messages are old.
# pair: a SYNC_MASTER with a slave. three: three replicas with an elected leader.
# witness: two replicas with an elected leader, and the name server as their witness.
# defaults: one node that rejects sends as early as it does by default. secured: the same with access control.
# cleaning: the same, but it deletes each log file soon after it is full.
# no-scrub: one node that does not check its store in the background.
Setup = Literal["one", "sync-flush", "old", "pair", "witness", "three", "defaults", "secured", "cleaning", "no-scrub"]
REJECTING_SETUPS = ("defaults", "secured", "cleaning")

# The accounts of the setup `secured`. The secret of each is its name.
APPLICATION, ADMINISTRATOR = "application", "administrator"
ACCOUNTS = f"""accounts:
- {{accessKey: {APPLICATION}, secretKey: {APPLICATION}, defaultTopicPerm: PUB|SUB, defaultGroupPerm: SUB}}
- {{accessKey: {ADMINISTRATOR}, secretKey: {ADMINISTRATOR}, admin: true}}
"""

KINDS = ("rmq", "floor", "apache4", "apache5", "nats", "kafka")
JVM_KINDS = ("apache4", "apache5", "kafka")
GET_ROUTE = 105


@dataclass(frozen=True)
class System:
    name: str
    kind: str
    # Only for rmq.
    binary: Path = Path()
    # Only for rmq: the words of a program that runs the broker.
    runner: tuple[str, ...] = ()
    # Keys and values for the brokers of rmq. The floor flushes if rmq does with them.
    settings: tuple[tuple[str, str], ...] = ()

    def prepare(self) -> str:
        """Builds or fetches the system. Returns a text that changes with its version."""
        if self.kind in ("rmq", "floor"):
            binary = self.binary if self.kind == "rmq" else tools.figures()
            return " ".join([tools.checksum(binary).strip(), *map("=".join, self.settings)])
        if self.kind == "nats":
            return tools.nats_server().parent.name
        if self.kind == "kafka":
            tools.java_load("KafkaLoad")
        tools.jars(self.kind)
        return tools.checksum(tools.JARS[self.kind][0]).strip()


class Cluster:
    def __init__(self, system: System, setup: Setup, scratch: Path) -> None:
        self.system, self.setup = system, setup
        self.home = Path(tempfile.mkdtemp(prefix=f"{system.kind}-", dir=scratch))
        self.processes: list[Process] = []
        # The processes whose CPU time counts: all but name servers and clients.
        self.servers: list[Process] = []
        # Where clients send to.
        self.ports: list[int] = []
        self.grpc_port = self.namesrv_port = 0
        self.start_secs = 0.0
        self.began = time.monotonic()

    def start(self) -> None:
        starters = {"floor": start_floor, "nats": start_nats, "kafka": start_kafka}
        starters.get(self.system.kind, start_rocketmq)(self)
        self.start_secs = time.monotonic() - self.began

    def stop_cleanly(self) -> None:
        """Lets the processes end in order: a slave before its master, and the name server last."""
        for process in reversed(self.processes):
            process.stop_cleanly()

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
        # Deleting thousands of topics can take minutes, so they stay until the run has printed its results.
        for topics in self.home.glob("*/store/consumequeue"):
            if len(os.listdir(topics)) > 1000:
                topics.rename(tempfile.mkdtemp(prefix="topics-", dir=self.home.parent))
        shutil.rmtree(self.home, ignore_errors=True)

    def spawn(self, name: str, command: Sequence[object], is_server: bool = True) -> None:
        self.processes.append(Process(command, self.home / name))
        if is_server:
            self.servers.append(self.processes[-1])

    def wait_for_ports(self, *ports: int) -> None:
        wait_until(f"the ports of {self.system.name}", lambda: all(map(listens, ports)), self.processes)

    def load_command(self, kind: str, **options: object) -> list[object]:
        """The command line of the load generator. An option with the value True is a flag."""
        command: list[object] = [tools.figures(), "load", kind, *(f"--address=127.0.0.1:{port}" for port in self.ports)]
        if self.grpc_port:
            command.append(f"--grpc-address=127.0.0.1:{self.grpc_port}")
        if self.system.kind == "floor":
            command.append("--floor")
        return command + [f"--{key}" if value is True else f"--{key}={value}" for key, value in options.items()]

    def accepts(self, kind: str) -> bool:
        command = [str(word) for word in self.load_command(kind, connections=1, count=1)]
        result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        return result.returncode == 0 and json.loads(result.stdout.splitlines()[-1])["errors"] == 0

    def master_port(self, topic: str) -> int:
        """Asks the name server for the master of `topic`. Returns 0 if there is none."""
        header = json.dumps({"code": GET_ROUTE, "flag": 0, "opaque": 1, "version": 401, "extFields": {"topic": topic}})
        with socket.create_connection(("127.0.0.1", self.namesrv_port), timeout=60) as connection:
            connection.sendall(struct.pack(">II", 4 + len(header), len(header)) + header.encode())
            with connection.makefile("rb") as answer:
                route = answer.read(int.from_bytes(answer.read(4), "big"))
        master = re.search(rb'[{,]"?0"?:"127\.0\.0\.1:(\d+)"', route)
        return int(master[1]) if master else 0

    def wait_for_route(self, topic: str) -> None:
        wait_until(f"the route of '{topic}'", lambda: self.master_port(topic), self.processes)

    def restart_broker(self, topic: str) -> float:
        """Stops the only broker cleanly. Returns the seconds from its start until it serves `topic` again."""
        old = self.servers.pop()
        self.processes.remove(old)
        old.stop_cleanly()
        wait_until("the name server to drop the broker", lambda: not self.master_port(topic), self.processes)
        began = time.monotonic()
        self.spawn("broker0", old.command)
        self.wait_for_route(topic)
        self.wait_for_ports(*self.ports)
        return time.monotonic() - began


def delete_topics(scratch: Path) -> None:
    """Deletes the topics that `Cluster.stop` has left. Many threads help, because each one waits for the disk."""
    with ThreadPoolExecutor(32) as pool:
        pool.map(shutil.rmtree, list(scratch.glob("topics-*/*")))


def write_properties(path: Path, settings: dict[str, object]) -> Path:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def start_floor(cluster: Cluster) -> None:
    cluster.ports = [free_port()]
    flushes = cluster.setup == "sync-flush" or ("flushDiskType", "ASYNC_FLUSH") not in cluster.system.settings
    sync = ["--sync"] if flushes else []
    cluster.spawn("floor", [tools.figures(), "floor", "--port", cluster.ports[0], "--file", "log", *sync])
    cluster.wait_for_ports(*cluster.ports)


def broker_settings(cluster: Cluster, ports: list[int], number: int) -> dict[str, object]:
    store = cluster.home / f"broker{number}/store"
    settings: dict[str, object] = {
        **dict.fromkeys(("brokerIP1", "brokerIP2", "bindAddress"), "127.0.0.1"),
        "brokerName": "broker-a",
        "listenPort": ports[number],
        "namesrvAddr": f"127.0.0.1:{cluster.namesrv_port}",
        "storePathRootDir": store,
        "storePathCommitLog": store / "commitlog",
        **dict(cluster.system.settings),
    }
    if cluster.setup not in REJECTING_SETUPS:
        # By default, sends that have waited 200 ms are rejected, and such a run would have no figure.
        settings |= {"waitTimeMillsInSendQueue": 10000, "osPageCacheBusyTimeOutMills": 10000}
    if cluster.setup == "sync-flush":
        settings["flushDiskType"] = "SYNC_FLUSH"
    elif cluster.setup == "secured":
        settings["aclEnable"] = "true"
    elif cluster.setup == "cleaning":
        settings |= {"fileReservedTime": 0, "deleteWhen": ";".join(f"{hour:02}" for hour in range(24))}
    elif cluster.setup == "no-scrub":
        settings["scrubBytesPerSecond"] = 0
    elif cluster.setup == "old":
        settings["accessMessageInMemoryMaxRatio"] = 0
    elif cluster.setup == "pair":
        settings |= {"brokerId": number, "brokerRole": "SLAVE" if number else "SYNC_MASTER"}
        settings["haMasterAddress"] = f"127.0.0.1:{ports[0] + 1}"
    elif cluster.setup == "witness":
        settings |= {"enableControllerMode": "true", "controllerAddr": f"127.0.0.1:{cluster.namesrv_port + 1}"}
    elif cluster.setup == "three":
        peers = ";".join(f"n{peer}-127.0.0.1:{port + 4}" for peer, port in enumerate(ports))
        settings |= {"enableDLegerCommitLog": "true", "dLegerPeers": peers, "dLegerSelfId": f"n{number}"}
    return settings


def rocketmq_command(cluster: Cluster, role: str, name: str, config: Path) -> list[object]:
    kind = cluster.system.kind
    if kind == "rmq":
        runner = cluster.system.runner if role == "broker" else ()
        return [*runner, cluster.system.binary, role, "-c", config]
    java = tools.java(tools.jars(kind), cluster.home / name, "128m" if role == "namesrv" else "2g")
    if role == "namesrv" or kind == "apache4":
        return [*java, f"org.apache.rocketmq.{role}.{role.title()}Startup", "-c", config]
    port = cluster.grpc_port = free_port()
    proxy = {"rocketMQClusterName": "DefaultCluster", "namesrvAddr": f"127.0.0.1:{cluster.namesrv_port}"}
    proxy |= {"localServeAddr": "127.0.0.1", "grpcServerPort": str(port), "remotingListenPort": str(port + 1)}
    (cluster.home / "proxy.json").write_text(json.dumps(proxy))
    return [*java, "org.apache.rocketmq.proxy.ProxyStartup", "-pm", "local", "-bc", config, "-pc", cluster.home / "proxy.json"]


def start_rocketmq(cluster: Cluster) -> None:
    cluster.namesrv_port = free_port()
    settings = {"listenPort": cluster.namesrv_port, "bindAddress": "127.0.0.1"}
    if cluster.setup == "witness":
        settings |= {"enableControllerInNamesrv": "true", "controllerDLegerPeers": f"n0-127.0.0.1:{cluster.namesrv_port + 1}"}
    config = write_properties(cluster.home / "namesrv.properties", settings)
    cluster.spawn("namesrv", rocketmq_command(cluster, "namesrv", "namesrv", config), is_server=False)
    cluster.wait_for_ports(cluster.namesrv_port)
    ports = [free_port() for _ in range({"pair": 2, "witness": 2, "three": 3}.get(cluster.setup, 1))]
    for number in range(len(ports)):
        name = f"broker{number}"
        if cluster.setup == "secured":
            (cluster.home / name / "conf").mkdir(parents=True)
            (cluster.home / name / "conf/plain_acl.yml").write_text(ACCOUNTS)
        config = write_properties(cluster.home / f"{name}.properties", broker_settings(cluster, ports, number))
        cluster.spawn(name, rocketmq_command(cluster, "broker", name, config))
    if cluster.setup == "witness":
        # The leader accepts messages before the second copy has joined.
        health = ["cluster", "health", "--wait=60s", "--brokers=2", f"-n127.0.0.1:{cluster.namesrv_port}"]
        subprocess.run([cluster.system.binary, *health], capture_output=True, check=True)
    cluster.wait_for_route("TBW102")
    cluster.ports = [cluster.master_port("TBW102")]
    cluster.grpc_port = cluster.grpc_port or cluster.ports[0]
    cluster.wait_for_ports(*ports, cluster.grpc_port)
    if len(ports) > 1:
        wait_until("the replicas", lambda: cluster.accepts("send"), cluster.processes)


def start_nats(cluster: Cluster) -> None:
    cluster.ports = [free_port() for _ in range(3 if cluster.setup == "three" else 1)]
    routes = [f"nats://127.0.0.1:{port + 1}" for port in cluster.ports]
    for number, port in enumerate(cluster.ports):
        command = [tools.nats_server(), "-a", "127.0.0.1", "-p", port, "-js", "-sd", "store", "-n", number]
        if len(routes) > 1:
            command += ["--cluster_name", "figures", "--cluster", routes[number], "--routes", ",".join(routes)]
        cluster.spawn(f"nats{number}", command)
    cluster.wait_for_ports(*cluster.ports)
    wait_until("the stream", lambda: cluster.accepts("nats-send"), cluster.processes)


def start_kafka(cluster: Cluster) -> None:
    cluster.ports = [free_port() for _ in range(3 if cluster.setup == "three" else 1)]
    commands = {}
    for number, port in enumerate(cluster.ports):
        home = cluster.home / f"kafka{number}"
        settings: dict[str, object] = {
            "process.roles": "broker,controller",
            "node.id": number,
            "controller.quorum.voters": ",".join(f"{n}@127.0.0.1:{p + 1}" for n, p in enumerate(cluster.ports)),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
            "log.dirs": home / "store",
            "min.insync.replicas": len(cluster.ports) // 2 + 1,
        }
        java = tools.java(tools.jars("kafka"), home, "2g")
        config = write_properties(home / "server.properties", settings)
        formatting = Process([*java, "kafka.tools.StorageTool", "format", "-t", "A" * 21 + "w", "-c", config], home)
        if formatting.child.wait() != 0:
            formatting.check()
        commands[home.name] = [*java, "kafka.Kafka", config]
    cluster.began = time.monotonic()
    for name, command in commands.items():
        cluster.spawn(name, command)
    cluster.wait_for_ports(*cluster.ports)
