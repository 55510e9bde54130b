"""Histories of remoting producers, and of consumers that pull."""
import re
import threading
import time

from nodes import until
from remoting import batch, properties, records

from . import filters
from .history import INT, LONG, Diverged, Each, History

# All histories share the reply topic, whose offsets agree only if both sides get the replies in one order.
REPLY_TOPIC = threading.Lock()


def java_hash(text):
    value = 0
    for character in text:
        value = (value * 31 + ord(character)) & 0xFFFFFFFF
    return value - (value >> 31 << 32)


def place(answers):
    return Each(int(answer.fields["msgId"][16:32], 16) for answer in answers)


class Messages(History):
    queues = 1

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.stored, self.ends, self.member = [], [0] * self.queues, self.prefix + "@1"

    def message(self):
        pairs = {"UNIQ_KEY": f"AB{self.random.getrandbits(120):030X}", "WAIT": "true"} | filters.user_properties(self.random)
        if self.chance(0.8):
            pairs["TAGS"] = self.pick(*filters.TAGS)
        if self.chance(0.5):
            pairs["KEYS"] = self.pick("k1", "k2", "k1 k2")
        return pairs, self.random.randbytes(self.pick(1, 20, 300))

    def header(self, pairs, queue=0):
        return {"producerGroup": self.prefix + "P", "topic": self.topic, "defaultTopic": "TBW102", "defaultTopicQueueNums": 4, "queueId": queue,
                "sysFlag": 0, "bornTimestamp": 1_700_000_000_000, "flag": self.pick(0, 7), "properties": properties(pairs), "reconsumeTimes": 0,
                "unitMode": False, "maxReconsumeTimes": None, "batch": False}

    def send(self, has_limits=False):
        code, queue, count = self.pick(10, 310, 310, 320), self.random.randrange(self.queues), 1
        pairs, body = self.message()
        fields = self.header(pairs, queue)
        if code == 320:
            count = self.pick(1, 3, 9)
            body = batch([self.message() for _ in range(count)])
            fields |= {"batch": True, "properties": properties({"WAIT": "true"})}
        # Only 4.9 and rmq copy the properties of a batch into each message. Their sum must not fill the answer to a pull.
        limits = {"reconsumeTimes": [None, 3], "unitMode": [None, "0"], "maxReconsumeTimes": [0, INT], "flag": [-1, INT], "queueId": [self.queues, INT],
                  "bornTimestamp": [0, LONG], "topic": ["SCHEDULE_TOPIC_XXXX", "a b", "t" * 256],
                  "properties": [None, properties({"long": "x" * (30_000 // count)}), properties({"long": "x" * 32_768})]}
        note = self.twist(fields, has_limits and limits)
        answers = self.ask(code, fields if code == 10 else dict(zip("abcdefghijklm", fields.values())), body, note=note, changes=True)
        if answers[0].code == 0:
            self.ends[queue] += count
            self.stored.append(place(answers))
            self.await_end(self.topic, queue, self.ends[queue])

    def subscription(self, kind, text):
        tags = [tag.strip() for tag in text.split("||")] if kind == "TAG" and text != "*" else []
        return {"topic": self.topic, "subString": text, "tagsSet": tags, "codeSet": sorted(set(map(java_hash, tags))), "subVersion": 1,
                "expressionType": kind, "classFilterMode": False}

    def filter(self):
        return ("TAG", filters.tags(self.random)) if self.chance(0.6) else ("SQL92", filters.condition(self.random, self.is_five))

    def join(self, kind="TAG", text="*"):
        consumer = {"groupName": self.group, "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING", "unitMode": False,
                    "consumeFromWhere": "CONSUME_FROM_FIRST_OFFSET", "subscriptionDataSet": [self.subscription(kind, text)]}
        self.ask(34, body={"clientID": self.member, "consumerDataSet": [consumer], "producerDataSet": [{"groupName": self.prefix + "P"}]}, changes=True)

    def pull_fields(self, kind="TAG", text="*", **more):
        return {"consumerGroup": self.group, "topic": self.topic, "queueId": 0, "queueOffset": 0, "maxMsgNums": 32, "sysFlag": 4, "commitOffset": 0,
                "suspendTimeoutMillis": 0, "subscription": text, "subVersion": 1, "expressionType": kind} | more


class Pulling(Messages):
    queues = 2

    def run(self):
        if self.client.version >= 435 and self.chance(0.3):
            self.port = "proxy"
        self.create(self.queues)
        self.ask(105, {"topic": self.topic}, port="proxy" if self.port == "proxy" else "namesrv", limits={"topic": [self.unknown]})
        self.join(*self.filter())
        steps = [lambda: self.send(True), self.pull] * 3 + [self.offsets, self.commit, self.locks, self.members]
        self.steps(70, *steps, *([] if self.port == "proxy" else [self.find, self.figures, self.figures]))
        self.ask(11, self.pull_fields(queueOffset=self.ends[0], sysFlag=6, suspendTimeoutMillis=self.pick(1000, 8000)), note="held", waits=True)
        self.ask(35, {"clientID": self.member, "consumerGroup": self.group, "producerGroup": self.pick(None, self.prefix + "P")})
        self.ask(38, {"consumerGroup": self.group}, note="left")

    def queue(self):
        return {"topic": self.topic, "queueId": self.random.randrange(self.queues)}

    def absent(self):
        return {"topic": [self.unknown], "queueId": [-1, self.queues]}

    def pull(self):
        fields = self.pull_fields(*self.filter(), **self.queue(), maxMsgNums=self.pick(1, 3, 32), sysFlag=self.pick(0, 4, 4))
        fields["queueOffset"] = self.random.randint(0, self.ends[fields["queueId"]])
        limits = self.absent() | {"queueOffset": [-1, 100_000, LONG], "maxMsgNums": [1000], "subVersion": [0, 2], "subscription": [None, ""]}
        if self.is_five:
            limits["maxMsgBytes"] = [1, INT]
        self.ask(self.pick(11, 361) if self.is_five else 11, fields, limits=limits)

    def offsets(self):
        code = self.pick(14, 29, 30, 31, 32)
        fields = self.queue() | {"consumerGroup": self.group}
        if code == 29:
            fields |= {"timestamp": self.pick(0, LONG), "boundaryType": self.pick(None, "LOWER", "UPPER") if self.is_five else None}
        note = f"{fields['timestamp']} {fields['boundaryType']}" if code == 29 else ""
        note += "" if self.ends[fields["queueId"]] else "empty"
        self.ask(code, fields, note=note, limits=self.absent() | ({"setZeroIfNotFound": [False]} if code == 14 and self.is_five else {}))

    def commit(self):
        fields = self.queue() | {"consumerGroup": self.group}
        self.ask(15, fields | {"commitOffset": self.random.randint(0, self.ends[fields["queueId"]])}, changes=True)
        # Apache's proxy answers before the broker has the offset.
        until(5, lambda: len({answer.fields.get("offset") for answer in self.arrange(14, fields)}) == 1)

    def locks(self):
        queues = [self.queue() | {"brokerName": "broker-a"} for _ in range(self.pick(1, 2))]
        self.ask(self.pick(41, 41, 42), body={"consumerGroup": self.group, "clientId": self.pick(self.member, "other"), "mqSet": queues})

    def members(self):
        self.ask(self.pick(38, 203), {"consumerGroup": self.group}, limits={"consumerGroup": [self.unknown]})

    def find(self):
        if self.stored and self.chance(0.5):
            self.ask(33, {"offset": self.pick(*self.stored), "topic": self.topic}, limits={"offset": [LONG], "topic": [None, self.unknown]})
            return
        fields = {"topic": self.topic, "key": self.pick("k1", "k2", "none"), "maxNum": 64, "beginTimestamp": 0, "endTimestamp": LONG}
        # Apache writes the index after the queue.
        until(2, lambda: len({len(records(answer.body)) for answer in self.arrange(12, fields)}) == 1)
        self.ask(12, fields, limits={"maxNum": [1, INT], "endTimestamp": [1], "topic": [self.unknown]})

    def figures(self):
        topic, group = {"topic": self.topic}, self.group
        requests = {202: topic, 204: {"producerGroup": self.prefix + "P"}, 208: topic | {"consumerGroup": group}, 300: topic, 303: topic | {"group": group},
                    308: topic | {"compareGroup": group}, 321: self.queue() | {"index": 0, "count": 5},
                    307: {"consumerGroup": group, "clientId": "absent"}, 223: topic | {"group": self.unknown}}
        if self.stored:
            requests[309] = {"consumerGroup": group, "clientId": "absent", "msgId": Each(f"7F00000100000001{at:016X}" for at in self.stored[0])}
        if self.is_five:
            requests |= {343: {"group": group}, 345: topic | {"group": group}}
        code = self.pick(*requests)
        self.ask(code, requests[code], note="" if all(self.ends) else "empty", limits={"topic": [self.unknown]})


class Filtering(Messages):
    def run(self):
        self.create(1)
        self.steps(8, self.send)
        for _ in range(60):
            text = filters.condition(self.random, self.is_five)
            note = self.pick("", "", "damaged")
            text = filters.damaged(self.random, text) if note else text
            note += " keyword" if note and re.search("(?i)contains|swith", text) else ""
            checked = self.ask(46, body={"clientId": self.member, "group": self.group, "subscriptionData": self.subscription("SQL92", text)}, note=note)
            if checked[0].code == checked[1].code:
                self.ask(11, self.pull_fields("SQL92", text), note="invalid filter" if checked[0].code else note)


class Detours(Messages):
    """Messages that reach their queue later."""

    def run(self):
        self.create(1, retryMaxTimes=2)
        self.join()
        self.send()
        self.steps(5, self.delay, self.transaction, self.reply, *([self.timer, self.recall] if self.is_five else []))
        self.pick(self.send_back, self.reset)()

    def hide(self, note, more, **fields):
        pairs, body = self.message()
        # The answer has the offset in a topic that all histories share.
        answers = self.ask(10, self.header(pairs | more) | fields, body, note=note, changes=True, view=lambda seen: seen["fields"].pop("queueOffset"))
        if answers[0].code:
            raise Diverged
        return pairs["UNIQ_KEY"], answers

    def arrives(self, note):
        self.ends[0] += 1
        self.await_end(self.topic, 0, self.ends[0])
        self.ask(11, self.pull_fields(queueOffset=self.ends[0] - 1), note=note)

    def delay(self):
        self.hide("delayed", {"DELAY": self.pick(0, 1, 3)})
        self.arrives("delayed")

    def timer(self):
        self.hide("timer", self.pick({"TIMER_DELAY_SEC": 2}, {"TIMER_DELAY_MS": 2000}, {"TIMER_DELIVER_MS": 1}))
        self.arrives("timer")

    def recall(self):
        _, sent = self.hide("timer", {"TIMER_DELIVER_MS": int(time.time() + 7200) * 1000})
        fields = {"producerGroup": self.prefix + "P", "topic": self.topic, "recallHandle": Each(answer.fields.get("recallHandle") for answer in sent)}
        self.ask(370, fields, limits={"recallHandle": ["x"], "topic": [self.unknown], "producerGroup": [None]})

    def transaction(self):
        key, sent = self.hide("half", {"TRAN_MSG": "true", "PGROUP": self.prefix + "P"}, sysFlag=4)
        fields = {"producerGroup": self.prefix + "P", "tranStateTableOffset": Each(answer.fields["queueOffset"] for answer in sent), "topic": self.topic,
                  "commitLogOffset": place(sent), "commitOrRollback": self.pick(8, 8, 12), "fromTransactionCheck": False, "msgId": key, "transactionId": key}
        limits = {"transactionId": [None], "topic": [None], "fromTransactionCheck": [None, True], "producerGroup": ["other"], "tranStateTableOffset": [LONG]}
        if self.ask(37, fields, limits=limits, changes=True)[0].code == 0 and fields["commitOrRollback"] == 8:
            self.arrives("committed")

    def reply(self):
        fields = self.header({"REPLY_TO_CLIENT": "absent", "CORRELATION_ID": "1"}) | {"topic": "DefaultCluster_REPLY_TOPIC"}
        code = self.pick(324, 325)
        with REPLY_TOPIC:
            self.ask(code, fields if code == 324 else dict(zip("abcdefghijklm", fields.values())), b"reply")

    def send_back(self):
        level, most = self.pick(-1, 0, 1), self.pick(0, 16)
        fields = {"offset": self.stored[0], "group": self.group, "delayLevel": level, "originMsgId": "1", "originTopic": self.topic, "maxReconsumeTimes": most}
        if self.ask(36, fields, limits={"originMsgId": [None], "originTopic": [None], "offset": [LONG]}, changes=True)[0].code == 0:
            pulls = [self.pull_fields(topic=kind + self.group) for kind in ("%RETRY%", "%DLQ%")]
            until(15, lambda: any(all(answer.code == 0 for answer in self.arrange(11, pull)) for pull in pulls))
            for pull in pulls:
                self.ask(11, pull, note="sent back")

    def reset(self):
        queue = {"topic": self.topic, "queueId": 0, "consumerGroup": self.group}
        self.ask(15, queue | {"commitOffset": 1})
        self.ask(314, {"srcGroup": self.group, "destGroup": self.prefix + "C", "topic": self.topic, "offline": self.chance(0.5)})
        self.ask(14, queue | {"consumerGroup": self.prefix + "C"}, note="cloned")
        fields = {"topic": self.topic, "group": self.group, "timestamp": self.pick(0, -1), "isForce": True, "queueId": -1 if self.client.version >= 435 else None}
        self.ask(222, fields, limits={"topic": [self.unknown]})
