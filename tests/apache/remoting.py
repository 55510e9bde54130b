"""A remoting client that sends exactly what it is told to, and decodes every field of the answer."""
import json
import re
import socket
import struct
import zlib
from typing import NamedTuple

LANGUAGES = {"JAVA": 0, "CPP": 1, "PYTHON": 3, "GO": 9}
TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\]]|[^\s{}\[\]:,"]+')


class Client(NamedTuple):
    language: str = "JAVA"
    version: int = 407
    is_binary: bool = False


class Answer(NamedTuple):
    code: int
    remark: str
    fields: dict
    body: bytes


class Reader:
    def __init__(self, data):
        self.data, self.at = data, 0

    def numbers(self, layout):
        values = struct.unpack_from(">" + layout, self.data, self.at)
        self.at += struct.calcsize(">" + layout)
        return values

    def sized(self, layout):
        return self.numbers(f"{self.numbers(layout)[0]}s")[0]

    def __bool__(self):
        return self.at < len(self.data)


def sized(layout, data):
    return struct.pack(">" + layout, len(data)) + data


class Connection:
    def __init__(self, address, client=None, timeout=40):
        self.socket, self.client, self.opaque = socket.create_connection(address, timeout), client or Client(), 0
        self.stream = self.socket.makefile("rb")

    def close(self):
        self.stream.close()
        self.socket.close()

    def call(self, code, fields=None, body=b""):
        fields = {key: value if isinstance(value, str) else json.dumps(value) for key, value in (fields or {}).items() if value is not None}
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        language, version, is_binary = self.client
        # The binary header has 16 bits for the code.
        is_binary &= code < 1 << 15
        self.opaque += 1
        if is_binary:
            pairs = b"".join(sized("h", key.encode()) + sized("i", value.encode()) for key, value in fields.items())
            head = struct.pack(">hbhiii", code, LANGUAGES[language], version, self.opaque, 0, 0) + sized("i", pairs)
        else:
            head = json.dumps({"code": code, "language": language, "version": version, "opaque": self.opaque, "flag": 0, "extFields": fields}).encode()
        self.socket.sendall(sized("i", struct.pack(">i", is_binary << 24 | len(head)) + head + body))
        while True:
            opaque, flag, answer = self.read()
            if flag & 1 and opaque == self.opaque:
                return answer

    def read(self):
        if len(start := self.stream.read(8)) < 8:
            raise ConnectionError("closed")
        length, mark = struct.unpack(">ii", start)
        head = self.stream.read(mark & 0xFFFFFF)
        body = self.stream.read(length - 4 - len(head))
        if mark >> 24 == 0:
            head = json.loads(head)
            return head["opaque"], head["flag"], Answer(head["code"], head.get("remark") or "", head.get("extFields") or {}, body)
        head, fields = Reader(head), {}
        code, _, _, opaque, flag = head.numbers("hbhii")
        remark, pairs = head.sized("i").decode(), Reader(head.sized("i"))
        while pairs:
            key = pairs.sized("h").decode()
            fields[key] = pairs.sized("i").decode()
        return opaque, flag, Answer(code, remark, fields, body)


def properties(pairs):
    return "".join(f"{name}\1{value}\2" for name, value in pairs.items())


def batch(messages):
    records = (struct.pack(">iii", 0, 0, 0) + sized("i", body) + sized("H", properties(pairs).encode()) for pairs, body in messages)
    return b"".join(struct.pack(">i", 4 + len(record)) + record for record in records)


def records(body):
    reader, found = Reader(body), []
    while reader:
        names = ("magic", "crc", "queue", "flag", "offset", "physical", "sysFlag", "born")
        record = dict(zip(names, reader.numbers("4xiiiiqqiq")))
        reader.numbers("20x" if record["sysFlag"] & 16 else "8x")
        record |= zip(("stored", "attempts", "half"), reader.numbers("q20xiq" if record["sysFlag"] & 32 else "q8xiq"))
        record |= {"body": zlib.crc32(reader.sized("i")), "topic": reader.sized("B").decode()}
        record["properties"] = dict(pair.split("\1", 1) for pair in reader.sized("H").decode().split("\2") if "\1" in pair)
        found.append(record)
    return found


def fastjson(body):
    """Decodes JSON whose keys can be numbers and objects."""
    tokens = iter(TOKEN.findall(body.decode()))

    def value(token):
        if token == "[":
            return [value(item) for item in iter(tokens.__next__, "]")]
        if token == "{":
            return {key(value(name)): value(next(tokens)) for name in iter(tokens.__next__, "}")}
        return json.loads(token)

    def key(name):
        return "/".join(str(part) for _, part in sorted(name.items())) if isinstance(name, dict) else str(name)

    return value(next(tokens))


def topic_fields(topic, queues, kind=None):
    return {"topic": topic, "defaultTopic": "TBW102", "readQueueNums": queues, "writeQueueNums": queues, "perm": 6,
            "topicFilterType": "SINGLE_TAG", "topicSysFlag": 0, "order": False, "attributes": kind and f"+message.type={kind}"}
