"""Controls Clients.java, and keeps the ids of the messages that were acknowledged and received."""
import atexit
import collections
import subprocess
import threading
from typing import NamedTuple

import nodes

from . import steps

TOPIC = "Orders"
COMMAND_TIMEOUT = 120


class Acknowledged(NamedTuple):
    id: str
    label: str


class Clients:
    def __init__(self, java, timers):
        command = [*java, "-Xmx256m", f"-Duser.home={nodes.WORK}", "Clients", TOPIC, timers]
        with open(nodes.WORK / "clients.err", "w") as errors:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True)
        atexit.register(self.process.kill)
        self.done = threading.Semaphore(0)
        # In the order of the acknowledgements.
        self.acknowledged = []
        # For each consumer, how often it has received each id.
        self.deliveries = collections.defaultdict(collections.Counter)
        self.last_failure = "none"
        self.has_ended = False
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            steps.record(f"  {line}")
            match line.split():
                case ["done"]:
                    self.done.release()
                case ["sent", label, message_id]:
                    self.acknowledged.append(Acknowledged(message_id, label))
                case ["got", consumer, message_id]:
                    self.deliveries[consumer][message_id] += 1
                case ["failed", *reason]:
                    self.last_failure = " ".join(reason)[:300]
        self.has_ended = True
        self.done.release()

    def execute(self, line):
        steps.record(f"clients: {line}")
        print(line, file=self.process.stdin, flush=True)
        if not self.done.acquire(timeout=COMMAND_TIMEOUT) or self.has_ended:
            errors = (nodes.WORK / "clients.err").read_text()[-1000:]
            raise AssertionError(f"the clients do not finish `{line}`; last failed send: {self.last_failure}\n{errors}")

    def send(self, label, queue_id, count):
        """Returns the messages when they are acknowledged."""
        first = len(self.acknowledged)
        self.execute(f"send {label} {queue_id} {count}")
        return [message for message in self.acknowledged[first:] if message.label == label]

    def missing(self, consumer, messages):
        return [message for message in messages if message.id not in self.deliveries[consumer]]

    def wait_for(self, consumers, messages, seconds):
        """Returns whether each consumer has received all messages."""
        return nodes.until(seconds, lambda: not any(self.missing(consumer, messages) for consumer in consumers), 0.3)

    def repeats(self, consumer):
        counts = list(self.deliveries[consumer].values())
        return sum(counts) - len(counts)
