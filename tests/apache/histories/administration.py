"""Histories of operators, and of brokers that register at the name server."""
from remoting import topic_fields

from .history import INT, NEW_CLIENTS, History


class Administration(History):
    def only_own(self, *tables):
        def view(seen):
            for name in seen["body"].keys() & tables:
                table = seen["body"][name]
                own = [key for key in table if self.prefix in key]
                seen["body"][name] = {key: table[key] for key in own} if isinstance(table, dict) else own
            seen["fields"] = dict.fromkeys(seen["fields"], "own")
        return view


def only_keys(seen):
    """For the state of a whole server."""
    body = seen["body"]
    seen["body"] = dict.fromkeys(body.get("table", body), "own") if isinstance(body, dict) else bool(body)
    seen["fields"] = dict.fromkeys(seen["fields"], "own")


class Tables(Administration):
    def run(self):
        self.steps(25, self.set_topic, self.set_group, self.show, self.show, self.delete, self.server, *([self.lists] if self.is_five else []))

    def name(self, kind):
        return self.prefix + kind + self.pick("1", "2")

    def set_topic(self):
        limits = {"topic": ["TBW102", "a b", self.prefix.ljust(127, "t"), self.prefix.ljust(128, "t")], "perm": [0, 2, 4], "readQueueNums": [0, 1024],
                  "topicSysFlag": [None, 1], "order": [True], "topicFilterType": ["MULTI_TAG", "other"]}
        if self.is_five:
            limits["attributes"] = ["", "+message.type=FIFO", "+message.type=MIXED", "+message.type=other", "+other=1", "+reserve.time=72", "other"]
        self.ask(17, topic_fields(self.name("T"), self.pick(1, 8)), limits=limits, changes=True)

    def set_group(self):
        settings = {"consumeEnable": False, "retryMaxTimes": self.pick(0, INT), "retryQueueNums": 2, "consumeBroadcastEnable": False, "brokerId": 1}
        if self.is_five:
            settings |= {"consumeMessageOrderly": True, "consumeTimeoutMinute": 3}
        self.ask(200, body={"groupName": self.name("G")} | {key: value for key, value in settings.items() if self.chance(0.3)}, changes=True)

    def show(self):
        code, *tables = self.pick((21, "topicConfigTable"), (201, "subscriptionGroupTable", "forbiddenTable"), (43, "offsetTable"), (328, "data"))
        self.ask(code, view=self.only_own(*tables))
        if self.is_five:
            self.ask(self.pick(351, 352, 353), {"topic": self.name("T"), "group": self.name("G"), "lo": False}, changes=True)

    def delete(self):
        self.ask(215, {"topic": self.name("T")}, limits={"topic": ["TBW102", ""]}, changes=True)
        self.ask(207, {"groupName": self.name("G"), "removeOffset": self.pick(None, True)}, changes=True)

    def lists(self):
        topics, groups = (sorted({self.name(kind) for _ in range(3)}) for kind in "TG")
        # Apache drops a whole list (18) if one of its topics is unchanged.
        queues = 9 + self.compared["18"]
        code, note, body = self.pick(
            (18, "", {"topicConfigList": [{"topicName": name, "readQueueNums": queues, "writeQueueNums": 2, "perm": 6} for name in topics]}),
            (225, "", {"groupConfigList": [{"groupName": name} for name in groups]}),
            (5002, "", {"topicList": topics}), (5002, "refused", {"topicList": self.pick([], [*topics, " "], [*topics, "TBW102"])}),
            (5003, "", {"groupNameList": groups, "cleanOffset": True}), (5003, "refused", {"groupNameList": self.pick([], [*groups, ""])}))
        self.ask(code, body=body, note=note, changes=True)

    def server(self):
        code = self.pick(25, 26, 28, 45, 305, 306, 315, 317, 323, 329, *([60, 61, 907] if self.is_five else []))
        fields = {"isOrder": False, "statsName": "TOPIC_PUT_NUMS", "statsKey": self.unknown, "msgId": "7F000001000000017FFFFFFFFFFFFFFF"}
        self.ask(code, fields, b"flushConsumerOffsetInterval=5000\n" if code == 25 else b"", view=only_keys)


class Routes(Administration):
    def run(self):
        self.port, self.cluster, self.counter = "namesrv", self.prefix + "C", 0
        self.steps(50, self.register, self.register, self.route, self.route, self.lists, self.change, self.values)
        for name in "ab":
            for number in (1, 0):
                self.arrange(104, self.broker(name, number), port="namesrv")
        self.arrange(216, {"topic": self.topic}, port="namesrv")

    def broker(self, name, number=0):
        address = f"{self.prefix}{name}{number}.invalid:1"
        return {"clusterName": self.cluster, "brokerName": self.prefix + name, "brokerId": number, "brokerAddr": address, "haServerAddr": address + "1"}

    def register(self):
        self.counter += 1
        name, queues = self.pick("a", "b"), self.pick(1, 4)
        topic = {"topicName": self.topic, "readQueueNums": queues, "writeQueueNums": queues, "perm": self.pick(4, 6), "topicSysFlag": self.pick(0, 1, 2)}
        table = {self.topic: topic, self.cluster: topic | {"topicName": self.cluster}}
        body = {"filterServerList": [], "topicConfigSerializeWrapper": {"dataVersion": {"counter": self.counter, "timestamp": 1}, "topicConfigTable": table}}
        for number in range(self.pick(1, 2)):
            self.ask(103, self.broker(name, number) | {"compressed": False, "bodyCrc32": 0}, body, changes=True)
        self.ask(322, self.broker(name), {"counter": self.pick(0, self.counter), "timestamp": 1})

    def route(self):
        self.ask(105, {"topic": self.topic}, limits={"topic": [self.unknown], "acceptStandardJsonOnly": [True, False]})

    def lists(self):
        self.ask(106, view=self.only_own("brokerAddrTable", "clusterAddrTable"))
        self.ask(self.pick(206, 224), {"cluster": self.cluster}, view=self.only_own("topicList"))
        # These answers depend on which broker comes first in a hash table.
        self.ask(self.pick(304, 311, 312, 313, 319), view=only_keys)

    def change(self):
        code = self.pick(104, 205, 216, 318, 327, *([217, 901, 904] if self.is_five else []))
        fields = self.broker("absent" if code == 104 else self.pick("a", "b")) | {"topic": self.topic}
        queues = {"brokerName": fields["brokerName"], "readQueueNums": 2, "writeQueueNums": 2, "perm": 6}
        self.ask(code, fields, {318: b"orderMessageEnable=false\n", 217: {"queueDatas": [queues]}}.get(code, b""), changes=True)

    def values(self):
        fields = {"namespace": self.prefix, "key": self.pick("a", "键"), "value": self.pick("1", "a\"b", "值")}
        self.ask(self.pick(100, 100, 101, 102, 219), fields, changes=True)


class Users(History):
    def run(self):
        self.client, self.user = self.pick(*NEW_CLIENTS), self.prefix + "user"
        self.steps(25, self.account, self.policy)
        self.arrange(3003, {"username": self.user})

    def account(self):
        body = {"username": self.user, "password": self.pick("made-up-1", "made-up-2"), "userType": self.pick(None, "Normal")}
        self.ask(self.pick(3001, 3001, 3001, 3002, 3003, 3004, 3005), {"username": self.user, "filter": self.prefix}, body, changes=True)

    def policy(self):
        subject, resource = f"User:{self.user}", self.pick("Topic:a", "Topic:a*", "Group:*")
        entry = {"resource": resource, "actions": self.pick(["Pub"], ["Pub", "Sub"], ["All"]), "decision": self.pick("Allow", "Deny"),
                 "sourceIps": self.pick(None, ["192.0.2.0/24"])}
        fields = {"subject": subject, "subjectFilter": self.prefix, "resource": self.pick(None, resource)}
        self.ask(self.pick(3006, 3006, 3007, 3008, 3009, 3010), fields, {"subject": subject, "policies": [{"entries": [entry]}]}, changes=True)
