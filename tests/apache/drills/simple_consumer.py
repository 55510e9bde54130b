"""A simple consumer of the topic Orders, with the input and output of App.java. Arguments: ADDRESS GROUP."""
import os
import sys
import threading

from rocketmq import ClientConfiguration, Credentials, FilterExpression, SimpleConsumer


def start():
    """Returns the event that stops the new member."""
    consumer = SimpleConsumer(ClientConfiguration(sys.argv[1], Credentials(), request_timeout=20), sys.argv[2], {"Orders": FilterExpression()}, await_duration=5)
    consumer.startup()
    stopped = threading.Event()

    def consume():
        while not stopped.is_set():
            for message in consumer.receive(32, 30) or []:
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
