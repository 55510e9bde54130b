"""Runs the servers of one release of Apache, and reads messages with the Java client of that release."""
import base64
import functools
import itertools
import json
import subprocess
import tempfile
import threading
from typing import NamedTuple

import nodes
from matrix.cluster import OLD_FILE_SIZES
from matrix.columns import numbers
from nodes import CACHE, HERE, RMQ, WORK, until
from remoting import Connection

QUEUES = 2
GET_ROUTE = 105
PORTS = itertools.count(12000, 10)
# Before 4.7.0, a restore can read the waiting messages only after an operator has created their topic.
SCHEDULE_TOPIC = "SCHEDULE_TOPIC_XXXX"
DELAY_LEVELS = 18
FRUGAL = ["-Xmx256m", "-XX:MaxDirectMemorySize=1g", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]


def read_profiles():
    lines = (HERE / "writing/releases.txt").read_text().splitlines()
    return dict(line.split() for line in lines if not line.startswith("#"))


# The profile of pom.xml for each release, the oldest first.
PROFILES = read_profiles()


def jars(version):
    return CACHE / f"{PROFILES[version]}-{version}"


@functools.cache
def classes():
    folder = tempfile.mkdtemp(dir=WORK)
    options = ["-J-XX:TieredStopAtLevel=1", "-nowarn", "-proc:none", "-d", folder, "-cp", f"{jars('4.2.0')}/*"]
    subprocess.run(["javac", *options, HERE / "writing/Release.java"], check=True)
    return folder


class Received(NamedTuple):
    """A message as the Java client returns it."""

    topic: str
    id: str
    body: bytes
    queue: int
    offset: int
    flag: int
    attempts: int
    born: int
    stored: int
    properties: dict[str, str]

    @classmethod
    def parse(cls, line):
        topic, message_id, body, *rest = line.rstrip("\n").split(" ")
        texts = [base64.b64decode(word).decode() for word in rest[6:]]
        properties = dict(zip(texts[::2], texts[1::2], strict=True))
        return cls(topic, message_id, base64.b64decode(body), *map(int, rest[:6]), properties)


def encode(text):
    return base64.b64encode(text.encode()).decode()


class Release:
    """A name server, the master broker-a and a consumer. Leaving the `with` block ends them."""

    def __init__(self, version, topics):
        """The broker starts with `topics`."""
        self.version = version
        self.lock = threading.Lock()
        self.names = nodes.name_server(next(PORTS))
        self.broker = nodes.broker(self.names, next(PORTS), mappedFileSizeTimerLog=1 << 22, **OLD_FILE_SIZES)
        self.queues = {topic: 1 if topic.startswith("%") else QUEUES for topic in topics}
        if self.is_before("4.7.0"):
            self.queues[SCHEDULE_TOPIC] = DELAY_LEVELS
        self.process = None

    def __enter__(self):
        self.write_topics()
        files = [self.broker.folder / "broker.conf"]
        if PROFILES[self.version] == "broker-alone":
            self.names.start(RMQ)
        else:
            files.append(self.names.folder / "namesrv.conf")

        java = nodes.java(jars(self.version), self.broker.folder, classes())
        with open(self.broker.folder / "log", "w") as log:
            command = [*java, *FRUGAL, "Release", str(self.names), *files]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        self.read_answer()
        assert until(60, self.has_routes), f"{self.version} does not register:\n{self.broker.log()}"
        return self

    def __exit__(self, *error):
        for process in (self.process, self.names.process):
            if process:
                process.kill()
                process.wait()

    def is_before(self, version):
        return numbers(self.version) < numbers(version)

    def write_topics(self):
        table = {
            topic: {"topicName": topic, "readQueueNums": queues, "writeQueueNums": queues, "perm": 6}
            for topic, queues in self.queues.items()
        }
        folder = self.broker.folder / "store/config"
        folder.mkdir(parents=True)
        (folder / "topics.json").write_text(json.dumps({"topicConfigTable": table}))

    def has_routes(self):
        connection = Connection(self.names.address)
        answer = connection.call(GET_ROUTE, {"topic": next(iter(self.queues))})
        connection.close()
        return answer.code == 0

    def read_answer(self):
        messages = []
        for line in self.process.stdout:
            if line == "done\n":
                return messages
            messages.append(Received.parse(line))
        raise RuntimeError(f"the JVM of {self.version} has ended:\n{self.broker.log()[-4000:]}")

    def execute(self, *words):
        with self.lock:
            print(*words, file=self.process.stdin, flush=True)
            return self.read_answer()

    def pull(self, topic, subscription="*"):
        """Returns all messages of the topic that match the subscription, queue by queue."""
        queues = range(self.queues[topic])
        return [message for queue in queues for message in self.execute("pull", topic, queue, encode(subscription))]

    def query(self, topic, key):
        """Returns the messages that the index of the broker has for the key."""
        return self.execute("query", topic, encode(key))
