"""Takes orders, bills each of them once, and cancels those that are not paid within 30 minutes."""

import logging
import os
import time
from collections.abc import Callable
from threading import Event, Thread

from rocketmq import (
    ClientConfiguration,
    Credentials,
    FilterExpression,
    Message,
    Producer,
    SimpleConsumer,
)

PAYMENT_SECONDS = 30 * 60
ATTEMPTS = 5

log = logging.getLogger(__name__)


class OrderService:
    def __init__(self) -> None:
        """Connects to the gRPC endpoint in RMQ_GRPC_ENDPOINT."""
        self.client = ClientConfiguration(os.environ["RMQ_GRPC_ENDPOINT"], Credentials())
        # A real service keeps these in its database.
        self.billed: set[str] = set()
        self.paid: set[str] = set()
        self.closing = Event()

        self.producer = Producer(self.client, ["Orders", "Timeouts", "Invoices", "Cancellations"])
        self.producer.startup()
        self.threads = [
            Thread(target=self.consume, args=("billing", "Orders", self.bill)),
            Thread(target=self.consume, args=("cancelling", "Timeouts", self.cancel_unless_paid)),
        ]
        for thread in self.threads:
            thread.start()

    def place(self, order: str) -> None:
        self.send("Timeouts", order, due=int(time.time()) + PAYMENT_SECONDS)
        self.send("Orders", order)

    def pay(self, order: str) -> None:
        self.paid.add(order)

    def bill(self, order: str) -> None:
        # RocketMQ delivers a message at least once, so the same order can arrive again.
        if order not in self.billed:
            self.send("Invoices", order)
            self.billed.add(order)

    def cancel_unless_paid(self, order: str) -> None:
        if order not in self.paid:
            self.send("Cancellations", order)

    def send(self, topic: str, order: str, due: int | None = None) -> None:
        """Sends a message, and tries again after a pause if the broker is busy."""
        for attempt in range(1, ATTEMPTS + 1):
            message = Message()
            message.topic, message.keys, message.body = topic, order, order.encode()
            if due is not None:
                message.delivery_timestamp = due
            try:
                self.producer.send(message)
            except Exception:
                if attempt == ATTEMPTS:
                    raise
                time.sleep(0.1 * attempt)
            else:
                return

    def consume(self, group: str, topic: str, handle: Callable[[str], None]) -> None:
        consumer = SimpleConsumer(self.client, group, {topic: FilterExpression()}, await_duration=5)
        consumer.startup()
        while not self.closing.is_set():
            try:
                for message in consumer.receive(16, 30):
                    handle(message.body.decode())
                    consumer.ack(message)
            except Exception:
                log.exception("the messages come again in 30 s")
                time.sleep(1)
        consumer.shutdown()

    def close(self) -> None:
        self.closing.set()
        for thread in self.threads:
            thread.join()
        self.producer.shutdown()
