"""Histories of gRPC clients. Requests and answers are in the JSON form of protobuf."""
import base64
import queue
import time
from datetime import UTC, datetime

import grpc
from google.protobuf.json_format import MessageToDict, ParseDict
from rocketmq.grpc_protocol import service_pb2, service_pb2_grpc

from . import filters
from .history import NEW_CLIENTS, Diverged, Each, History, own

SDKS = [("JAVA", "5.2.2"), ("JAVA", "5.0.2"), ("GO", "5.1.3"), ("CPP", "5.0.3"), ("PYTHON", "5.1.2")]


def decoded(message):
    return MessageToDict(message, preserving_proto_field_name=True)


def comparable(value):
    """Gives a status the form of a remoting answer, and replaces what each server has of its own."""
    if isinstance(value, list):
        return [comparable(item) for item in value]
    if not isinstance(value, dict):
        return value
    value = {key: "own" if key == "store_timestamp" else item % 100 if key == "port" else comparable(item) for key, item in value.items()}
    if "system_properties" in value:
        value.setdefault("user_properties", {})
    status = value.pop("status", None)
    return value | {"code": status.get("code"), "reason": status.get("message")} if status else value


def in_seconds(seconds):
    return datetime.fromtimestamp(int(time.time()) + seconds, UTC).isoformat()


class Calls(History):
    ports = ("grpc", "grpc_proxy")
    consumer_types = ("SIMPLE_CONSUMER", "PUSH_CONSUMER")

    def begin(self, queues, kind, **group):
        self.client = NEW_CLIENTS[0]
        self.create(queues, kind, **group)
        self.port, self.sdk, self.kind, self.sent = self.pick(*self.ports), self.pick(*SDKS), kind, 0
        self.channels = [grpc.insecure_channel(f"127.0.0.1:{getattr(side, self.port)}") for side in self.sides]
        self.stubs, self.streams = [service_pb2_grpc.MessagingServiceStub(channel) for channel in self.channels], []
        self.names, self.wanted = {"topic": {"name": self.topic}, "group": {"name": self.group}}, {"type": "TAG", "expression": "*"}
        for number in range(queues):
            self.arrange(15, {"consumerGroup": self.group, "topic": self.topic, "queueId": number, "commitOffset": 0})
        endpoints = {"scheme": "IPv4", "addresses": [{"host": "127.0.0.1", "port": Each(getattr(side, self.port) for side in self.sides)}]}
        for name in ("QueryRoute", "QueryAssignment"):
            self.rpc(name, self.names | {"endpoints": endpoints}, limits={"topic": [{"name": self.unknown}, {"name": "a b"}, None]})
        self.introduce("producer", {"client_type": "PRODUCER", "publishing": {"topics": [self.names["topic"]]}})
        subscription = {"group": self.names["group"], "subscriptions": [{"topic": self.names["topic"], "expression": self.wanted}]}
        self.introduce("consumer", {"client_type": self.pick(*self.consumer_types), "subscription": subscription})

    def __exit__(self, *error):
        if hasattr(self, "streams"):
            self.rpc("NotifyClientTermination", self.names)
            for commands, _ in self.streams:
                commands.put(None)
            for channel in self.channels:
                channel.close()
        super().__exit__(*error)

    def metadata(self, role):
        return [("x-mq-client-id", self.prefix + role), ("x-mq-language", self.sdk[0]), ("x-mq-client-version", self.sdk[1]), ("x-mq-protocol", "v2")]

    def introduce(self, role, settings):
        def exchange(side):
            commands = queue.Queue()
            commands.put(ParseDict({"settings": settings | {"request_timeout": "8s"}}, service_pb2.TelemetryCommand()))
            stream = self.stubs[side].Telemetry(iter(commands.get, None), metadata=self.metadata(role), timeout=600)
            self.streams.append((commands, stream))
            return comparable(decoded(next(stream)))
        self.compare(self.port, "Telemetry", role, next(self.both(exchange)))
        self.rpc("Heartbeat", settings | (self.names if role == "consumer" else {}), role=role)

    def invoke(self, side, name, request, role="consumer", deadline=30):
        message = ParseDict(own(request, side), getattr(service_pb2, name + "Request")(), ignore_unknown_fields=True)
        try:
            answer = getattr(self.stubs[side], name)(message, metadata=self.metadata(role), timeout=deadline)
            if name != "ReceiveMessage":
                return decoded(answer)
            parts = [decoded(part) for part in answer]
        except grpc.RpcError as error:
            return {"status": {"code": error.code().name, "message": error.details()}}
        return {"status": parts[0].get("status"), "messages": [part["message"] for part in parts if "message" in part],
                "has_time": any("delivery_timestamp" in part for part in parts)}

    def rpc(self, name, request, *, limits=None, note="", changes=False, **options):
        request = dict(request)
        note = " ".join(filter(None, [note, self.twist(request, limits)]))
        answers, seconds = self.both(lambda side: self.invoke(side, name, request, **options))
        seen = comparable(list(answers))
        if name == "SendMessage" and self.kind in ("DELAY", "TRANSACTION"):
            # The offset is in a topic that all histories share.
            for entry in (entry for one in seen for entry in one.get("entries", [])):
                entry.pop("offset", None)
        self.compare(self.port, name, note, seen, name == "ReceiveMessage" and seconds, (self.sdk, request))
        outcomes = [(one["code"] == "OK", [message["body"] for message in one.get("messages", [])]) for one in seen]
        if changes and outcomes[0] != outcomes[1]:
            raise Diverged
        return answers if outcomes[0][0] else None

    def send(self, limits=None, note="", **system):
        message = {"message_id": f"01{self.random.getrandbits(128):032X}", "message_type": self.kind, "body_encoding": "IDENTITY", "born_host": "shop-1",
                   "born_timestamp": "2023-11-14T22:13:20Z", "tag": self.pick(None, "A", "B", "标签"), "keys": self.pick([], ["k1", "k2"]),
                   "topic": self.names["topic"], "user_properties": filters.user_properties(self.random),
                   "body": base64.b64encode(b"%d" % self.sent).decode()} | system
        note += self.twist(message, limits)
        answers = self.rpc("SendMessage", {"messages": [message | {"system_properties": message}]}, note=note, role="producer", changes=True)
        self.sent += bool(answers)
        return answers

    def wish(self, **more):
        where = {"topic": self.names["topic"], "id": -1, "broker": {"name": "broker-a"}}
        return self.names | {"message_queue": where, "filter_expression": self.wanted, "batch_size": 32, "invisible_duration": "600s", "long_polling_timeout": "5s"} | more

    def receive(self, note="", limits=None, deadline=30, **more):
        answers = self.rpc("ReceiveMessage", self.wish(**more), limits=limits, note=note, changes=True, deadline=deadline)
        return [self.handle(*pair) for pair in zip(*(answer["messages"] for answer in answers))] if answers else []

    def handle(self, *messages):
        return {name: Each(message["system_properties"][name] for message in messages) for name in ("message_id", "receipt_handle")}

    def acknowledge(self, *handles, note=""):
        self.rpc("AckMessage", self.names | {"entries": list(handles)}, note=note, changes=True)

    def hide(self, handle, duration):
        answers = self.rpc("ChangeInvisibleDuration", self.names | handle | {"invisible_duration": duration}, note=duration, changes=True)
        return handle | {"receipt_handle": Each(answer["receipt_handle"] for answer in answers)} if answers else handle


class Normal(Calls):
    def run(self):
        self.begin(1, "NORMAL")
        self.wanted = self.pick(self.wanted, {"type": "TAG", "expression": "A || 标签"}, {"type": "SQL", "expression": filters.condition(self.random, True)})
        limits = {"message_id": ["", " "], "body": [""], "tag": ["", " ", "a|b", "a\tb"], "keys": [[" "], ["a b"]], "born_host": [None], "born_timestamp": [None],
                  "body_encoding": [None], "message_type": [None], "message_group": ["g"], "trace_context": ["00-1-2-01"], "topic": [{"name": self.unknown}],
                  "user_properties": [{"TAGS": "x"}, {"a": ""}, {"a": "x" * 16_000}, {"a": "x" * 16_384}, *({f"p{n}": "1" for n in range(most)} for most in (128, 129))]}
        for _ in range(3):
            self.steps(5, lambda: self.send(limits))
            self.await_end(self.topic, 0, self.sent)
            wishes = {"batch_size": [33], "invisible_duration": [None, "9s", "43200s", "43201s"], "long_polling_timeout": ["0s"], "group": [{"name": "a b"}]}
            for handle in self.receive(limits=wishes, batch_size=self.pick(1, 3, 32)):
                if self.chance(0.3):
                    handle = self.hide(handle, self.pick("900s", "43201s"))
                if self.chance(0.2):
                    self.rpc("ForwardMessageToDeadLetterQueue", self.names | handle | {"delivery_attempt": 3, "max_delivery_attempts": 3}, changes=True)
                else:
                    self.acknowledge(handle)
        self.acknowledge({"message_id": "1", "receipt_handle": "x"}, note="no handle")
        if left := self.receive():
            self.hide(left[0], "1s")
            self.acknowledge(*self.receive("again", long_polling_timeout="20s"), *left[1:])
        deadline = self.pick(3, 10)
        self.receive(f"deadline {deadline}", deadline=deadline, long_polling_timeout=None)


class Ordered(Calls):
    def run(self):
        self.pick(self.placement, self.repetition, self.repetition)()

    def placement(self):
        self.begin(self.pick(2, 5, 8), "FIFO", consumeMessageOrderly=True)
        groups = [self.pick("order-", "订单", "😀") + str(self.random.getrandbits(40)) for _ in range(8)]
        self.steps(25, lambda: self.send({"message_group": ["", " ", "g" * 63, "g" * 64]}, message_group=self.pick(*groups)))

        def drain(side):
            got = []
            while len(got) < self.sent and (messages := self.invoke(side, "ReceiveMessage", self.wish()).get("messages")):
                got += messages
                self.invoke(side, "AckMessage", self.names | {"entries": [message["system_properties"] for message in messages]})
            return comparable({"messages": sorted(got, key=lambda message: message["system_properties"]["message_group"])})
        self.compare(self.port, "ReceiveMessage", "placed", next(self.both(drain)))

    def repetition(self):
        self.begin(1, "FIFO", consumeMessageOrderly=True)
        self.steps(12, lambda: self.send(message_group="account"))
        self.await_end(self.topic, 0, self.sent)
        for attempt in range(5):
            wish = {"batch_size": self.pick(1, 3, 4), "attempt_id": f"attempt-{attempt}"}
            handles = self.receive("in order", **wish)
            if handles and self.chance(0.2):
                handles = self.receive("same attempt", **wish)
            self.random.shuffle(handles)
            for number, handle in enumerate(handles):
                if number and self.chance(0.05):
                    self.receive("blocked")
                if self.chance(0.7):
                    self.acknowledge(handle)
                else:
                    self.hide(handle, "0s")


class Hidden(Calls):
    def run(self):
        self.begin(1, self.pick("DELAY", "TRANSACTION"))
        self.steps(4, self.delay if self.kind == "DELAY" else self.transaction)

    def entry(self, answers, name):
        return {name: Each(answer["entries"][0].get(name) for answer in answers)}

    def arrives(self, note):
        self.acknowledge(*self.receive(note, long_polling_timeout="20s"))

    def delay(self):
        seconds = self.pick(-5, 3, 3, 7200, 7200, 200_000)
        sent = self.send(note=f"in {seconds} s", delivery_timestamp=in_seconds(seconds))
        if sent and seconds > 3:
            self.rpc("RecallMessage", self.names | self.entry(sent, "recall_handle"), limits={"recall_handle": ["x"]}, role="producer")
        elif sent:
            self.arrives("timer")

    def transaction(self):
        recovery = "60s" if self.chance(0.05) else None
        if sent := self.send({"delivery_timestamp": ["2023-11-14T22:13:20Z"]}, orphaned_transaction_recovery_duration=recovery):
            request = self.names | self.entry(sent, "transaction_id") | self.entry(sent, "message_id") | {"resolution": self.pick("COMMIT", "ROLLBACK")}
            ended = self.rpc("EndTransaction", request, limits={"transaction_id": ["", "other"], "source": ["SOURCE_SERVER_CHECK"]}, role="producer", changes=True)
            if ended and request["resolution"] == "COMMIT":
                self.arrives("committed with a recovery time" if recovery else "committed")
