"""noisy.py ENDPOINT GROUP: the load of ../neighbours with the gRPC SDK for Python."""

import sys
import threading
from collections.abc import Callable

from rocketmq import (
    ClientConfiguration,
    Credentials,
    FilterExpression,
    Message,
    Producer,
    SimpleConsumer,
)


def main() -> None:
    client = ClientConfiguration(sys.argv[1], Credentials())
    producer, consumer = Producer(client, ["Flood"]), SimpleConsumer(client, sys.argv[2], {"Replay": FilterExpression()})
    producer.startup()
    consumer.startup()
    counts, lock = {"sent": 0, "received": 0, "failed": 0}, threading.Lock()

    def send() -> int:
        message = Message()
        message.topic, message.body = "Flood", bytes(1024)
        producer.send(message)
        return 1

    def receive() -> int:
        return len([consumer.ack(message) for message in consumer.receive(16, 60)])

    def repeat(name: str, step: Callable[[], int]) -> None:
        while True:
            try:
                key, count = name, step()
            except Exception:  # noqa: BLE001 - the SDK and gRPC have no common type of error
                key, count = "failed", 1
            with lock:
                counts[key] += count

    for arguments in [("sent", send), ("received", receive)] * 4:
        threading.Thread(target=repeat, args=arguments, daemon=True).start()
    for _ in sys.stdin:
        print("counts", *counts.values(), flush=True)


if __name__ == "__main__":
    main()
