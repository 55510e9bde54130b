"""Controls a process that has one producer and all consumers of an SDK, and records what its consumers receive.

The process reads lines `NUMBER COMMAND ARGUMENT...`, and executes each on a thread of its own:

    producer TOPIC...                                   start the producer
    push|simple|lite-push|lite-simple GROUP TOPIC...    start a consumer
    subscribe GROUP LITE_TOPIC
    normal|committed|open TOPIC ID                      send a message whose body is ID
    fifo|lite TOPIC ID KEY                              KEY is the message group or the lite topic
    delay TOPIC ID UNIX_SECONDS

It answers `@done NUMBER` or `@error NUMBER TEXT`, and prints `@got GROUP ID` for each delivery.
"""
import itertools
import os
import queue
import subprocess
import threading
import time
from collections import defaultdict
from dataclasses import dataclass

from .sdks import CONSUMERS

CALL_TIMEOUT = 40


@dataclass
class Call:
    began: float
    ended: float
    error: str | None


class Application:
    def __init__(self, sdk, command, endpoints, folder):
        self.sdk = sdk
        self.numbers = itertools.count()
        self.answers = {}
        # For each consumer group and message id, the times of the deliveries.
        self.deliveries = defaultdict(dict)
        folder.mkdir()
        self.log = (folder / "calls.log").open("ab", buffering=0)
        # Each SDK finds the folder of its log in another way.
        homes = {"HOME": folder, "user.home": folder, "_JAVA_OPTIONS": f"-Duser.home={folder}"}
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True,
                                        env=os.environ | homes | {"ENDPOINTS": endpoints})
        threading.Thread(target=self.read_output, daemon=True).start()

    def start_clients(self):
        producer = ["producer", *map(self.sdk.resource, self.sdk.topic_types)]
        # A new JVM can spend the whole timeout of its first request on loading classes.
        if self.call(*producer).error:
            self.require(*producer)
        for consumer in self.sdk.consumers:
            topics = map(self.sdk.resource, CONSUMERS[consumer])
            self.require(consumer.removeprefix("fifo-"), self.sdk.resource(consumer), *topics)

    def require(self, *words):
        error = self.call(*words).error
        assert not error, f"{self.sdk.name}: `{' '.join(words)}` failed: {error}"

    def call(self, *words):
        number = str(next(self.numbers))
        self.answers[number] = queue.SimpleQueue()
        line = " ".join([number, *words]) + "\n"
        self.write_log(line)
        began = time.monotonic()
        try:
            os.write(self.process.stdin.fileno(), line.encode())
            error = self.answers[number].get(timeout=CALL_TIMEOUT)
        except BrokenPipeError:
            error = "the application has ended"
        except queue.Empty:
            error = f"the call did not return in {CALL_TIMEOUT} s"
        return Call(began, time.monotonic(), error)

    def read_output(self):
        for line in self.process.stdout:
            self.write_log(line)
            match line.split():
                case ["@got", group, message_id]:
                    self.deliveries[group].setdefault(message_id, []).append(time.monotonic())
                case ["@done", number]:
                    self.answers[number].put(None)
                case ["@error", number, *text]:
                    self.answers[number].put(" ".join(text))

    def arrivals(self, consumer, message_id):
        return self.deliveries[self.sdk.resource(consumer)].get(message_id, [])

    def write_log(self, line):
        self.log.write(f"{time.strftime('%T')} {line}".encode())

    def stop(self):
        self.process.kill()
        self.process.wait()
