"""Runs the Java, Go and Python SDKs and mqadmin with lite topics, on Apache and on rmq."""
import argparse
import queue
import subprocess

import nodes
from remoting import Client, Connection, topic_fields
from rocketmq import (
    ClientConfiguration,
    ConsumeResult,
    Credentials,
    LitePushConsumer,
    Message,
    MessageListener,
    Producer,
)

# Each name is that of a parent and of its group, which has these further attributes.
GROUPS = {
    "simple": {},
    "starts": {},
    "suspended": {},
    "exclusive": {"+lite.sub.model": "Exclusive"},
    "wildcard": {"+lite.sub.wildcard": "true"},
    "quota": {"+lite.sub.client.quota": "2"},
    "golang": {},
    "python": {},
}
PATIENCE = 90


class Cluster:
    def __init__(self, program, base):
        self.names = nodes.name_server(base).start(program)
        self.broker = nodes.broker(self.names, base + 5, **nodes.lite_keys(program)).start(program)
        self.proxy = nodes.proxy(self.names, base + 21).start(program) if program in nodes.JARS else None
        self.endpoint = str(self.proxy or self.broker)
        admin = Connection(self.broker.address, Client("JAVA", 515))
        routes = Connection(self.names.address, Client("JAVA", 515))
        for name, attributes in GROUPS.items():
            group = {"groupName": name, "consumeMessageOrderly": True, "attributes": attributes | {"+lite.bind.topic": name}}
            for answer in admin.call(17, topic_fields(name, 4, "LITE"), b""), admin.call(200, {}, group):
                assert answer.code == 0, answer
            assert nodes.until(60, lambda name=name: routes.call(105, {"topic": name}, b"").code == 0)

    def stop(self):
        for node in filter(None, [self.proxy, self.broker, self.names]):
            node.stop()


class Collecting(MessageListener):
    def __init__(self):
        self.arrived = queue.Queue()

    def consume(self, message):
        self.arrived.put(f"{message.lite_topic}:{message.body.decode()}")
        return ConsumeResult.SUCCESS

    def expect(self, what, *labels):
        got = [self.arrived.get(timeout=PATIENCE) for _ in labels]
        assert got == list(labels), got
        print("ok Python:", what)


def send(producer, name, *bodies):
    for body in bodies:
        message = Message()
        message.topic = "python"
        message.lite_topic = name
        message.body = body.encode()
        producer.send(message)


def with_python(cluster):
    configuration = ClientConfiguration(cluster.endpoint, Credentials(), request_timeout=20)
    producer = Producer(configuration, ("python",))
    listener = Collecting()
    consumer = LitePushConsumer(configuration, "python", "python", listener)
    producer.startup()
    consumer.startup()

    send(producer, "other", "1")
    send(producer, "own", "1", "2", "3")
    consumer.subscribe_lite("own")
    listener.expect("a subscription gets its name in order", "own:1", "own:2", "own:3")

    consumer.unsubscribe_lite("own")
    send(producer, "own", "4")
    consumer.subscribe_lite("other")
    listener.expect("subscriptions change while the consumer runs", "other:1")

    with_mqadmin(cluster, consumer.client_id)
    consumer.shutdown()
    producer.shutdown()


def with_mqadmin(cluster, client):
    """The group `python` has subscribed to `other`, and has not read the last message of `own`."""
    expected = {
        f"getBrokerLiteInfo -b {cluster.broker} -d": "python",
        "getParentTopicInfo -p python": "broker-a",
        "getLiteTopicInfo -p python -l other -s": client,
        f"getLiteClientInfo -p python -g python -c {client} -s": "%LMQ%$python$other",
        "getLiteGroupInfo -p python -g python -l own": "broker-a",
        "triggerLiteDispatch -p python -g python": "dispatched",
    }
    real = [*nodes.java(nodes.JARS[nodes.FIVE]), "org.apache.rocketmq.tools.command.MQAdminStartup"]
    for line, text in expected.items():
        for tool in real, [nodes.RMQ, "mqadmin"]:
            command = [*tool, *line.split(), "-n", str(cluster.names)]
            printed = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
            assert text in printed and "Exception" not in printed, f"{tool[0]} {line}:\n{printed}"
        print("ok mqadmin", line.split()[0])


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["apache", "rmq"])
    only = parser.parse_args().only
    java = nodes.compiled(nodes.CACHE / f"clients-{nodes.FIVE}", nodes.HERE / "lite-sdks/LiteSuite.java")
    for name, program, base in ("apache", nodes.FIVE, 20_000), ("rmq", nodes.RMQ, 21_000):
        if only not in (None, name):
            continue
        print("#", name)
        cluster = Cluster(program, base)
        subprocess.run([*java, "LiteSuite", cluster.endpoint], check=True)
        go = ["env", f"user.home={nodes.WORK}", nodes.CACHE / "go-lite"]
        subprocess.run([*go, cluster.endpoint, "golang", "golang"], check=True)
        with_python(cluster)
        cluster.stop()


if __name__ == "__main__":
    main()
