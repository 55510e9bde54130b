"""Apache's C++ client, which the Python package `rocketmq` contains, with the name server at NAMESRV_ADDR."""
import os
import time

from rocketmq.client import Message, Producer, PullConsumer, PushConsumer

RUN = f"cpp{os.getpid()}"
PATIENCE = 90


def started(client):
    client.set_namesrv_addr(os.environ["NAMESRV_ADDR"])
    client.start()
    return client


def message(topic, body, tag="A"):
    new = Message(RUN + topic)
    new.set_body(body)
    new.set_tags(tag)
    new.set_keys("key")
    new.set_property("shop", "eu")
    return new


def check(title, found, expected):
    end = time.monotonic() + PATIENCE
    while found() != expected and time.monotonic() < end:
        time.sleep(0.2)
    print(f"ok {title}" if found() == expected else f"not ok {title}: {str(found())[:200]}", flush=True)


def listening(topic, expression="*", **options):
    consumer, bodies = PushConsumer(RUN + topic, **options), []
    consumer.subscribe(RUN + topic, lambda received: bodies.append(received.body), expression)
    clients.append(started(consumer))
    return bodies


producer = started(Producer(RUN, timeout=20_000))
clients = []
large = b"compressed " * 1000
for body, tag in ((b"one", "A"), (b"other", "B"), (large, "A")):
    producer.send_sync(message("Single", body, tag))
producer.send_oneway(message("Single", b"oneway"))
producer.send_sync(message("Batch", b"0"))
producer.send_batch([message("Batch", b"%d" % number) for number in (1, 2, 3)])
for number in range(20):
    producer.send_orderly(message("Ordered", b"%d" % number), 1)

single, batch, ordered = listening("Single", "A"), listening("Batch"), listening("Ordered", orderly=True)
check("push: small, compressed and one-way messages with the tag", lambda: sorted(single), [large, b"one", b"oneway"])
check("batch: each message arrives", lambda: sorted(batch), [b"0", b"1", b"2", b"3"])
check("ordered: one queue keeps its order", lambda: ordered, [b"%d" % number for number in range(20)])
clients.append(started(PullConsumer(RUN + "Pull")))
pulled = [(one.body, one.tags, one.keys, one.get_property("shop")) for one in clients[-1].pull(RUN + "Single", "B")]
check("pull: body, tag, key and property", lambda: pulled, [(b"other", b"B", b"key", b"eu")])
# The threads of the library can hang when Python ends in order.
os._exit(0)
