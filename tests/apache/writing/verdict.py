"""Compares the messages that a way has written with those that the Java client receives."""
from collections import Counter, defaultdict

from nodes import until
from writing.messages import TAG, now

DELIVERY_SECONDS = 15
# The broker adds a message to its index a moment after it has added the message to its queue.
INDEX_SECONDS = 1
# A batch of copies has one time of birth.
BORN_SPREAD_MS = 1000
# Properties that brokers and clients add for their own use.
BOOKKEEPING = {
    "CLUSTER", "WAIT", "MIN_OFFSET", "MAX_OFFSET", "MSG_REGION", "TRACE_ON", "UNIQ_KEY", "ORIGIN_MESSAGE_ID", "RMQ_ORIGIN",
    "DELAY", "REAL_TOPIC", "REAL_QID", "TRAN_MSG", "PGROUP", "__transactionId__",
    "TIMER_DELAY_MS", "TIMER_DELIVER_MS", "TIMER_OUT_MS", "TIMER_ENQUEUE_MS", "TIMER_DEQUEUE_MS",
}


def short(value):
    text = repr(value)
    return text if len(text) <= 100 else f"{text[:100]}..."


def field_differences(topic, sent, received, began):
    properties = {name: value for name, value in received.properties.items() if name not in BOOKKEEPING}
    found = received._replace(properties=properties)._asdict()
    expected = {"topic": topic, "id": sent.id, "queue": sent.queue, "offset": sent.offset, "flag": sent.flag,
                "attempts": sent.attempts, "properties": sent.all_properties()}
    for name, value in expected.items():
        if value is not None and found[name] != value:
            yield f"{name}: {short(found[name])}, not {short(value)}"

    for name, value in received.properties.items():
        if name in BOOKKEEPING and "\1" in value:
            yield f"{name} has swallowed another property: {short(value)}"
    if "UNIQ_KEY" not in received.properties:
        yield "UNIQ_KEY is missing"
    if sent.is_copy and "RMQ_ORIGIN" not in received.properties:
        yield "RMQ_ORIGIN is missing"

    if sent.born is None and not began <= received.born <= now():
        yield f"born at {received.born}, but sent after {began}"
    if sent.born is not None and abs(received.born - sent.born) >= BORN_SPREAD_MS:
        yield f"born at {received.born}, not at {sent.born}"
    if sent.delay and received.stored - received.born < sent.delay:
        yield f"delivered after {received.stored - received.born} ms, before its delay of {sent.delay} ms"


def order_differences(expected, received):
    places = {message.body: message for message in received}
    sequences = defaultdict(list)
    for message in expected:
        if message.sequence and message.body in places:
            sequences[message.sequence].append(places[message.body])

    for name, messages in sequences.items():
        offsets = [message.offset for message in messages]
        if len({message.queue for message in messages}) > 1:
            yield f"the messages of {name} are in several queues"
        elif offsets != sorted(offsets):
            yield f"the messages of {name} have the offsets {offsets}"


def search_differences(release, topic, expected):
    """The broker filters by tag, and finds by key, with what it has understood of the properties."""
    tagged = {message.body for message in expected if message.tag == TAG}
    found = {message.body for message in release.pull(topic, TAG)}
    if found != tagged:
        yield f"a consumer of the tag gets {len(found)} messages, not {len(tagged)}"

    keys = [(key, message.body) for message in expected for key in message.keys]

    def missed_keys():
        return [key for key, body in keys if body not in [message.body for message in release.query(topic, key)]]

    if not until(INDEX_SECONDS, lambda: not missed_keys(), 0.5):
        yield f"the index lacks {len(missed_keys())} of {len(keys)} keys"


def differences(release, topic, expected, began):
    """Yields a line for each difference. `began` is the time in ms at which the way has started."""
    until(DELIVERY_SECONDS, lambda: len(release.pull(topic)) >= len(expected), 0.2)
    received = release.pull(topic)

    wanted = Counter(message.body for message in expected)
    arrived = Counter(message.body for message in received)
    for body in wanted - arrived:
        yield f"{short(body)} has not arrived"
    for body in arrived - wanted:
        yield f"{short(body)} has arrived {arrived[body]} times, not {wanted[body]}"

    by_body = {message.body: message for message in expected}
    for message in received:
        if message.body in by_body:
            for line in field_differences(topic, by_body[message.body], message, began):
                yield f"{short(message.body[:16])}: {line}"
    yield from order_differences(expected, received)
    yield from search_differences(release, topic, expected)
