"""Histories of remoting consumers that acknowledge each message."""
import base64
import time

from remoting import records

from .history import NEW_CLIENTS, Diverged, Each
from .messages import Messages


class Popping(Messages):
    def run(self):
        self.client, self.in_order, self.open = self.pick(*NEW_CLIENTS), self.chance(0.5), []
        self.note = "in order" if self.in_order else ""
        self.create(1)
        self.join()
        self.names = {"consumerGroup": self.group, "topic": self.topic, "queueId": 0}
        mode = self.pick("POP", "PULL")
        self.ask(401, body=self.names | {"mode": mode, "popShareQueueNum": 0})
        self.ask(402, note=mode, view=lambda seen: seen.update(body=seen["body"]["messageRequestModeMap"].get(self.topic)))
        self.ask(400, body=self.names | {"clientId": self.member, "strategyName": self.pick("AVG", "AVG_BY_CIRCLE"), "messageModel": "CLUSTERING"})
        self.steps(self.pick(0, 1, 4), self.send)
        self.ask(200052, self.names | {"maxMsgNums": self.pick(1, 32)})
        self.ask(200054, self.names | {"pollTime": 0, "bornTime": int(time.time() * 1000)})
        self.ask(200055, self.names)
        self.wanted, self.start = self.filter(), self.pick(0, 1)
        self.steps(30, self.send, self.pop, self.pop, self.acknowledge, self.acknowledge, self.acknowledge, self.hide)

    def pop(self):
        fields = self.names | {"queueId": self.pick(-1, 0), "maxMsgNums": self.pick(1, 3, 32), "invisibleTime": 600_000, "pollTime": self.pick(0, 0, 0, 0, 4000),
                               "bornTime": int(time.time() * 1000), "initMode": self.start, "expType": self.wanted[0], "exp": self.wanted[1],
                               "order": self.in_order}
        # Apache drops a request that reaches it half a second after its time.
        fields["bornTime"] += 0 if fields["pollTime"] else 60_000
        limits = {"maxMsgNums": [33], "queueId": [1], "topic": [self.unknown]}
        answers = self.ask(200050, fields, limits=limits, note=self.note, changes=True, waits=True, circumstance=self.circumstance)
        left, right = ([record["offset"] for record in records(answer.body)] for answer in answers)
        if left != right:
            raise Diverged
        if left:
            starts = [answer.fields["startOffsetInfo"].split()[-1] for answer in answers]
            self.open = ([] if self.in_order else self.open) + [(offset, starts, answers) for offset in left]

    def circumstance(self, answers):
        tags, wanted = {record["properties"].get("TAGS") for record in records(answers[0].body)}, self.subscription(*self.wanted)["tagsSet"]
        if answers[0].code:
            return " empty"
        return "" if not tags or self.wanted[1] == "*" else " same hash" if wanted and tags - set(wanted) else " filtered"

    def handle(self, offset, starts, answers):
        form = "{0} {popTime} {invisibleTime} {reviveQid} 0 broker-a 0 {1}"
        return self.names | {"offset": offset, "extraInfo": Each(form.format(start, offset, **answer.fields) for start, answer in zip(starts, answers))}

    def acknowledge(self):
        if not self.open:
            return
        offset, starts, answers = delivery = self.open.pop(self.random.randrange(len(self.open)))
        if self.chance(0.7):
            self.ask(200051, self.handle(*delivery), note=self.note, changes=True)
            return
        field = lambda name: Each(int(answer.fields[name]) for answer in answers)
        bits = Each(base64.b64encode((1 << offset - int(start)).to_bytes(64, "little")).decode() for start in starts)
        entry = {"c": self.group, "t": self.topic, "r": "0", "so": Each(map(int, starts)), "q": 0, "rq": field("reviveQid"), "pt": field("popTime"),
                 "it": field("invisibleTime"), "b": bits}
        self.ask(200151, body={"brokerName": "broker-a", "acks": [entry]}, note=self.note, changes=True)

    def hide(self):
        if self.open:
            offset, _, _ = delivery = self.open.pop()
            # In order, Apache counts the new time from the first delivery.
            roughly = lambda seen: seen["fields"].update(invisibleTime=int(seen["fields"]["invisibleTime"]) // 300_000)
            answers = self.ask(200053, self.handle(*delivery) | {"invisibleTime": 900_000}, note=self.note, changes=True, view=roughly)
            if answers[0].code == 0:
                self.open.append((offset, [offset] * 2, answers))
