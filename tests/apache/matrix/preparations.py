"""States that single rows need before their command runs. Each function takes the attempt."""
from matrix.tables import Code
from nodes import until
from remoting import topic_fields


def put_key(attempt):
    attempt.cluster.names.call(Code.PUT_KV, namespace="shop", key=attempt.values["new"], value="red")


def add_queue(attempt):
    topic = attempt.values["empty"]
    attempt.cluster.create_topic(topic)
    attempt.masters[0].call(Code.CREATE_TOPIC, **topic_fields(topic, 3))


def wipe_write(attempt):
    attempt.cluster.names.call(Code.WIPE_WRITE, brokerName="broker-a")


def start_consumer(attempt):
    group = attempt.values["group"]
    attempt.application.listen(group, attempt.values["topic"])
    assert until(40, lambda: any(name == group for name, _ in list(attempt.application.received))), f"{group} receives nothing"


def limit_cold_reads(attempt):
    if not attempt.column.setup.is_before("5.1.2"):
        attempt.masters[0].call(Code.SET_COLD_LIMIT, attempt.fill("$new=4711").encode())
