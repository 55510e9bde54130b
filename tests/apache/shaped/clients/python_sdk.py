"""Executes the commands of application.py with the Python SDK."""
import os
import sys
import threading
import time

import rocketmq

CONFIGURATION = rocketmq.ClientConfiguration(os.environ["ENDPOINTS"], rocketmq.Credentials())
AWAIT_SECONDS = 5
INVISIBLE_SECONDS = 15
BATCH = 16


def report(*words):
    os.write(1, (" ".join(words) + "\n").encode())


class Checker(rocketmq.TransactionChecker):
    def check(self, message):
        return rocketmq.TransactionResolution.COMMIT


class Listener(rocketmq.MessageListener):
    def __init__(self, group):
        self.group = group

    def consume(self, message):
        report("@got", self.group, message.body.decode())
        return rocketmq.ConsumeResult.SUCCESS


def keep_receiving(group, consumer):
    while True:
        try:
            for message in consumer.receive(BATCH, INVISIBLE_SECONDS) or []:
                report("@got", group, message.body.decode())
                consumer.ack(message)
        except Exception as error:  # noqa: BLE001 (the SDK has no common class for its errors)
            report(group, *str(error).split())
            time.sleep(0.2)


class Application:
    def __init__(self):
        self.producer = None
        self.consumers = {}

    def answer(self, number, command, *arguments):
        try:
            self.execute(command, arguments)
            report("@done", number)
        except Exception as error:  # noqa: BLE001 (the SDK has no common class for its errors)
            # After a failed start, an error in the SDK's clean-up hides the cause.
            cause = f"after {error.__context__!r}" if error.__context__ else ""
            report("@error", number, type(error).__name__, *f"{error} {cause}".split())

    def execute(self, command, arguments):
        match command:
            case "producer":
                self.producer = rocketmq.Producer(CONFIGURATION, arguments, Checker())
                self.producer.startup()
            case "push" | "simple" | "lite-push" | "lite-simple":
                self.start_consumer(command, *arguments)
            case "subscribe":
                group, name = arguments
                self.consumers[group].subscribe_lite(name)
            case _:
                self.send(command, *arguments)

    def start_consumer(self, kind, group, *topics):
        filters = {topic: rocketmq.FilterExpression() for topic in topics}
        match kind:
            case "push":
                consumer = rocketmq.PushConsumer(CONFIGURATION, group, Listener(group), filters)
            case "simple":
                consumer = rocketmq.SimpleConsumer(CONFIGURATION, group, filters, AWAIT_SECONDS)
            case "lite-push":
                consumer = rocketmq.LitePushConsumer(CONFIGURATION, group, topics[0], Listener(group))
            case "lite-simple":
                consumer = rocketmq.LiteSimpleConsumer(topics[0], CONFIGURATION, group, AWAIT_SECONDS)
        consumer.startup()
        self.consumers[group] = consumer
        if kind.endswith("simple"):
            threading.Thread(target=keep_receiving, args=(group, consumer)).start()

    def send(self, kind, topic, body, detail=None):
        message = rocketmq.Message()
        message.topic = topic
        message.body = body.encode()
        transaction = None
        match kind:
            case "fifo":
                message.message_group = detail
            case "lite":
                message.lite_topic = detail
            case "delay":
                message.delivery_timestamp = int(detail)
            case "open" | "committed":
                transaction = self.producer.begin_transaction()
        self.producer.send(message, transaction)
        if kind == "committed":
            transaction.commit()


application = Application()
for line in sys.stdin:
    threading.Thread(target=application.answer, args=line.split()).start()
# The threads of the SDK would keep the process alive.
os._exit(0)
