"""A cluster of rmq with the messages that restores and mirrors copy to each release."""
import subprocess
from dataclasses import replace

import nodes
from nodes import RMQ, WORK
from writing.messages import LARGE, Message, samples, store
from writing.release import PORTS, QUEUES

BACKUP_TOPIC = "Saved"
WAITING_LEVEL = 2
WAITING_MS = 5000


class Source:
    def __init__(self, mirrored_topics):
        self.names = nodes.name_server(next(PORTS)).start(RMQ)
        self.broker = nodes.broker(self.names, next(PORTS)).start(RMQ)
        self.rmq("cluster", "health", "--wait", "60s", "--brokers", 1)
        # The stored messages by topic.
        self.messages = {topic: self.fill(topic) for topic in [*mirrored_topics, BACKUP_TOPIC]}

        waiting = Message(b"waiting", "reminder", ("later",), {"region": "west"}, flag=3)
        waiting, _ = store(self.broker.address, BACKUP_TOPIC, waiting, DELAY=WAITING_LEVEL)
        self.messages[BACKUP_TOPIC].append(replace(waiting, delay=WAITING_MS))
        self.backup = WORK / "saved.rmq"
        self.rmq("backup", "create", self.backup, "--topic", BACKUP_TOPIC)

    def rmq(self, *words):
        done = subprocess.run([RMQ, *map(str, words), "-n", str(self.names)], capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    def fill(self, topic):
        self.rmq("topic", "create", topic, "--queues", QUEUES)
        stored = []
        for number, sample in enumerate(samples() + samples(LARGE)[:4]):
            # The last messages have been retried.
            attempts = 2 if number >= 14 else 0
            message = replace(sample, queue=number % QUEUES, offset=number // QUEUES, flag=number, attempts=attempts)
            message = replace(message, keys=tuple(f"{key}-{number}" for key in message.keys))
            stored.append(store(self.broker.address, topic, message)[0])
        return stored
