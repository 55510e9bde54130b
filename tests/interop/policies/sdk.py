"""A producer and simple consumers of Apache's Python SDK that obey the commands of clients.py, which describes them."""
import os
import sys
import threading
import time

from rocketmq import (
    ClientConfiguration,
    Credentials,
    FilterExpression,
    Message,
    Producer,
    SimpleConsumer,
)

CONFIGURATION = ClientConfiguration(os.environ["ENDPOINTS"], Credentials())
# The shortest time that brokers accept, in seconds.
INVISIBLE = 10
members = {}
producer = Producer(CONFIGURATION)


def report(*words):
    os.write(1, (" ".join(words) + "\n").encode())


class Member(threading.Thread):
    def __init__(self, name, group, topic, tags):
        super().__init__(name=name, daemon=True)
        self.is_leaving = False
        self.consumer = SimpleConsumer(CONFIGURATION, group, {topic: FilterExpression(tags)}, 5)
        self.consumer.startup()
        self.start()

    def run(self):
        while not self.is_leaving:
            try:
                for message in self.consumer.receive(16, INVISIBLE) or []:
                    self.consume(message)
            except Exception as error:  # noqa: BLE001 (the SDK has no common class for its errors)
                print(self.name, error, file=sys.stderr)
                time.sleep(0.2)

    def consume(self, message):
        body = message.body.decode().strip()
        if body.startswith("fails-until-") and int(body.split("-")[2]) > time.time() * 1000:
            report("@failed", self.name, body)
        else:
            report("@got", self.name, body)
            self.consumer.ack(message)

    def leave(self):
        self.is_leaving = True
        self.join()
        self.consumer.shutdown()


def obey(number, command, *words):
    try:
        if command == "join":
            name, _, group, topic, tags = words
            members[name] = Member(name, group, topic, tags)
        elif command == "leave":
            members.pop(words[0]).leave()
        else:
            message = Message()
            message.topic, body, message.tag, _ = words
            message.body = body.encode()
            producer.send(message)
        report("@done", number)
    except Exception as error:  # noqa: BLE001
        report("@error", number, *str(error).split())


producer.startup()
for line in sys.stdin:
    threading.Thread(target=obey, args=line.rstrip("\n").split("\t"), daemon=True).start()
# The threads of the SDK would keep the process alive.
os._exit(0)
