"""Apache's Python SDK against the gRPC address ENDPOINTS. Prints one "ok" or "not ok" line for each assertion.

Topics and groups are created with remoting requests to the brokers in MASTERS.
"""
import json
import os
import random
import socket
import struct
import sys
import threading
import time
import zlib
from concurrent.futures import ThreadPoolExecutor

from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, Message, MessageListener, Producer,
                      PushConsumer, SimpleConsumer, TransactionChecker, TransactionResolution)
from rocketmq.grpc_protocol import FilterType

RUN = f"{int(time.time() * 1000) & 0xFFFFFF:x}"
# Limit for every wait, in seconds. It is far above the expected times, because the machine may be busy.
PATIENCE = 90
failed = False
producer = None
MASTERS = os.environ["MASTERS"].split()
# For assertions that time a receive, which asks only one broker, or that ask the broker directly.
LAST_MASTER = MASTERS[-1]
# A simple consumer waits once for each queue of an empty broker before it asks the next broker.
QUEUES = 4 if len(MASTERS) == 1 else 1


def check(title, body):
    global failed
    try:
        body()
        print(f"ok {title}", flush=True)
    except Exception as e:
        failed = True
        print(f"not ok {title}: {type(e).__name__} {' '.join(str(e).split())}", flush=True)


def expect(actual, expected, what="got"):
    assert actual == expected, f"{what} {actual!r}, expected {expected!r}"


def expect_error(code, call, *args):
    try:
        call(*args)
    except Exception as e:
        expect(getattr(e, "code", None), code, f"{e}: code")
    else:
        raise AssertionError(f"no error, expected code {code}")


def until(what, condition):
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, f"not within {PATIENCE} s: {what}"
        time.sleep(0.02)


def together(*calls):
    """Runs the calls at the same time and waits for all."""
    with ThreadPoolExecutor(len(calls)) as pool:
        for future in [pool.submit(call) for call in calls]:
            future.result()


# ---- administration ----

def remoting(address, code, fields, body=b""):
    """Sends one remoting request on a connection of its own. Returns the ext fields and the body of the answer."""
    header = json.dumps({"code": code, "language": "JAVA", "version": 407, "opaque": 1, "flag": 0, "extFields": fields}).encode()
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 10) as connection, connection.makefile("rb") as reader:
        connection.sendall(struct.pack(">II", 4 + len(header) + len(body), len(header)) + header + body)
        length, header_length = struct.unpack(">II", reader.read(8))
        header_length &= 0xFFFFFF
        answer = json.loads(reader.read(header_length))
        assert answer["code"] == 0, f"request {code}: code {answer['code']}, {answer.get('remark')}"
        return answer.get("extFields") or {}, reader.read(length - 4 - header_length)


def topic(stem, kind="NORMAL", queues=QUEUES, brokers=MASTERS):
    name = f"SDK_PYTHON_{stem}_{RUN}"
    for broker in brokers:
        remoting(broker, 17, {
            "topic": name, "defaultTopic": "TBW102", "readQueueNums": queues, "writeQueueNums": queues, "perm": 6,
            "topicFilterType": "SINGLE_TAG", "topicSysFlag": 0, "order": False, "attributes": f"+message.type={kind}"})
    return name


def group(stem, **settings):
    name = f"SDK_PYTHON_{stem}_{RUN}"
    for broker in MASTERS:
        remoting(broker, 200, {}, json.dumps({
            "groupName": name, "consumeEnable": True, "consumeFromMinEnable": True, "consumeBroadcastEnable": True,
            "consumeMessageOrderly": False, "retryQueueNums": 1, "retryMaxTimes": 16, "brokerId": 0, "whichBrokerWhenConsumeSlowly": 1,
            "notifyConsumerIdsChangedEnable": True, **settings}).encode())
    return name


# ---- clients ----

def client():
    return ClientConfiguration(os.environ["ENDPOINTS"], Credentials())


def message(topic_name, body, tag=None, keys=(), properties=None, **more):
    m = Message()
    m.topic = topic_name
    m.body = body if isinstance(body, bytes) else body.encode()
    if tag:
        m.tag = tag
    for key in keys:
        m.keys = key  # the setter adds a key
    for key, value in (properties or {}).items():
        m.add_property(key, value)
    for name, value in more.items():
        setattr(m, name, value)
    return m


def send(*args, **more):
    return producer.send(message(*args, **more))


def simple(consumer_group, topic_name, expression=None, await_duration=5):
    consumer = SimpleConsumer(client(), consumer_group, {topic_name: expression or FilterExpression()}, await_duration)
    consumer.startup()
    # startup() returns before the server has answered the settings, and Apache rejects requests that come earlier.
    assert consumer._init_settings_event.wait(PATIENCE), "no settings from the server"
    return consumer


def take(consumer, count, batch=16):
    """Receives and acknowledges messages until `count` have arrived. Returns them with the time of their arrival."""
    got = []

    def receive():
        for m in consumer.receive(batch, 30):
            m.at = time.time()
            got.append(m)
            consumer.ack(m)
        return len(got) >= count
    until(f"{count} messages", receive)
    return got


def push(consumer_group, topic_name, consume):
    listener = type("Listener", (MessageListener,), {"consume": lambda self, m: consume(m)})()
    PushConsumer(client(), consumer_group, listener, {topic_name: FilterExpression()}).startup()


def text(m):
    return m.body.decode()


def texts(messages):
    return sorted(map(text, messages))


def numbers(count, stem=""):
    return [f"{stem}{i:02}" for i in range(count)]


# ---- areas, which run at the same time ----

def sending():
    name = topic("all")
    binary = bytes((i * 7 + (i >> 8)) & 255 for i in range(1 << 20))
    receipts, got = [], []

    def sends():
        futures = [producer.send_async(message(name, body)) for body in numbers(20)]
        receipts.extend(future.result(PATIENCE) for future in futures)
        receipts.append(send(name, binary, "TagA", ["key1", "key2"], {"colour": "blue", "名": "值 ="}))
        expect(len({r.message_id for r in receipts}), 21, "ids")
        assert all(r.offset >= 0 for r in receipts), "offsets"
    check("send: every receipt has an id of its own and an offset", sends)
    consumer = simple(group("all"), name)

    def receives():
        got.extend(take(consumer, 21))
        expect(sorted(m.message_id for m in got), sorted(r.message_id for r in receipts))
        assert all(m.delivery_attempt == 1 and not m.corrupted and m.topic == name for m in got), "attempt, digest or topic"
    check("simple consumer: receives every message once", receives)

    def content():
        m = next(m for m in got if m.message_id == receipts[20].message_id)
        assert m.body == binary, "body"
        expect((m.tag, m.keys), ("TagA", {"key1", "key2"}))
        expect((m.properties.get("colour"), m.properties.get("名")), ("blue", "值 ="))
        assert abs(m.born_timestamp / 1000 - m.at) < PATIENCE, f"born at {m.born_timestamp}"
    check("simple consumer: binary body, tag, keys and properties are unchanged", content)
    check("simple consumer: nothing is left after the acknowledgements", lambda: expect(texts(consumer.receive(16, 10)), []))
    check("simple consumer: an invisible time below 10 s is rejected with code 40011", lambda: expect_error(40011, consumer.receive, 1, 5))


def compressed():
    name = topic("zip")
    consumer = simple(group("zip"), name)

    def body():
        long = "消息 0123456789 " * 500
        remoting(LAST_MASTER, 10, {
            "producerGroup": "SDK_PYTHON", "topic": name, "defaultTopic": "TBW102", "defaultTopicQueueNums": 4, "queueId": 0,
            "sysFlag": 1, "bornTimestamp": int(time.time() * 1000), "flag": 0, "reconsumeTimes": 0, "unitMode": False, "batch": False,
            "properties": f"UNIQ_KEY\x01{random.getrandbits(128):032X}\x02TAGS\x01T\x02"}, zlib.compress(long.encode()))
        m, = take(consumer, 1)
        expect((text(m), m.tag, m.corrupted), (long, "T", False))
    check("simple consumer: reads a compressed message of a 4.x client", body)


def waiting():
    name = topic("waiting", brokers=[LAST_MASTER])
    consumer = simple(group("waiting"), name, await_duration=15)

    def wakes():
        sent = []
        timer = threading.Timer(1, lambda: (sent.append(time.monotonic()), send(name, "hello")))
        timer.start()
        got = consumer.receive(1, 10)
        expect(texts(got), ["hello"])
        took = time.monotonic() - sent[0]
        assert took < 10, f"took {took} s"
        consumer.ack(got[0])
    check("simple consumer: a waiting request is answered when a message arrives", wakes)


def empty():
    consumer = simple(group("empty"), topic("empty"))

    def waits():
        begin = time.monotonic()
        expect(consumer.receive(16, 10), [])
        took = time.monotonic() - begin
        assert took > 3, f"took {took} s"
    check("simple consumer: an empty topic gives an empty list after the polling time", waits)


def refusals():
    name = topic("types")

    def refused(reason, *args, **more):
        try:
            send(*args, **more)
        except Exception as e:
            assert reason in str(e), e
        else:
            raise AssertionError("accepted")

    def types():
        refused("not match", name, "x", message_group="g")
        refused("not match", name, "x", delivery_timestamp=int(time.time()) + 5)
    check("send: an unknown topic is rejected", lambda: refused("failed to fetch topic", f"SDK_PYTHON_unknown_{RUN}", "x"))
    check("send: a topic for normal messages accepts no other type", types)


def redelivery():
    name = topic("again", brokers=[LAST_MASTER])
    consumer = simple(group("again"), name)
    for body in ["acked", "expiring", "shortened", "extended"]:
        send(name, body)
    first, again, bodies = {}, {}, []
    begin = time.time()

    def receive_first():
        first.update((text(m), m) for m in consumer.receive(16, 10))
        return len(first) == 4
    until("4 messages", receive_first)
    handle = first["extended"].receipt_handle
    consumer.ack(first["acked"])
    changed = time.time()
    consumer.change_invisible_duration(first["shortened"], 2)
    consumer.change_invisible_duration(first["extended"], 15)

    def renewed():
        assert first["extended"].receipt_handle not in ("", handle), "same handle"
    check("change of the invisible time: the answer has a new receipt handle", renewed)

    def receive_again():
        messages, at = consumer.receive(16, 30), time.time()
        for m in messages:
            m.at = at
            bodies.append(text(m))
            again[text(m)] = m
            if text(m) != "expiring":
                consumer.ack(m)
        return "extended" in again
    until("3 messages again", receive_again)

    def timely():
        expect(sorted(bodies), ["expiring", "extended", "shortened"])
        assert again["shortened"].at <= again["expiring"].at, "the shortened time had no effect"
        for body, since, seconds in [("shortened", changed, 2), ("expiring", begin, 10), ("extended", changed, 15)]:
            after = again[body].at - since
            assert after >= seconds - 0.1, f"{body}: after {after} s"
    check("redelivery: once after the invisible time, also after a changed one, and never after an acknowledgement", timely)

    def attempts():
        for body in bodies:
            expect((again[body].message_id, again[body].delivery_attempt), (first[body].message_id, 2), body)
    check("redelivery: same id, delivery attempt 2", attempts)
    check("acknowledgement: an expired receipt handle is rejected with code 40013", lambda: expect_error(40013, consumer.ack, first["expiring"]))
    check("acknowledgement: the handle of the second delivery is accepted", lambda: consumer.ack(again["expiring"]))


def filters():
    name = topic("filters")
    for i in range(12):
        send(name, f"{'ABC'[i % 3]}{i % 10}", "ABC"[i % 3], properties={"size": str(i)})

    def filtered(stem, expression, expected):
        consumer = simple(group(stem), name, expression)
        expect(texts(take(consumer, len(expected))), expected)
        expect(texts(consumer.receive(16, 10)), [])
    sql = FilterExpression("size BETWEEN 3 AND 8 AND TAGS <> 'C'", FilterType.SQL)
    together(
        lambda: check("filter: tags A || B", lambda: filtered("tags", FilterExpression("A || B"), "A0 A3 A6 A9 B0 B1 B4 B7".split())),
        lambda: check("filter: SQL92 on a property and the tag", lambda: filtered("sql", sql, "A3 A6 B4 B7".split())))


def send_groups(name):
    for i in numbers(10):
        for message_group in "xyz":
            send(name, message_group + i, message_group=message_group)


def expect_groups(messages):
    for message_group in "xyz":
        expect([text(m) for m in messages if m.message_group == message_group], numbers(10, message_group))


def fifo():
    name = topic("fifo", "FIFO")
    consumer = simple(group("fifo", consumeMessageOrderly=True), name)

    def ordered():
        send_groups(name)
        expect_groups(take(consumer, 30, 4))
    check("FIFO: a simple consumer receives each message group in order", ordered)


def fifo_lock():
    name = topic("lock", "FIFO", 1, brokers=[LAST_MASTER])
    consumer = simple(group("lock", consumeMessageOrderly=True), name)

    def locked():
        for body in ["first", "second"]:
            send(name, body, message_group="g")
        first, = consumer.receive(1, 30)
        expect(text(first), "first")
        expect(texts(consumer.receive(1, 30)), [])
        consumer.ack(first)
        expect(texts(take(consumer, 1)), ["second"])
    check("FIFO: the next message of a group waits for the acknowledgement", locked)


def delay():
    name = topic("delay", "DELAY", brokers=[LAST_MASTER])
    consumer = simple(group("delay"), name)

    def never_early():
        now = int(time.time())  # this SDK takes whole seconds
        for seconds in [5, 2, 3]:
            send(name, str(now + seconds), delivery_timestamp=now + seconds)
        got = take(consumer, 3)
        expect(texts(got), [str(now + seconds) for seconds in [2, 3, 5]])
        for m in got:
            assert m.at >= int(text(m)), f"{int(text(m)) - m.at} s early"
    check("delay: no message arrives before its time", never_early)


def recall():
    name = topic("recall", "DELAY")
    consumer = simple(group("recall"), name)

    def recalled():
        now = int(time.time())
        receipt = send(name, "recalled", delivery_timestamp=now + 5)
        send(name, "kept", delivery_timestamp=now + 7)
        expect(producer.recall_message(name, receipt.recall_handle), receipt.message_id)
        expect(texts(take(consumer, 1)), ["kept"])
    check("delay: a recalled message is not delivered", recalled)


def transactions():
    name = topic("trans", "TRANSACTION")
    answers = {"undecided, to commit": TransactionResolution.COMMIT, "undecided, to roll back": TransactionResolution.ROLLBACK}
    asked = set()

    class Checker(TransactionChecker):
        def check(self, m):
            asked.add(text(m))
            return answers.get(text(m), TransactionResolution.TRANSACTION_RESOLUTION_UNSPECIFIED)
    sender = Producer(client(), [name], Checker())
    sender.startup()

    def half(body):
        transaction = sender.begin_transaction()
        sender.send(message(name, body, body.split(",")[0]), transaction)
        return transaction

    def decided():
        consumer = simple(group("decided"), name, FilterExpression("kept || dropped"))
        kept, dropped = half("kept"), half("dropped")
        expect(texts(consumer.receive(16, 10)), [])
        dropped.rollback()
        kept.commit()
        expect(texts(take(consumer, 1)), ["kept"])
        expect(texts(consumer.receive(16, 10)), [])

    def undecided():
        consumer = simple(group("undecided"), name, FilterExpression("undecided"))
        for body in answers:
            half(body)
        got = take(consumer, 1)
        until("both checks", lambda: asked.issuperset(answers))
        # Apache delivers the message twice if the next check comes before it has stored the decision.
        got += consumer.receive(16, 10)
        expect(set(texts(got)), {"undecided, to commit"})
    together(
        lambda: check("transaction: a message arrives after its commit, and not after a rollback", decided),
        lambda: check("transaction: the broker asks the producer about undecided messages", undecided))


def pushing():
    name = topic("push")
    attempts = {}

    def consume(m):
        attempts.setdefault(text(m), []).append(m.delivery_attempt)
        return ConsumeResult.FAILURE if text(m) == "07" and m.delivery_attempt == 1 else ConsumeResult.SUCCESS
    push(group("push"), name, consume)

    def received():
        for body in numbers(30):
            send(name, body)
        until("30 messages, one of them twice", lambda: len(attempts) == 30 and len(attempts["07"]) == 2)
        expect(attempts, {body: [1, 2] if body == "07" else [1] for body in numbers(30)})
    check("push consumer: receives every message, and a failed one again", received)


def dead_letter():
    name = topic("dead", brokers=[LAST_MASTER])
    group_name = group("dead", retryMaxTimes=1)
    attempts = []

    def consume(m):
        attempts.append(m.delivery_attempt)
        return ConsumeResult.FAILURE
    push(group_name, name, consume)

    def dead():
        try:
            return remoting(LAST_MASTER, 30, {"topic": f"%DLQ%{group_name}", "queueId": 0})[0]["offset"] == "1"
        except AssertionError:  # the topic does not exist yet
            return False

    def buried():
        send(name, "x")
        until("a message in the dead-letter topic", dead)
        expect(attempts, [1, 2])
    check("push consumer: a message that always fails goes to the dead-letter topic", buried)


def push_fifo():
    name = topic("pushfifo", "FIFO")
    got, failures = [], []

    def consume(m):
        time.sleep(random.random() / 100)
        if text(m) == "y03" and not failures:
            failures.append(m)
            return ConsumeResult.FAILURE
        got.append(m)
        return ConsumeResult.SUCCESS
    push(group("pushfifo", consumeMessageOrderly=True), name, consume)

    def ordered():
        send_groups(name)
        until("30 messages", lambda: len(got) >= 30)
        expect(len(failures), 1, "failures")
        expect_groups(got)
    check("push consumer: receives each message group in order, also after a failure", ordered)


def area(run):
    try:
        run()
    except Exception as e:
        error = e

        def fail():
            raise error
        check(f'the rest of "{run.__name__}"', fail)


def main():
    global producer
    producer = Producer(client())
    producer.startup()
    areas = [sending, compressed, waiting, empty, refusals, redelivery, filters, fifo, fifo_lock, delay, recall, transactions, pushing,
             dead_letter, push_fifo]
    together(*[lambda run=run: area(run) for run in areas])
    producer.shutdown()


area(main)
sys.stdout.flush()
os._exit(failed)  # does not wait for the threads of the other clients
