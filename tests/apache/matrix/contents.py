"""The messages and consumer groups that the rows find in a cluster.

Rows that read share the topic Orders. Its consumer group billing is offline, and has a lag and dead letters.
The group audit is online. The group strangers belongs to another team.

Each row that changes something gets its own topic and consumer group, so it can run alone or beside other rows.
"""
import time

from matrix import rights
from matrix.application import TWO_HOURS_LEVEL, Application
from matrix.columns import ACCOUNTS, USERS
from matrix.tables import Code
from nodes import until

ORDERS = range(30)
# Orders from this number on are stored after the time $middle.
FIRST_LATE = 20
# The order that has the ids $id and $offset_id.
WANTED = 17
DEAD = [0, 3]
DELAYED = 99
CONSUMED = 7
LAG = len(ORDERS) - CONSUMED
OWN_ORDERS = range(12)
OWN_OFFSET = 1
TRACE_TOPIC = "RMQ_SYS_TRACE_TOPIC"


class Contents:
    """Fills the cluster. `values` has the words for the placeholders of rows."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.numbers = iter(rights.ROW_NUMBERS)
        self.application = Application(cluster.setup.release, cluster.names.node, cluster.account)
        cluster.create_topic("Orders")
        for group in ("billing", "audit", "strangers"):
            cluster.create_group(group, "Orders", 0)
        cluster.names.call(Code.PUT_KV, namespace="shop", key="colour", value="green")

        sent = self.send("Orders", ORDERS[:FIRST_LATE])
        time.sleep(0.02)
        middle = time.time_ns() // 1_000_000
        # The last early order is nearer to $middle than the first late one. Apache 4 searches for the nearest message.
        time.sleep(0.2)
        sent += self.send("Orders", ORDERS[FIRST_LATE:])
        cluster.masters[0].commit("billing", "Orders", 0, CONSUMED)
        self.add_dead_and_delayed("billing", sent)
        self.application.listen("audit", "Orders")
        self.values = {"id": sent[WANTED].id, "offset_id": sent[WANTED].offset_id, "middle": middle}

        if cluster.setup.is_before("5.5"):
            # The commands for lite topics need a route to reach the broker.
            cluster.create_topic("Chats")
        else:
            cluster.create_topic("Chats", kind="LITE")
            cluster.masters[0].call(Code.CREATE_GROUP, {"groupName": "chat", "attributes": {"+lite.bind.topic": "Chats"}})
        assert until(60, lambda: len(self.application.received) == len(ORDERS)), "audit does not receive the orders"
        # The consumer would commit these offsets only after ten seconds.
        for queue in cluster.queues:
            queue.master.commit("audit", "Orders", queue.id, queue.master.end("Orders", queue.id))
        if not cluster.setup.is_before("4.4"):
            assert until(30, self.has_trace, 0.2), "the producer writes no trace"

    def has_trace(self):
        traces = [trace for master in self.cluster.masters for trace in master.messages(TRACE_TOPIC)]
        return any(self.values["id"] in trace["properties"]["KEYS"] for trace in traces)

    def send(self, topic, numbers):
        """Sends the orders to the queues in turn, and waits until they can be read."""
        queues = self.cluster.queues
        sent = [self.application.send(topic, queues[number % len(queues)], number) for number in numbers]
        assert until(20, lambda: sum(queue.master.end(topic, queue.id) for queue in queues) == numbers.stop, 0.005)
        return sent

    def add_dead_and_delayed(self, group, sent):
        """Returns the delayed message."""
        delayed = self.application.send(sent[0].topic, self.cluster.queues[0], DELAYED, TWO_HOURS_LEVEL)
        for number in DEAD:
            self.application.reject(group, sent[number])
        self.cluster.await_route(f"%DLQ%{group}")
        assert until(20, lambda: sum(master.end(f"%DLQ%{group}", 0) for master in self.cluster.masters) == len(DEAD), 0.005)
        return delayed

    def create_own(self, row):
        """Creates the objects that the row names, and returns the words for its placeholders. Nothing is named $new yet."""
        number = next(self.numbers)
        topic = f"Own{number}"
        group = f"own{number}"
        values = {"number": number, "topic": topic, "empty": topic, "group": group, "new": f"fresh{number}", "user": f"user{number}"}
        values["address"] = f"127.1.{number // 100}.{number % 100}"
        if row.mentions("$empty"):
            self.cluster.create_topic(topic, kind=row.topic_type)
        elif row.mentions("$topic", "$group") or row.has_backlog:
            self.cluster.create_topic(topic)
            sent = self.send(topic, OWN_ORDERS)
            self.cluster.create_group(group, topic, OWN_OFFSET)
            values["first_id"] = sent[0].id
            if row.has_backlog:
                values["delayed_id"] = self.add_dead_and_delayed(group, sent).id
        if row.mentions("$user"):
            self.create_account(rights.Account(values["user"], f"old-secret-{number}"))
        return values

    def create_account(self, account):
        master = self.cluster.masters[0]
        if self.cluster.setup.access == USERS:
            rights.create_user(master, account, ["Topic:Kept"])
        elif self.cluster.setup.access == ACCOUNTS:
            master.call(Code.CREATE_ACCOUNT, accessKey=account.name, secretKey=account.secret, admin=False, topicPerms="Kept=SUB")
