"""Starts and stops processes, and reads their CPU time and memory from Linux."""

import ctypes
import fcntl
import itertools
import os
import random
import re
import shutil
import socket
import struct
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1


class Failure(Exception):
    """A server or a load has failed, so the case has no valid figure."""


class Process:
    """A child process that uses `home` as its home directory and writes its output there."""

    def __init__(self, command: Sequence[object], home: Path, piped: bool = False) -> None:
        home.mkdir(parents=True, exist_ok=True)
        self.command, self.log = command, home / "output.log"
        # Settings of the user's own cluster must not reach the servers.
        own = ("RMQ_", "NAMESRV_", "ROCKETMQ_", "XDG_")
        environment = {key: value for key, value in os.environ.items() if not key.startswith(own)}
        with self.log.open("w") as log:
            self.child = subprocess.Popen(
                [str(word) for word in command],
                cwd=home,
                env={**environment, "HOME": str(home), "RMQ_RUN_DIR": str(home), "ROCKETMQ_HOME": str(home)},
                stdin=subprocess.PIPE if piped else subprocess.DEVNULL,
                stdout=subprocess.PIPE if piped else log,
                stderr=log,
                text=True,
            )

    def check(self) -> None:
        if self.child.poll() is not None:
            last_lines = "\n".join(self.log.read_text(errors="replace").splitlines()[-8:])
            raise Failure(f"{self.log.parent.name} ended with status {self.child.returncode}: {last_lines}")

    def stop_cleanly(self) -> None:
        self.child.terminate()
        try:
            wait_until(f"{self.log.parent.name} to stop", lambda: self.child.poll() is not None, [])
        finally:
            self.kill()
        if self.child.returncode != 0:
            raise Failure(f"{self.log.parent.name} stopped with status {self.child.returncode}")

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()

    def cpu_secs(self) -> float:
        self.check()
        # The id of the clock that clock_getcpuclockid(3) returns. /proc counts only in steps of 10 ms.
        return time.clock_gettime(~self.child.pid << 3 | 2)

    def cpu_ns_by_thread(self, with_waiting: bool = False) -> Counter[str]:
        """CPU time for each thread name without its number. `with_waiting` adds the time spent waiting for a core."""
        times: Counter[str] = Counter()
        for task in Path(f"/proc/{self.child.pid}/task").glob("*"):
            with suppress(OSError):
                name = re.sub(r"[-_#\d]*\n", "", (task / "comm").read_text())
                running, waiting, _ = map(int, (task / "schedstat").read_text().split())
                times[name] += running + waiting if with_waiting else running
        return times

    def anonymous_mib(self) -> float:
        status = Path(f"/proc/{self.child.pid}/status").read_text()
        return sum(int(kib) for kib in re.findall(r"Rss(?:Anon|Shmem):\s*(\d+)", status)) / 1024


def wait_until(what: str, condition: Callable[[], object], processes: Sequence[Process], secs: float = 180) -> None:
    began = time.monotonic()
    while not condition():
        for process in processes:
            process.check()
        waited = time.monotonic() - began
        if waited > secs:
            raise Failure(f"waited {secs:.0f} s for {what}")
        time.sleep(0.002 + waited / 100)


def stolen_secs() -> float:
    """The time for which the host of a virtual machine has kept a core from running, as the mean of all cores."""
    ticks = int(Path("/proc/stat").read_text().split()[8])
    return ticks / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def free_port() -> int:
    """Returns a port that is free, like the four ports on each side of it."""
    for _ in range(100):
        port = next(CANDIDATES)
        if not any(listens(neighbour) for neighbour in range(port - 4, port + 5)):
            return port
    raise Failure("found no free port")


# Below the ports that Linux gives to outgoing connections. No block is used twice in a row.
CANDIDATES = itertools.cycle(random.sample(range(20005, 32000, 10), 1200))


def isolate_network() -> bool:
    """Moves this process into a network that has only a loopback device, if Linux permits that."""
    unshare = ctypes.CDLL(None).unshare
    user, group = os.getuid(), os.getgid()
    if unshare(CLONE_NEWNET) != 0:
        # Some distributions permit a user namespace, but no network settings in it.
        probe = ["unshare", "--map-root-user", "--net", "true"]
        if not shutil.which("unshare") or subprocess.run(probe, capture_output=True, check=False).returncode != 0:
            return False
        if unshare(CLONE_NEWUSER | CLONE_NEWNET) != 0:
            return False
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
        Path("/proc/self/gid_map").write_text(f"{group} {group} 1")
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
    return True
