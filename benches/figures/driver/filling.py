"""Fills many topics over one connection."""

import json
import socket
import struct
import time

from .processes import Failure


def frame(code: int, fields: dict[str, object], body: bytes = b"") -> bytes:
    texts = {name: str(value) for name, value in fields.items()}
    header = json.dumps({"code": code, "language": "JAVA", "version": 407, "opaque": 1, "flag": 0, "extFields": texts})
    return struct.pack(">II", 4 + len(header) + len(body), len(header)) + header.encode() + body


def fill(address: str, topics: list[str]) -> None:
    """Gives four queues of each topic five messages and an offset. A command for each topic would take minutes."""
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), 60) as connection, connection.makefile("rb") as answers:
        for topic in topics:
            send = {"producerGroup": "P", "topic": topic, "defaultTopic": "TBW102", "defaultTopicQueueNums": 4}
            send |= {"sysFlag": 0, "flag": 0, "bornTimestamp": int(time.time() * 1000)}
            commit = {"consumerGroup": "billing", "topic": topic, "commitOffset": 2}
            frames = [frame(10, {**send, "queueId": queue}, b"m" * 128) for queue in range(4)] * 5
            frames += [frame(15, {**commit, "queueId": queue}) for queue in range(4)]
            connection.sendall(b"".join(frames))
            for _ in frames:
                length, header_length = struct.unpack(">II", answers.read(8))
                answer = json.loads(answers.read(length - 4)[:header_length])
                if answer["code"] != 0:
                    raise Failure(f"filling {topic}: {answer}")
