"""A simple consumer of the topic Orders, with the input and output of App.java. Arguments: ADDRESS GROUP."""
import os
import sys
import threading

from rocketmq import ClientConfiguration, Credentials, FilterExpression, SimpleConsumer
from rocketmq.v5.exception import InternalErrorException


def receive(consumer):
    try:
        return consumer.receive(32, 30) or []
    except InternalErrorException as error:
        # Apache's proxy can get the first receive of a member before it has stored its settings.
        if 'because "settings" is null' in str(error):
            return []
        raise


def start():
    """Returns the event that stops the new member."""
    consumer = SimpleConsumer(ClientConfiguration(sys.argv[1], Credentials(), request_timeout=20), sys.argv[2], {"Orders": FilterExpression()}, await_duration=5)
    consumer.startup()
    stopped = threading.Event()

    def consume():
        while not stopped.is_set():
            for message in receive(consumer):
                os.write(1, b"@" + message.body + b"\n")
                consumer.ack(message)
        consumer.shutdown()

    threading.Thread(target=consume).start()
    return stopped


members = [start()]
os.write(1, b"@started\n")
for line in sys.stdin:
    if line.strip() == "join":
        members.append(start())
    else:
        members.pop().set()
