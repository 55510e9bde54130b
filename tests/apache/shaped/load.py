"""Makes one application send all kinds of messages during one condition, and records the calls."""
import itertools
import random
import threading
import time
from dataclasses import dataclass

from .application import Call
from .sdks import CONSUMERS, TOPIC_TYPES

# The message groups and lite topics that get messages in all conditions. They are spread over both masters.
STEADY_KEYS = [f"steady-{number}" for number in range(4)]
# The average seconds between two messages of a kind, or of a key.
INTERVALS = {"normal": 1, "delay": 6, "committed": 6, "open": 4, "fifo": 3, "lite": 3}
DELAY_SECONDS = 3
NEW_LITE_TOPICS = 4
BACKLOG = 5


@dataclass
class Message:
    id: str
    kind: str
    key: str | None
    call: Call


@dataclass
class Delivery:
    """An acknowledged message that a consumer must receive, from the time `due` on."""
    consumer: str
    message: Message
    due: float
    arrivals: list

    @property
    def wait(self):
        return max(0, self.arrivals[0] - self.due) if self.arrivals else float("inf")


def subscribe_to_steady_keys(application):
    for consumer, key in itertools.product(application.sdk.lite_consumers, STEADY_KEYS):
        application.require("subscribe", application.sdk.resource(consumer), key)


class Load:
    def __init__(self, application, condition):
        self.application = application
        self.sdk = application.sdk
        self.condition = condition
        self.numbers = itertools.count()
        # The messages of each key are in the order of their sends.
        self.messages = []
        # The call for each consumer and new lite topic.
        self.subscriptions = {}
        self.threads = []
        self.stopping = threading.Event()

    def start(self):
        for kind in "normal", "delay", "committed", "open":
            self.spawn(self.keep_sending, kind, None)
        for key in STEADY_KEYS:
            self.spawn(self.keep_sending, "fifo", key)
            if self.sdk.lite_consumers:
                self.spawn(self.keep_sending, "lite", key)

    def spawn(self, function, *arguments):
        thread = threading.Thread(target=function, args=arguments, daemon=True)
        thread.start()
        self.threads.append(thread)

    def join(self):
        for thread in self.threads:
            thread.join()

    def keep_sending(self, kind, key, slowdown=1):
        self.send(kind, key)
        while not self.stopping.wait(slowdown * INTERVALS[kind] * random.uniform(0.5, 1.5)):
            self.send(kind, key)

    def send(self, kind, key):
        message_id = f"{self.condition}-{next(self.numbers)}"
        words = [kind, self.sdk.resource(TOPIC_TYPES[kind]), message_id]
        if key:
            words.append(key)
        if kind == "delay":
            words.append(str(int(time.time()) + DELAY_SECONDS))
        call = self.application.call(*words)
        self.messages.append(Message(message_id, kind, key, call))
        return call

    def add_lite_topics(self):
        if self.sdk.lite_consumers:
            for number in range(NEW_LITE_TOPICS):
                self.spawn(self.add_lite_topic, f"new-{self.condition}-{number}")

    def add_lite_topic(self, name):
        # A wrong order shows only if several messages wait.
        for _ in range(BACKLOG):
            if self.send("lite", name).error:
                break
        for consumer in self.sdk.lite_consumers:
            self.subscriptions[consumer, name] = self.application.call("subscribe", self.sdk.resource(consumer), name)
        self.keep_sending("lite", name, slowdown=4)

    def deliveries(self):
        """Returns the expected deliveries, with their arrivals so far."""
        expected = []
        for consumer, message in itertools.product(self.sdk.consumers, self.messages):
            if message.call.error or TOPIC_TYPES[message.kind] not in CONSUMERS[consumer]:
                continue
            due = message.call.ended
            if subscription := self.subscriptions.get((consumer, message.key)):
                if subscription.error:
                    continue
                due = max(due, subscription.ended + self.sdk.subscription_delay)
            expected.append(Delivery(consumer, message, due, list(self.application.arrivals(consumer, message.id))))
        return expected

    def has_arrived(self):
        return all(delivery.arrivals for delivery in self.deliveries())
