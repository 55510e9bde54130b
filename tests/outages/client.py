"""A producer and a push consumer of the Python SDK with default settings. Argument: ENDPOINT. tests/outages/run describes the output."""
import os
import sys
import time

from rocketmq import (
    ClientConfiguration,
    ConsumeResult,
    Credentials,
    FilterExpression,
    Message,
    MessageListener,
    Producer,
    PushConsumer,
)

TOPIC = "python-plain"


def report(event, number):
    os.write(1, f"@ {event} {TOPIC} {number} {int(time.time() * 1000)}\n".encode())


class Listener(MessageListener):
    def consume(self, message):
        report("received", message.body.decode())
        return ConsumeResult.SUCCESS


configuration = ClientConfiguration(sys.argv[1], Credentials())
PushConsumer(configuration, TOPIC, Listener(), {TOPIC: FilterExpression()}).startup()
producer = Producer(configuration, (TOPIC,))
producer.startup()
number = 0
while True:
    time.sleep(0.1)
    message = Message()
    message.topic, message.body = TOPIC, str(number).encode()
    try:
        producer.send(message)
        report("sent", number)
        number += 1
    except Exception as error:  # noqa: BLE001 - the SDK passes on errors of gRPC and of its own
        report("failed", number)
        print(int(time.time() * 1000), error, file=sys.stderr, flush=True)
