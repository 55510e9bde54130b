"""Runs load generators, and measures the CPU time of the servers between their lines `begin` and `end`."""

import json
import threading
import time
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from . import tools
from .clusters import REJECTING_SETUPS, Cluster
from .processes import Failure, Process

# Seconds after which a load counts as hung, in addition to its own duration.
PATIENCE = 180


@dataclass
class Sample:
    """The result of one case for one system."""

    figures: dict[str, float]
    # CPU time in microseconds for each message, by thread name.
    threads: dict[str, float] = field(default_factory=dict)
    # The first wrong answer. A sample with an error is not saved.
    error: str | None = None


class Turn:
    """The loads of one system in one case: the warm-up, and then the measured run."""

    def __init__(self, cluster: Cluster, rmq: Path, profile: Path | None) -> None:
        self.cluster = cluster
        # The binary whose commands serve as clients.
        self.rmq = rmq
        # The file for the profile of the last measured load.
        self.profile = profile
        self.is_warm_up = True
        # Messages per second in the previous load.
        self.rate = 0.0
        self.clients: list[Process] = []
        self.java_client: Process | None = None

    def close(self) -> None:
        for client in self.clients:
            client.kill()

    def start(self, command: Sequence[object]) -> Process:
        self.clients.append(Process(command, self.cluster.home / f"load{len(self.clients)}", piped=True))
        return self.clients[-1]

    def load(self, kind: str, secs: float, **options: object) -> Sample:
        """Runs `figures load KIND`."""
        return self.observe(self.start(self.cluster.load_command(kind, secs=secs, **options)), secs)

    def command(self, *words: object) -> str:
        """Runs a command of rmq on the cluster, and returns its output."""
        return self.run([self.rmq, "-n", f"127.0.0.1:{self.cluster.namesrv_port}", *words])

    def run(self, command: Sequence[object]) -> str:
        """Runs a program to its end, and returns its output."""
        client = self.start(command)
        output: str = client.child.communicate(timeout=PATIENCE)[0]
        if client.child.returncode != 0:
            client.check()
        return output

    def java_load(self, name: str, secs: float, *arguments: object) -> Sample:
        """Runs a load in java/. The JVM stays for the whole turn, so that it is warmed up too."""
        if not self.java_client:
            java = tools.java(tools.java_load(name), self.cluster.home / "client", "1g")
            self.java_client = self.start([*java, name, *arguments])
        self.java_client.check()
        print(secs, file=self.java_client.child.stdin, flush=True)
        return self.observe(self.java_client, secs)

    def observe(self, client: Process, secs: float) -> Sample:
        watchdog = threading.Timer(secs + PATIENCE, client.child.kill)
        watchdog.start()
        try:
            read_line(client, "begin")
            cpu_before, threads_before = self.usage()
            with self.profiling():
                read_line(client, "end")
                cpu, threads = self.usage()
            result = json.loads(read_line(client, "{"))
        finally:
            watchdog.cancel()
        error = f"{result['errors']} errors, first: {result['first_error']}" if result["errors"] else None
        messages = result["messages"]
        if not messages:
            raise Failure(error or "no message was acknowledged")
        self.rate = messages / result["secs"]
        figures = {"rate": self.rate, "cpu_us": (cpu - cpu_before) / messages * 1e6, "secs": result["secs"]}
        figures |= {key: result[key] for key in ("p50_us", "p99_us", "p999_us")}
        if self.cluster.setup in REJECTING_SETUPS:
            figures["rejected"] = result["rejected"]
        return Sample(figures, {name: ns / messages / 1e3 for name, ns in (threads - threads_before).items()}, error)

    @contextmanager
    def profiling(self) -> Generator[None, None, None]:
        if self.is_warm_up or not self.profile:
            yield
            return
        pids = ",".join(str(server.child.pid) for server in self.cluster.servers)
        perf = self.start(["perf", "record", "--quiet", "--pid", pids, "--output", self.profile])
        yield
        perf.check()
        perf.child.terminate()
        perf.child.wait()

    def usage(self) -> tuple[float, Counter[str]]:
        servers = self.cluster.servers
        cpu = sum(server.cpu_secs() for server in servers)
        # Reading the hundreds of threads of a JVM would disturb the load.
        named = servers if self.cluster.system.kind == "rmq" else []
        return cpu, sum((server.cpu_ns_by_thread() for server in named), Counter())

    def compiler_secs(self) -> float:
        """Time for which the JIT compilers of servers and client have had work so far."""
        processes = self.cluster.servers + ([self.java_client] if self.java_client else [])
        times = (item for process in processes for item in process.cpu_ns_by_thread(with_waiting=True).items())
        return sum(ns for name, ns in times if "CompilerThre" in name) / 1e9

    def idle(self, secs: float) -> float:
        """Returns the CPU time of the servers without load, in milliseconds per second."""
        before = self.usage()[0]
        time.sleep(secs)
        return (self.usage()[0] - before) / secs * 1e3


def read_line(client: Process, prefix: str) -> str:
    """Returns the next line that begins with `prefix`."""
    for line in client.child.stdout or []:
        if line.startswith(prefix):
            return line
    client.child.wait()
    client.check()
    raise AssertionError("the process has ended")
