"""The ways in which rmq writes messages. Each way fills one topic, and returns the messages that must be in it."""
import json
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from writing.messages import LARGE, TAG, Message, samples, store
from writing.release import Release
from writing.source import BACKUP_TOPIC, Source

TIMEOUT_SECONDS = 90
MAX_PROPERTIES_LEN = 32_767


class CommandFailed(Exception):
    pass


def run(command, text=""):
    try:
        done = subprocess.run(list(map(str, command)), input=text, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    except subprocess.TimeoutExpired as error:
        raise CommandFailed(f"no end after {TIMEOUT_SECONDS} s") from error
    if done.returncode != 0:
        raise CommandFailed(f"exit code {done.returncode}: {done.stderr.strip()}")
    return done.stdout


@dataclass(frozen=True)
class Job:
    """One binary writes to one topic of one release."""

    binary: Path
    release: Release
    source: Source
    # Names the topic, and the consumer group if the way needs one.
    name: str

    def rmq(self, *words, text=""):
        output = run([self.binary, *words, "-n", self.release.names, "--timeout", "30s", "--yes", "-o", "jsonl"], text)
        return [json.loads(line) for line in output.splitlines()]

    def produce(self, messages, *options):
        """Returns the messages with the ids and places that the command has printed."""
        text = "".join(message.as_input() for message in messages)
        rows = self.rmq("produce", self.name, "--input", "jsonl", *options, text=text)
        return acknowledged(messages, rows)


def acknowledged(messages, rows):
    places = []
    for row in rows:
        for position, message_id in enumerate(row["msgId"].split(",")):
            places.append({"id": message_id, "queue": row["queueId"], "offset": row["queueOffset"] + position})
    if len(places) != len(messages):
        raise CommandFailed(f"{len(places)} results for {len(messages)} messages")
    return [replace(message, **place) for message, place in zip(messages, places, strict=True)]


def held_back(messages, delay=0):
    """The result of a send has no offset in the topic for a message that waits in an internal queue first."""
    return [replace(message, offset=None, delay=delay) for message in messages]


def single(job):
    message = Message(b"one order", TAG, ("k1", "k2"), {"region": "north"})
    rows = job.rmq("produce", job.name, "one order", "--tag", TAG, "--key", "k1", "--key", "k2", "--property", "region=north")
    return acknowledged([message], rows)


def oneway(job):
    job.rmq("produce", job.name, "--input", "jsonl", "--oneway", text="".join(message.as_input() for message in samples()))
    return samples()


def streamed(job):
    """Without an option, the command chooses the batches."""
    return job.produce(samples())


def batched(job):
    expected = []
    for name, options, shape in [
        ("bare", [], Message(b"")),
        ("tagged", ["--tag", TAG], Message(b"", TAG)),
        ("keyed", ["--key", "k1", "--key", "k2"], Message(b"", keys=("k1", "k2"))),
        ("full", ["--tag", TAG, "--property", "region=north"], Message(b"", TAG, properties={"region": "north"})),
    ]:
        messages = [replace(shape, body=f"{name} {number}".encode()) for number in (1, 2, 3)]
        rows = job.rmq("produce", job.name, f"{name} %i", "--count", 3, "--batch", 2, *options)
        expected += acknowledged(messages, rows)
    return expected


def compressed(job):
    return job.produce(samples(LARGE))


def oversized(job):
    """With the properties of the broker, these are too long. The command may refuse them, but must not lose them."""
    of_id = len("UNIQ_KEY") + 32 + 2
    value = "v" * (MAX_PROPERTIES_LEN - of_id - len("long") - 2)
    messages = [Message(b"%d" % number, properties={"long": value}) for number in (1, 2)]
    try:
        return acknowledged(messages, job.rmq("produce", job.name, "%i", "--count", 2, "--queue", 0, "--property", f"long={value}"))
    except CommandFailed as error:
        if "with code 13:" not in str(error):
            raise
        return []


def in_sequences():
    messages = []
    for number, sample in enumerate(samples()):
        customer = f"customer-{number % 3}"
        messages.append(replace(sample, properties=sample.properties | {"customer": customer}, sequence=customer))
    return messages


def ordered(job):
    return job.produce(in_sequences(), "--hash-key", "%p{customer}")


def grouped(job):
    sent = job.produce(in_sequences(), "--message-group", "%p{customer}")
    return [replace(message, properties=message.properties | {"__SHARDINGKEY": message.sequence}) for message in sent]


def delayed(job):
    return held_back(job.produce(samples(), "--delay-level", 1), delay=1000)


def timed(job):
    # Apache rounds the time of the delivery down to a second.
    return held_back(job.produce(samples(), "--delay", "2s"), delay=1000)


def transaction(job):
    job.produce([Message(b"rolled back")], "--transaction", "rollback", "--group", job.name)
    return held_back(job.produce(samples()[:6], "--transaction", "commit", "--group", job.name))


def resent(job):
    original = Message(b"again " * LARGE, TAG, ("k1", "k2"), {"region": "north"}, flag=5)
    stored, offset_id = store(job.release.broker.address, job.name, original)
    rows = job.rmq("message", "resend", offset_id, "--topic", job.name, "--body", "changed " * LARGE)
    return [stored, *acknowledged([replace(original, body=b"changed " * LARGE)], rows)]


def dead_letters(job):
    expected = []
    for number, sample in enumerate(samples()[:5] + samples(LARGE)[5:6]):
        letter = replace(sample, flag=number, attempts=17, properties=sample.properties | {"RETRY_TOPIC": "Orders"})
        stored, _ = store(job.release.broker.address, f"%DLQ%{job.name}", letter)
        expected.append(replace(stored, attempts=0, born=None, offset=number))
    job.rmq("dlq", "resend", job.name, "--all")
    return expected


def as_copies(messages):
    return [replace(message, is_copy=True) for message in messages]


def restored(job):
    # The second restore must recognize the copies of the first one.
    for _ in range(2):
        job.rmq("backup", "restore", job.source.backup, "--rename", f"{BACKUP_TOPIC}={job.name}")
    return as_copies(job.source.messages[BACKUP_TOPIC])


def mirrored(job):
    clusters = ["--from", job.source.names, "--to", job.release.names]
    run([job.binary, "mirror", *clusters, "--topic", job.name, "--finish", "--idle", "100ms", "--timeout", "30s", "--yes"])
    return as_copies(job.source.messages[job.name])


def library_program(binary):
    """Where Cargo puts examples/sending.rs."""
    return binary.parent / "examples/sending"


def library(job):
    run([library_program(job.binary), job.release.names, job.name])
    return [
        Message(b"single", TAG, properties={"region": "north"}, flag=7),
        Message(b"large " * 1000, TAG),
        Message(b"batch 1", TAG, sequence="batch"),
        Message(b"batch 2", keys=("order-2",), flag=8, sequence="batch"),
        Message(b"batch 3", properties={"region": "south"}, sequence="batch"),
        Message(b"placed", keys=("order-4",), sequence="order-4"),
        Message(b"shipped", keys=("order-4",), sequence="order-4"),
        Message(b"oneway"),
        Message(b"delayed", delay=1000),
    ]


class Way(NamedTuple):
    write: Callable[[Job], list[Message]]
    # The first release that supports the way.
    since: str = "4.2.0"
    # The topics that the way needs, as formats for the name of the job. The consumer reads the first.
    topics: tuple[str, ...] = ("{}",)
    # Whether a fault in this way can make the broker lose later messages of other topics.
    runs_last: bool = False

    @property
    def name(self):
        return self.write.__name__.replace("_", "-")


WAYS = [
    Way(single),
    Way(oneway),
    Way(streamed),
    Way(batched),
    Way(compressed),
    Way(ordered),
    Way(grouped),
    Way(delayed),
    Way(timed, since="5.0.0"),
    Way(transaction),
    Way(resent),
    Way(dead_letters, topics=("%RETRY%{}", "%DLQ%{}")),
    Way(restored),
    Way(mirrored),
    Way(library),
    Way(oversized, runs_last=True),
]
