"""Starts a cluster of one shape with one entrance. All faults happen to the brokers named `broker-a`."""
import json
import subprocess

import nodes

from .sdks import CONSUMERS

SHAPES = ["single", "2m-2s", "pairs"]
ENTRANCES = ["broker", "grpc-port", "proxy"]
FAULTY = "broker-a"
# Checks come sooner than by default, but the broker still gives up on a transaction only after minutes.
TRANSACTION_KEYS = {"transactionCheckInterval": 2000, "transactionTimeOut": 2000, "transactionCheckMax": 200}
# The distance from a broker's `listenPort` to its `grpcServerPort`.
GRPC_OFFSET = 3


class Cluster:
    def __init__(self, shape, entrance):
        self.shape = shape
        self.entrance = entrance
        self.port = 20_000 + 1000 * SHAPES.index(shape) + 100 * ENTRANCES.index(entrance)
        self.folder = nodes.WORK / f"{shape}-{entrance}"
        self.folder.mkdir()
        self.names = self.name_server()
        self.proxy = nodes.proxy(self.names, self.port + 81) if entrance == "proxy" else None
        self.brokers = [self.broker(index) for index in range(1 if shape == "single" else 4)]
        self.faulty_brokers = self.brokers[:2]
        self.servers = [node for node in (self.names, *self.brokers, self.proxy) if node]
        for node in self.servers:
            (self.folder / f"{node.script}-{node.address[1]}.log").symlink_to(node.folder / "log")

    def name_server(self):
        keys = {"listenPort": self.port}
        if self.shape == "pairs":
            keys |= {"enableControllerInNamesrv": "true", "controllerStorePath": self.folder / "controller",
                     "controllerDLegerPeers": f"n0-127.0.0.1:{self.port + 2}", "controllerDLegerSelfId": "n0"}
        return nodes.Node("mqnamesrv", "127.0.0.1", self.port).configure("-c", "namesrv.conf", keys)

    def broker(self, index):
        port = self.port + 10 * (index + 1)
        copy = index % 2
        keys = TRANSACTION_KEYS | {"brokerName": FAULTY if index < 2 else "broker-b"}
        if self.shape == "2m-2s":
            keys |= {"brokerId": copy, "brokerRole": "SLAVE" if copy else "SYNC_MASTER"}
        if self.shape == "pairs":
            keys |= {"enableControllerMode": "true", "controllerAddr": f"127.0.0.1:{self.port + 2}", "brokerElectionPriority": copy}
        if self.entrance == "grpc-port":
            keys["grpcServerPort"] = port + GRPC_OFFSET
        return nodes.broker(self.names, port, **keys)

    def start_missing(self):
        """Starts the servers that do not run, and waits until the cluster is healthy."""
        for node in self.servers:
            if not node.process or node.process.poll() is not None:
                # A new member of a pair waits for the other member.
                node.start(nodes.RMQ, waits=node not in self.brokers)
        self.rmq("cluster", "health", "--wait", "90s", "--brokers", str(len(self.brokers)))

    def require_running(self):
        for node in self.servers:
            assert node.process.poll() is None, f"{node.script} {node} has ended: {node.log()[-500:]}"

    def kill(self, servers):
        for node in servers:
            if node.process:
                node.process.kill()
                node.process.wait()

    def rmq(self, *words):
        result = subprocess.run([nodes.RMQ, *words, "-n", str(self.names)], capture_output=True, text=True, check=False)
        assert result.returncode == 0, f"`rmq {' '.join(words)}` failed: {result.stdout[-500:]}{result.stderr}"
        return result.stdout

    def create_resources(self, sdk):
        for topic_type in sdk.topic_types:
            self.rmq("topic", "create", sdk.resource(topic_type), "--type", topic_type, "--queues", "2")
        options = {"fifo": ["--in-order", "true"], "lite": ["--lite", sdk.resource("lite")]}
        for consumer in sdk.consumers:
            self.rmq("group", "create", sdk.resource(consumer), *options.get(CONSUMERS[consumer][0], []))

    def endpoints(self, sdk):
        """Java gets all brokers, as the manual recommends. The other SDKs get a broker that does not fail."""
        if self.proxy:
            return str(self.proxy)
        brokers = self.brokers if sdk.java_class or self.shape == "single" else [self.brokers[2]]
        offset = GRPC_OFFSET if self.entrance == "grpc-port" else 0
        return ";".join(f"127.0.0.1:{node.address[1] + offset}" for node in brokers)

    def faulty_master(self):
        rows = json.loads(self.rmq("cluster", "list", "-o", "json"))
        masters = {row["address"] for row in rows if row["brokerId"] == 0}
        return next(node for node in self.faulty_brokers if str(node) in masters)

    def stored_messages(self, sdk):
        """Returns the name of the broker for each message id in the SDK's topics."""
        stored = {}
        for topic_type in sdk.topic_types:
            lines = self.rmq("consume", sdk.resource(topic_type), "--from", "first", "--exit-at-end", "-o", "jsonl")
            for message in map(json.loads, lines.splitlines()):
                stored[message["body"]] = message["brokerName"]
        return stored
