"""Starts the servers of a setup, and finds the exceptions in their logs."""
import itertools
import json
import re
import tempfile
from pathlib import Path
from typing import NamedTuple

import nodes
from matrix import rights
from matrix.columns import ACCOUNTS, USERS
from matrix.tables import Code, Server
from nodes import RMQ, WORK, until
from remoting import topic_fields

QUEUES_PER_MASTER = 2
PORTS = itertools.count(11000, 10)
LOG_ENTRY = "@@ "
STACK_FRAME = re.compile(r"^\s+at \S+\(", re.MULTILINE)
# Apache logs these after any consumer has left with a pull outstanding, also a Java one, and up to 30 seconds later.
CLIENT_HAS_LEFT = re.compile("ClosedChannelException|Connection reset|Broken pipe")
LOG_SETTINGS = """<configuration>
  <appender name="out" class="{package}ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>{mark}%level %message%n%exception{{4}}</pattern></encoder>
  </appender>
  <root level="WARN"><appender-ref ref="out"/></root>
</configuration>"""
# Apache 5 reads its whole timer wheel to report its status. That loop needs the optimizing compiler, and a few runs.
OPTIMIZE_HOT_LOOPS = ["-XX:TieredStopAtLevel=4", "-XX:Tier4InvocationThreshold=300000", "-XX:Tier4CompileThreshold=300000"]
WARM_UP_REQUESTS = 4
# Maven does not find the name server of 5.3.1.
OTHER_NAME_SERVER = {"5.3.1": "5.1.4"}
# The oldest releases spell these keys with one p.
OLD_FILE_SIZES = {"mapedFileSizeCommitLog": 64 << 20, "mapedFileSizeConsumeQueue": 60_000}


class Queue(NamedTuple):
    master: Server
    id: int


class Cluster:
    """A name server and the master broker-a of one release. Leaving the `with` block ends all servers."""

    def __init__(self, setup, saved_tables=None):
        """`saved_tables` has the JSON files that broker-a finds in its store, by name."""
        self.setup = setup
        self.account = rights.OPERATOR if setup.access else None
        self.installation = Path(tempfile.mkdtemp(dir=WORK))
        self.accounts_file = self.installation / "conf/plain_acl.yml"
        self.nodes = []
        self.apache_nodes = []
        self.write_files()

        names_release = OTHER_NAME_SERVER.get(setup.release, setup.release)
        self.names = Server(self.start(nodes.name_server(next(PORTS)), names_release))
        keys = OLD_FILE_SIZES | rights.broker_keys(setup.access)
        self.masters = [self.start_master(self.names, "broker-a", setup.release, keys, saved_tables)]
        for _ in range(WARM_UP_REQUESTS):
            self.masters[0].ask(Code.STATUS)
        if setup.is_mixed:
            self.masters.append(self.start_master(self.names, "broker-b", RMQ, {}))
        if setup.access == USERS:
            rights.create_team_user(self.masters[0])
        self.queues = [Queue(master, queue_id) for master in self.masters for queue_id in range(QUEUES_PER_MASTER)]

    def __enter__(self):
        return self

    def __exit__(self, *error):
        for node in self.nodes:
            node.process.kill()
            node.process.wait()

    def write_files(self):
        (self.installation / "conf").mkdir()
        package = "" if self.setup.is_before("5.1") else "org.apache.rocketmq.logging."
        for name in ("logback", "logback_broker", "logback_namesrv"):
            (self.installation / f"conf/{name}.xml").write_text(LOG_SETTINGS.format(package=package, mark=LOG_ENTRY))
        if self.setup.access == ACCOUNTS:
            self.accounts_file.write_text(rights.accounts_file())

    def start(self, node, program):
        self.nodes.append(node)
        if program != RMQ:
            node.installation = self.installation
            self.apache_nodes.append(node)
        return node.start(program)

    def start_master(self, names, name, program, keys, saved_tables=None):
        node = nodes.broker(names.node, next(PORTS), brokerName=name, traceTopicEnable="true", **keys)
        for file, table in (saved_tables or {}).items():
            (node.folder / "store/config").mkdir(parents=True, exist_ok=True)
            (node.folder / "store/config" / file).write_text(json.dumps(table))
        if not self.setup.is_before("5"):
            node.java_options = OPTIMIZE_HOT_LOOPS
        self.start(node, program)
        assert until(60, lambda: str(node).encode() in names.call(Code.CLUSTER).body), f"{name} does not register:\n{node.log()}"
        return Server(node, name, self.account)

    def start_proxy(self):
        """Starts Apache's proxy. `proxy_address` is its remoting port."""
        grpc_port = next(PORTS)
        node = self.start(nodes.proxy(self.names.node, grpc_port), self.setup.release)
        assert until(60, lambda: "successfully" in node.log()), node.log()
        self.proxy_address = f"127.0.0.1:{grpc_port - 1}"

    def start_target(self):
        """Starts a separate cluster of rmq for mirrors."""
        self.target_names = Server(self.start(nodes.name_server(next(PORTS)), RMQ))
        self.target = self.start_master(self.target_names, "broker-t", RMQ, {})

    def create_topic(self, topic, queues=QUEUES_PER_MASTER, kind="NORMAL"):
        fields = topic_fields(topic, queues, None if self.setup.is_before("5") else kind)
        for master in self.masters:
            master.call(Code.CREATE_TOPIC, **fields)
        self.await_route(topic)

    def await_route(self, topic):
        assert until(40, lambda: len(self.names.route(topic)) == len(self.masters), 0.005), f"{topic} gets no route"

    def create_group(self, group, topic, offset):
        """Creates what a consumer leaves behind: its group, its retry topic, and an offset in each queue."""
        for master in self.masters:
            master.call(Code.CREATE_GROUP, {"groupName": group, "retryMaxTimes": 11})
        self.create_topic(f"%RETRY%{group}", queues=1, kind=None)
        for master in self.masters:
            master.commit(group, f"%RETRY%{group}", 0, 0)
        for queue in self.queues:
            queue.master.commit(group, topic, queue.id, offset)

    def log_positions(self):
        return {node: (node.folder / "log").stat().st_size for node in self.apache_nodes}

    def exceptions_since(self, positions):
        """Returns the entries of Apache's logs that have a stack trace."""
        entries = [entry for node, position in positions.items() for entry in node.log(position).split(LOG_ENTRY)]
        return [entry.strip() for entry in entries if STACK_FRAME.search(entry) and not CLIENT_HAS_LEFT.search(entry)]
