"""Drives Application.java with the Java client of one release."""
import functools
import subprocess
import threading
from collections import Counter
from queue import SimpleQueue
from typing import NamedTuple

from nodes import HERE, JARS, compiled

TWO_HOURS_LEVEL = 18
# Old clients write no traces if 127.0.0.1 is the only address. This one exists only in the namespace of the test.
SECOND_ADDRESS = "192.0.2.9/32"


class Sent(NamedTuple):
    topic: str
    broker: str
    id: str
    offset_id: str


@functools.cache
def java_command(release):
    return [*compiled(JARS[release], "-J-XX:TieredStopAtLevel=1", HERE / "matrix/Application.java"), "Application"]


class Application:
    """One JVM with the producer group `shop`. `received` counts the deliveries by consumer group and message id."""

    def __init__(self, release, names, account=None):
        subprocess.run(["ip", "address", "replace", SECOND_ADDRESS, "dev", "lo"], check=True)
        command = [*java_command(release), str(names), *(account or ())]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.received = Counter()
        self.answers = SimpleQueue()
        self.lock = threading.Lock()
        threading.Thread(target=self.read_output, daemon=True).start()

    def read_output(self):
        for line in self.process.stdout:
            match line.split():
                case ["done", *words]:
                    self.answers.put(words)
                case ["received", group, message_id]:
                    self.received[group, message_id] += 1
        self.answers.put(None)

    def execute(self, *words):
        with self.lock:
            print(*words, file=self.process.stdin, flush=True)
            answer = self.answers.get(timeout=120)
        assert answer is not None, f"the Java client has ended at {words}"
        return answer

    def send(self, topic, queue, number, delay_level=0):
        """Sends the body {"id": "order-N", "amount": N} with the key key-N, the tag Even or Odd, and the property `amount`."""
        ids = self.execute("send", topic, queue.master.name, queue.id, number, delay_level)
        return Sent(topic, queue.master.name, *ids)

    def reject(self, group, sent):
        """Makes the message a dead letter of the consumer group."""
        self.execute("reject", group, sent.topic, sent.broker, sent.offset_id)

    def listen(self, group, topic):
        self.execute("listen", group, topic)

    def stop(self):
        self.process.kill()
        self.process.wait()
