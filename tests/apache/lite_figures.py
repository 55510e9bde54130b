"""Measures a broker with many lite topics of three messages each, and with one that has as many messages."""
import argparse
import os
import struct
import subprocess
import time
from pathlib import Path

import nodes
from remoting import Connection, sized

PARENT = "Chats"
ROUNDS = 3
WINDOW = 50
# The defaults, in place of the small files of the other tests.
SIZES = {"mappedFileSizeCommitLog": 1 << 30, "maxHashSlotNum": 5_000_000, "maxIndexNum": 20_000_000}
FIELDS = {"a": "producers", "b": PARENT, "c": "TBW102", "d": "8", "f": "0", "g": "0", "h": "0"}
FIXED_FIELDS = b"".join(sized("h", key.encode()) + sized("i", value.encode()) for key, value in FIELDS.items())


def frame(name):
    """A send of 128 bytes with a binary header."""
    properties = f"__LITE_TOPIC\1session-{name}\2".encode()
    pairs = FIXED_FIELDS + sized("h", b"e") + sized("i", b"%d" % (name % 8)) + sized("h", b"i") + sized("i", properties)
    head = struct.pack(">hbhiii", 310, 0, 515, name, 0, 0) + sized("i", pairs)
    return sized("i", struct.pack(">i", 1 << 24 | len(head)) + head + b"x" * 128)


class Run:
    def __init__(self, program):
        self.program = program
        keys = SIZES | nodes.lite_keys(program)
        if program in nodes.JARS:
            # With a mapped file for each name, Apache would reach the kernel's limit of 65,530 mappings.
            keys["storeType"] = "defaultRocksDB"
        self.names = nodes.name_server(9876).start(program)
        self.broker = nodes.broker(self.names, 10911, **keys).start(program)
        self.rmq("cluster health --wait 2m --brokers 1")
        self.rmq(f"topic create {PARENT} --type lite --queues 8")

    def attempt(self, line):
        return subprocess.run([nodes.RMQ, *line.split(), "-n", str(self.names)], capture_output=True, text=True, check=False)

    def rmq(self, line):
        result = self.attempt(line)
        assert result.returncode == 0, f"{line}: {result.stderr}"

    def about(self, name):
        return Path(f"/proc/{self.broker.process.pid}/{name}")

    def cpu_seconds(self):
        user, system = self.about("stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")

    def own_mib(self):
        """Memory without the page cache."""
        line = next(line for line in self.about("status").read_text().splitlines() if line.startswith("RssAnon"))
        return int(line.split()[1]) // 1024

    def microseconds_to_send(self, names, count):
        """Sends `count` messages in each round to `names` names, with WINDOW messages in flight."""
        connection = Connection(self.broker.address)
        before = self.cpu_seconds()
        for first in [*range(0, count, WINDOW)] * ROUNDS:
            connection.socket.sendall(b"".join(frame(number % names) for number in range(first, first + WINDOW)))
            codes = {connection.read()[2].code for _ in range(WINDOW)}
            assert codes == {0}, codes
        time.sleep(3)
        connection.close()
        return (self.cpu_seconds() - before) * 1e6 / (ROUNDS * count)

    def seconds_after_kill(self):
        self.broker.process.kill()
        self.broker.process.wait()
        began = time.monotonic()
        self.broker.start(self.program)
        assert nodes.until(300, lambda: self.attempt(f"produce {PARENT} x --lite session-1").returncode == 0)
        return time.monotonic() - began

    def stop(self):
        for node in self.broker, self.names:
            node.process.kill()
            node.process.wait()
        subprocess.run(["rm", "-r", self.broker.folder], check=True)


def measure(title, program, count):
    single = Run(program)
    one_name = single.microseconds_to_send(1, count)
    single.stop()

    run = Run(program)
    many_names = run.microseconds_to_send(count, count)
    memory = run.own_mib()
    files = len(list(run.about("fd").iterdir()))
    start = run.seconds_after_kill()
    print(f"| {title} | {count:,} | {memory} | {files} | {many_names:.1f} | {one_name:.1f} | {start:.1f} |")
    if program not in nodes.JARS:
        run.rmq(f"group create agents --lite {PARENT}")
        run.rmq(f"offset reset agents {PARENT} --new --to first --yes")
        time.sleep(5 + count / 50_000)
        print(f"with a group that has read nothing: {run.own_mib()} MiB")
    run.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["apache", "rmq"])
    only = parser.parse_args().only
    print("| broker | names | memory, MiB | open files | CPU time for a message, µs | the same with one name | start after a kill, s |")
    if only != "apache":
        measure("rmq", nodes.RMQ, 100_000)
        measure("rmq", nodes.RMQ, 1_000_000)
    if only != "rmq":
        measure(f"Apache {nodes.FIVE}", nodes.FIVE, 100_000)


if __name__ == "__main__":
    main()
