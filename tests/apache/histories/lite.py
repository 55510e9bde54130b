"""Histories of lite topics. Apache serves them only through a separate proxy."""
from . import calls
from .history import Each

PARTS_OF_HANDLE = ("message_id", "receipt_handle", "lite_topic")
NAMES = ["a", "b", "session-3", "user_4"]


class LiteCalls(calls.Calls):
    ports = ("grpc_proxy",)
    consumer_types = ("LITE_PUSH_CONSUMER",)

    def begin_lite(self, queues: int, model: str = "Shared") -> None:
        self.model = model
        self.added: set[str] = set()
        attributes = {"+lite.bind.topic": self.topic, "+lite.sub.model": model}
        self.begin(queues, "LITE", consumeMessageOrderly=True, attributes=attributes)

    def handle(self, *messages: dict) -> dict:
        return {name: Each(message["system_properties"][name] for message in messages) for name in PARTS_OF_HANDLE}

    def subscribe(self, action: str, names: list[str], limits: dict | None = None, **more: object) -> None:
        # No SDK adds a name that it has. In an exclusive group, Apache then delivers it even after its removal.
        if self.model == "Exclusive" and action == "PARTIAL_ADD":
            names = [name for name in names if name not in self.added]
        self.added.update(names)
        request = self.names | {"action": action, "lite_topic_set": names} | more
        self.rpc("SyncLiteSubscription", request, limits=limits, note=f"{action} {more or ''}".strip(), changes=True)

    def drain(self, note: str) -> None:
        """Compares what arrives in each name. The order among names is each server's choice."""

        def receive_all(side: int) -> dict:
            got = []
            while messages := self.invoke(side, "ReceiveMessage", self.wish()).get("messages"):
                got += messages
                entries = [message["system_properties"] for message in messages]
                self.invoke(side, "AckMessage", self.names | {"entries": entries})
            got.sort(key=lambda message: message["system_properties"]["lite_topic"])
            return calls.comparable({"messages": got})

        self.compare(self.port, "ReceiveMessage", note, next(self.both(receive_all)))


class Subscribing(LiteCalls):
    def run(self) -> None:
        self.begin_lite(self.pick(1, 4), self.pick("Shared", "Exclusive"))
        bad_sends = {"lite_topic": ["", " ", "a b", "a$b", "n" * 64, "n" * 65, None], "message_group": ["g"]}
        bad_subscriptions = {"topic": [{"name": self.unknown}], "group": [{"name": self.unknown}], "lite_topic_set": [[], ["n" * 64]]}
        for _ in range(3):
            # Apache goes on delivering a name that had messages when its subscription ended, so nothing waits here.
            action = self.pick("PARTIAL_ADD", "PARTIAL_REMOVE", "COMPLETE_ADD", "COMPLETE_REMOVE")
            self.subscribe(action, self.random.sample(NAMES, self.pick(1, 2, 4)), bad_subscriptions)
            self.steps(8, lambda: self.send(bad_sends, lite_topic=self.pick(*NAMES)))
            if self.chance(0.5):
                self.subscribe("PARTIAL_ADD", [self.pick(*NAMES)])
            self.drain("subscribed")


class Starting(LiteCalls):
    def run(self) -> None:
        self.begin_lite(1)
        self.steps(6, lambda: self.send(lite_topic="a"))
        self.await_end(self.topic, 0, self.sent)
        starts = [{"policy": "LAST"}, {"policy": "MIN"}, {"policy": "MAX"}, {"offset": 2}, {"offset": 5}, {"tail_n": 2}]
        for _ in range(3):
            start = self.pick(*starts)
            self.subscribe("PARTIAL_ADD", ["a"], offset_option=start)
            self.send(lite_topic="a")
            self.drain(f"from {start}")
            self.subscribe("PARTIAL_REMOVE", ["a"])


class Repeating(LiteCalls):
    def run(self) -> None:
        self.begin_lite(1)
        self.steps(8, lambda: self.send(lite_topic="a"))
        self.await_end(self.topic, 0, self.sent)
        self.subscribe("PARTIAL_ADD", ["a"])
        for attempt in range(5):
            wish = {"batch_size": 1, "attempt_id": f"attempt-{attempt}", "long_polling_timeout": "10s"}
            for handle in self.receive("lite", **wish):
                if self.chance(0.1):
                    self.receive("blocked")
                self.pick(self.acknowledge, self.acknowledge, self.fail, self.bury)(handle)

    def fail(self, handle: dict) -> None:
        self.hide(handle, "1s")

    def bury(self, handle: dict) -> None:
        attempts = {"delivery_attempt": 3, "max_delivery_attempts": 3}
        self.rpc("ForwardMessageToDeadLetterQueue", self.names | handle | attempts, changes=True)
