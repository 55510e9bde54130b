"""The messages that the ways write, and what a consumer must receive for each."""
import json
import time
import uuid
import zlib
from dataclasses import dataclass, field, replace

from remoting import Connection, properties

TAG = "paid"
SEND = 10
COMPRESSED = 1
# Producers compress a body from this length on.
LARGE = 4096


@dataclass(frozen=True)
class Message:
    """A field that is None may have any value. The body identifies the message within its topic."""

    body: bytes
    tag: str | None = None
    keys: tuple[str, ...] = ()
    # The properties of the application, and those that the way must add.
    properties: dict[str, str] = field(default_factory=dict)
    flag: int = 0
    attempts: int = 0
    id: str | None = None
    queue: int | None = None
    offset: int | None = None
    # The time of birth in ms, if it lies before the run of the way.
    born: int | None = None
    # The shortest time in ms between birth and delivery.
    delay: int = 0
    # Messages with the same value must arrive in one queue, in their order.
    sequence: str | None = None
    # Whether the message must name its original in the property RMQ_ORIGIN.
    is_copy: bool = False

    def all_properties(self):
        """Without the id. A consumer sees an absent tag or key as an absent property."""
        named = {"TAGS": self.tag, "KEYS": " ".join(self.keys)}
        return {name: value for name, value in named.items() if value} | self.properties

    def as_input(self):
        """A line for `rmq produce --input jsonl`."""
        return json.dumps({"bodyHex": self.body.hex(), "tag": self.tag, "keys": self.keys, "properties": self.properties}) + "\n"


def now():
    return time.time_ns() // 1_000_000


def samples(padding=0):
    """The id, the tag, the keys and a user property each come last in the properties of some message."""
    shapes = [
        Message(b"bare"),
        Message(b"tagged", TAG),
        Message(b"keyed", keys=("order", "customer")),
        Message(b"full", TAG, ("invoice",), {"amount": "12.50", "region": "north"}),
        Message("\u8ba2\u5355 \u00e9".encode(), "\u5df2\u4ed8", ("\u952e",), {"\u5730\u533a": '\u5317 "a=b" \\ \U0001f600'}),
        Message(bytes(range(256)), properties={"a": "1"}),
    ]
    messages = []
    for number, shape in enumerate(shapes * 2):
        body = shape.body + b" %d" % number + b"." * padding
        messages.append(replace(shape, body=body, keys=tuple(f"{key}-{number}" for key in shape.keys)))
    return messages


def store(address, topic, message, **instructions):
    """Sends a message as a Java producer does, without rmq. Returns the stored message and its offset id."""
    message = replace(message, id=uuid.uuid4().hex.upper(), born=now(), queue=message.queue or 0)
    is_large = len(message.body) >= LARGE
    fields = {
        "producerGroup": "shop",
        "topic": topic,
        "defaultTopic": "TBW102",
        "defaultTopicQueueNums": 1,
        "queueId": message.queue,
        "sysFlag": COMPRESSED if is_large else 0,
        "bornTimestamp": message.born,
        "flag": message.flag,
        "reconsumeTimes": message.attempts,
        "properties": properties(message.all_properties() | {"UNIQ_KEY": message.id} | instructions),
    }

    connection = Connection(address)
    answer = connection.call(SEND, fields, zlib.compress(message.body) if is_large else message.body)
    connection.close()
    assert answer.code == 0, answer
    return message, answer.fields["msgId"]
