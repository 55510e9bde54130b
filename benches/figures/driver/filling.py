"""Fills topics over one connection."""

import json
import socket
import struct
import time
from collections.abc import Iterable

from .processes import Failure


def frame(code: int, fields: dict[str, object], body: bytes = b"") -> bytes:
    texts = {name: str(value) for name, value in fields.items()}
    header = json.dumps({"code": code, "language": "JAVA", "version": 407, "opaque": 1, "flag": 0, "extFields": texts})
    return struct.pack(">II", 4 + len(header) + len(body), len(header)) + header.encode() + body


def send(topic: str, queue: int, body: bytes) -> bytes:
    fields: dict[str, object] = {"producerGroup": "P", "topic": topic, "queueId": queue, "sysFlag": 0, "flag": 0}
    fields |= {"defaultTopic": "TBW102", "defaultTopicQueueNums": 4, "bornTimestamp": int(time.time() * 1000)}
    return frame(10, fields, body)


def ask(address: str, batches: Iterable[list[bytes]]) -> None:
    """Sends the frames of each batch at once, and checks their answers."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), 60) as connection, connection.makefile("rb") as answers:
        for frames in batches:
            connection.sendall(b"".join(frames))
            for _ in frames:
                length, header_length = struct.unpack(">II", answers.read(8))
                answer = json.loads(answers.read(length - 4)[:header_length])
                if answer["code"] != 0:
                    raise Failure(f"filling: {answer}")


def fill(address: str, topics: list[str]) -> None:
    """Gives four queues of each topic five messages and an offset. A command for each topic would take minutes."""

    def frames_for(topic: str) -> list[bytes]:
        # The first offset of an operator would wait for a save of all offsets.
        commit = {"consumerGroup": "billing", "topic": topic, "commitOffset": 2, "isProgress": "true"}
        sends = [send(topic, queue, b"m" * 128) for queue in range(4)] * 5
        return sends + [frame(15, {**commit, "queueId": queue}) for queue in range(4)]

    ask(address, map(frames_for, topics))
