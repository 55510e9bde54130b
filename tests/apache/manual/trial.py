"""Keeps the clients online through the procedures of one scenario, and judges each procedure by the ids of the messages."""
import collections
import contextlib
import signal
import time
import uuid
from typing import NamedTuple

import nodes
import pair
from remoting import properties

from . import steps
from .clients import TOPIC, Acknowledged

SEND_MESSAGE = 10
REMOTING_CONSUMERS = ["push", "lite-pull", "broadcast"]
ALL_CONSUMERS = [*REMOTING_CONSUMERS, "grpc"]
# A pull at a killed broker takes 30 s to fail, and an interrupted gRPC delivery stays invisible for 60 s.
DELIVERY_TIMEOUT = 80
# The messages that each queue loses when the log gets shorter.
LOST = 12


class Refill(NamedTuple):
    """The new messages that one queue gets after the log has become shorter."""
    label: str
    queue_id: int
    count: int


# The steady messages go to queue 0.
BEFORE_RECONNECT = [Refill("more-before-reconnect", 1, 3 * LOST), Refill("as-many-before-reconnect", 2, LOST),
                    Refill("fewer-before-reconnect", 3, LOST // 2)]
AFTER_RECONNECT = [Refill("more-after-reconnect", 4, 3 * LOST), Refill("fewer-after-reconnect", 5, LOST // 2)]
QUEUES = 6


def describe(messages):
    counts = collections.Counter(message.label for message in messages)
    return ", ".join(f"{count} {label}" for label, count in counts.items())


class Trial:
    def __init__(self, name, cluster, clients, timers):
        self.name = name
        self.cluster = cluster
        self.clients = clients
        # The seconds in which a consumer commits its position, and the broker saves it.
        self.commit_time = 7 if timers == "short" else 16
        self.consumers = []
        self.has_failed = False
        # The index of the first acknowledged message that the next verdict covers.
        self.first_unjudged = 0
        # The index of the first acknowledged message that the manual allows to be lost, while such a period lasts.
        self.first_at_risk = None
        # The ids of the messages of all such periods.
        self.at_risk = set()
        self.findings = []
        self.notes = []
        self.log_readers = 0

    def start_clients(self, consumers=ALL_CONSUMERS):
        """Creates the topic, and returns when each consumer reads each queue."""
        self.create_topic()
        self.consumers = consumers
        self.connect()
        self.start_consumers()

        # A new consumer group begins at the end of the queues, so the first messages are not judged.
        is_read = nodes.until(DELIVERY_TIMEOUT, lambda: self.clients.wait_for(consumers, self.send_to_each_queue("warm-up"), 5))
        assert is_read, "the consumers do not begin to read"
        self.first_unjudged = len(self.clients.acknowledged)
        self.clients.execute("flow on")
        self.send_to_each_queue("before")

    def create_topic(self):
        self.cluster.rmq(f"topic create {TOPIC} --queues {QUEUES}")

    def connect(self):
        self.clients.execute(f"connect {self.cluster.names} {self.cluster.endpoints}")

    def start_consumers(self):
        for consumer in self.consumers:
            self.clients.execute(f"start {consumer} {consumer} {TOPIC}")

    def stop_consumers(self):
        for consumer in self.consumers:
            self.clients.execute(f"stop {consumer}")

    def send_to_each_queue(self, label, count=2):
        messages = []
        for queue_id in range(QUEUES):
            messages += self.clients.send(label, queue_id, count)
        return messages

    def begin_risk(self):
        """The manual allows the procedure to lose the messages that are acknowledged from now on."""
        self.first_at_risk = len(self.clients.acknowledged)

    def read_ahead(self):
        """Lets the consumers receive and commit messages that will be lost."""
        messages = self.send_to_each_queue("to-be-lost", LOST)
        assert self.clients.wait_for(self.consumers, messages, DELIVERY_TIMEOUT), "the consumers do not read ahead"
        time.sleep(self.commit_time)

    @contextlib.contextmanager
    def shorter_log(self):
        """Encloses the step after which a broker serves the shorter log. Then refills the queues.

        The clients are frozen during the step, so that some queues have new messages before any consumer reconnects.
        """
        self.at_risk |= {message.id for message in self.clients.acknowledged[self.first_at_risk:]}
        self.first_at_risk = None
        self.cluster.printed = ""
        steps.record("freeze the clients")
        self.clients.process.send_signal(signal.SIGSTOP)
        yield
        master = self.cluster.master()
        early = [self.send_directly(master, refill) for refill in BEFORE_RECONNECT for _ in range(refill.count)]
        self.clients.acknowledged += early
        steps.record("thaw the clients")
        self.clients.process.send_signal(signal.SIGCONT)

        # The consumers have reconnected when they receive the end of the queue that has grown beyond their old position.
        beyond_old_position = early[BEFORE_RECONNECT[0].count - 1]
        self.clients.wait_for(self.consumers, [beyond_old_position], DELIVERY_TIMEOUT)
        time.sleep(4)
        late = []
        for refill in AFTER_RECONNECT:
            late += self.clients.send(refill.label, refill.queue_id, refill.count)

        # A queue with fewer new messages must deliver them without the help of further messages.
        self.wait_for_refills(early + late)
        self.send_to_each_queue("refill", 2 * LOST)

    def wait_for_refills(self, messages):
        managed = [consumer for consumer in self.consumers if consumer != "broadcast"]
        if self.clients.wait_for(managed, messages, DELIVERY_TIMEOUT):
            return
        for consumer in managed:
            if missing := self.clients.missing(consumer, messages):
                self.findings.append(f"{consumer} has not received {describe(missing)} within {DELIVERY_TIMEOUT} s")

    def send_directly(self, master, refill):
        """Sends one message without the Java producer, and returns it when it is acknowledged."""
        message = Acknowledged(uuid.uuid4().hex.upper(), refill.label)
        fields = {"producerGroup": "producer", "topic": TOPIC, "defaultTopic": "TBW102", "defaultTopicQueueNums": QUEUES,
                  "queueId": refill.queue_id, "sysFlag": 0, "bornTimestamp": int(time.time() * 1000), "flag": 0,
                  "properties": properties({"UNIQ_KEY": message.id, "WAIT": "true"})}

        def is_acknowledged():
            response = pair.ask(master.node.address, SEND_MESSAGE, fields, refill.label.encode())
            return response is not None and response.code == 0

        assert nodes.until(60, is_acknowledged, 0.5), f"{master} accepts no message"
        steps.record(f"  sent {message.label} {message.id}")
        return message

    def read_log(self, topic, messages):
        """Reads the topic from its start with a new consumer group, until it has the messages. Returns the group."""
        self.log_readers += 1
        reader = f"from-first-{self.log_readers}"
        self.clients.execute(f"start {reader} from-first {topic}")
        self.clients.wait_for([reader], messages, DELIVERY_TIMEOUT)
        self.clients.execute(f"stop {reader}")
        if missing := self.clients.missing(reader, messages):
            self.findings.append(f"the topic {topic} lacks {describe(missing)}")
        return reader

    def judge(self, procedure):
        """Ends a procedure: sends new messages, waits for all messages, and prints the verdict."""
        newest = self.send_to_each_queue("after")
        acknowledged = list(self.clients.acknowledged)
        reader = self.read_log(TOPIC, [message for message in acknowledged if message.id not in self.at_risk])

        unjudged = acknowledged[self.first_unjudged:]
        self.first_unjudged = len(acknowledged)
        lost = [message for message in self.clients.missing(reader, unjudged) if message.id in self.at_risk]
        expected = [message for message in unjudged if message not in lost]
        is_shorter = any(message.label == "to-be-lost" for message in unjudged)
        if is_shorter and not lost:
            self.findings.append("the log has not become shorter, so the scenario tests less than it should")

        self.wait_for_deliveries(expected, newest, is_shorter)
        for consumer in self.consumers:
            self.judge_consumer(consumer, expected, is_shorter)

        repeats = ", ".join(f"{consumer} {self.clients.repeats(consumer)}" for consumer in self.consumers)
        self.report(procedure, f"{len(unjudged)} acknowledged, {len(lost)} lost as documented; repeats so far: {repeats}")

    def wait_for_deliveries(self, expected, newest, is_shorter):
        def has_arrived(consumer):
            # A consumer that has skipped messages was given its time in `wait_for_refills`.
            is_settled = is_shorter and (consumer == "broadcast" or self.findings)
            return not self.clients.missing(consumer, newest if is_settled else expected)

        nodes.until(DELIVERY_TIMEOUT, lambda: all(map(has_arrived, self.consumers)), 0.3)

    def judge_consumer(self, consumer, expected, is_shorter):
        missing = self.clients.missing(consumer, expected)
        if not missing:
            return
        text = f"{consumer} lacks {len(missing)} messages: {describe(missing)}"

        # A broadcasting consumer stores its own offsets. It may skip messages below its old position, if the operator is told.
        is_stalled = any(message.label == "after" for message in missing)
        if consumer != "broadcast" or not is_shorter or is_stalled:
            self.findings.append(text)
            return
        advisers = []
        if "broadcast" in self.cluster.printed:
            advisers.append("the command")
        if "log-shortened" in self.cluster.doctor():
            advisers.append("the doctor")
        if advisers:
            self.notes.append(f"{text} (advice from {' and '.join(advisers)})")
        else:
            self.findings.append(f"{text}, and neither the command nor the doctor has advice")

    def report(self, procedure, summary):
        verdict = "FAILED" if self.findings else "ok"
        lines = [f"{verdict} {self.name}: {procedure}: {summary}"]
        lines += [f"    finding: {finding}" for finding in self.findings]
        lines += [f"    note: {note}" for note in self.notes]
        steps.record("\n".join(lines))
        print("\n".join(lines))
        self.has_failed |= bool(self.findings)
        self.findings = []
        self.notes = []
