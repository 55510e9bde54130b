"""Reads and writes the tables of a server directly, so that no check depends on the commands under test."""
import base64
import hmac
import json
import re
import threading
from enum import IntEnum

from remoting import Connection, fastjson, records


class Code(IntEnum):
    PULL = 11
    COMMIT_OFFSET = 15
    CREATE_TOPIC = 17
    TOPICS = 21
    SET_BROKER_CONFIG = 25
    BROKER_CONFIG = 26
    STATUS = 28
    MAX_OFFSET = 30
    OFFSETS = 43
    CREATE_ACCOUNT = 50
    PUT_KV = 100
    GET_KV = 101
    ROUTE = 105
    CLUSTER = 106
    CREATE_GROUP = 200
    GROUPS = 201
    WIPE_WRITE = 205
    DELETE_GROUP = 207
    DELETE_TOPIC = 215
    DELETE_ROUTE = 216
    NAMESRV_CONFIG = 319
    CONSUME_MODES = 402
    SET_COLD_LIMIT = 2001
    COLD_LIMITS = 2003
    CREATE_USER = 3001
    GET_USER = 3004
    CREATE_POLICY = 3006
    GET_POLICY = 3009


PULL_HAS_SUBSCRIPTION = 4
# Apache 5.5 logs an exception if a request for topics or groups names no page.
PAGE_SIZE = 10_000
NUMBER_AS_KEY = re.compile(rb"(?<=[{,])\s*(\d+):")


class Server:
    """A connection that threads can share. It signs its requests if it has an account."""

    def __init__(self, node, name=None, account=None):
        self.node = node
        self.name = name
        self.account = account
        self.lock = threading.Lock()
        self.connection = Connection(node.address)

    def ask(self, code, body=b"", **fields):
        """Returns the answer, even if it is an error."""
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        fields = {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in fields.items() if value is not None}
        if self.account:
            fields["AccessKey"] = self.account.name
            content = "".join(fields[key] for key in sorted(fields)).encode() + body
            fields["Signature"] = base64.b64encode(hmac.digest(self.account.secret.encode(), content, "sha1")).decode()
        with self.lock:
            try:
                return self.connection.call(code, fields, body)
            except ConnectionError:
                # Servers close a connection that was idle for two minutes.
                self.connection = Connection(self.node.address)
                return self.connection.call(code, fields, body)

    def call(self, code, body=b"", **fields):
        answer = self.ask(code, body, **fields)
        assert answer.code == 0, f"{self.node} rejects {code.name}: {answer.remark}"
        return answer

    def route(self, topic):
        """Returns the entry of each broker in the route."""
        answer = self.ask(Code.ROUTE, topic=topic)
        return fastjson(answer.body)["queueDatas"] if answer.code == 0 else []

    def table(self, code, **fields):
        """Decodes a large answer faster than `fastjson` does."""
        return json.loads(NUMBER_AS_KEY.sub(rb'"\1":', self.call(code, **fields).body))

    def topics(self):
        return self.table(Code.TOPICS, topicSeq=0, maxTopicNum=PAGE_SIZE)["topicConfigTable"]

    def groups(self):
        return self.table(Code.GROUPS, groupSeq=0, maxGroupNum=PAGE_SIZE)["subscriptionGroupTable"]

    def offsets(self, group, topic):
        """Returns the committed offsets in the order of the queues."""
        table = self.table(Code.OFFSETS)["offsetTable"]
        return [offset for _, offset in sorted(table.get(f"{topic}@{group}", {}).items())]

    def commit(self, group, topic, queue_id, offset):
        self.call(Code.COMMIT_OFFSET, consumerGroup=group, topic=topic, queueId=queue_id, commitOffset=offset)

    def end(self, topic, queue_id):
        return int(self.call(Code.MAX_OFFSET, topic=topic, queueId=queue_id).fields["offset"])

    def queue_messages(self, topic, queue_id):
        # Apache 5.5.1 lets only its own consumer group read a retry topic.
        group = topic.removeprefix("%RETRY%") if topic.startswith("%RETRY%") else "TOOLS_CONSUMER"
        found = []
        offset = 0
        while True:
            answer = self.ask(Code.PULL, consumerGroup=group, topic=topic, queueId=queue_id, queueOffset=offset,
                              maxMsgNums=32, sysFlag=PULL_HAS_SUBSCRIPTION, commitOffset=0, suspendTimeoutMillis=0,
                              subscription="*", subVersion=0, expressionType="TAG")
            if answer.code != 0:
                return found
            found += records(answer.body)
            offset = answer.fields["nextBeginOffset"]

    def messages(self, topic):
        queues = self.topics().get(topic, {}).get("readQueueNums", 0)
        return [message for queue_id in range(queues) for message in self.queue_messages(topic, queue_id)]
