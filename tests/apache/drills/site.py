"""A cluster with a console and applications, and the Prometheus that watches all such clusters."""
import functools
import itertools
import json
import os
import re
import shlex
import subprocess
import time
import urllib.parse
import urllib.request
import uuid

import nodes
from nodes import RMQ, WORK, until
from remoting import Connection

PORTS = itertools.count(20000, 100)
PROMETHEUS = "127.0.0.1:9090"
# A second one, which scrapes and evaluates once a minute, as Prometheus does by default.
PLAIN_PROMETHEUS = "127.0.0.1:9091"
ALERTS = nodes.ROOT / "deploy/helm/rmq/alerts.yaml"
ONE_CPU = "-XX:ActiveProcessorCount=1"
SMALL = {"mappedFileSizeCommitLog": 1 << 20, "maxHashSlotNum": 1000, "maxIndexNum": 50_000, "cleanResourceInterval": 1000}


def get(address, path):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}{path}", timeout=90) as answer:
        return answer.read().decode()


def start_prometheus():
    quick = {"scrape_interval": "2s", "evaluation_interval": "1s"}
    for name, address, intervals in (("prometheus", PROMETHEUS, quick), ("plain-prometheus", PLAIN_PROMETHEUS, {})):
        settings = {"global": intervals, "rule_files": [str(ALERTS)],
                    "scrape_configs": [{"job_name": "rmq", "file_sd_configs": [{"files": [f"{WORK}/*.targets.json"], "refresh_interval": "1s"}]}]}
        (WORK / f"{name}.yml").write_text(json.dumps(settings))
        with open(WORK / f"{name}.log", "w") as log:
            subprocess.Popen(["prometheus", f"--web.listen-address={address}", f"--config.file={WORK}/{name}.yml", f"--storage.tsdb.path={WORK}/{name}-series"], stderr=log)


def query(expression, server=PROMETHEUS):
    return json.loads(get(server, "/api/v1/query?" + urllib.parse.urlencode({"query": expression})))["data"]["result"]


@functools.cache
def application(version=nodes.FIVE):
    return [*nodes.compiled(nodes.CACHE / f"clients-{version}", nodes.HERE / "drills/App.java"), "-Xmx96m", ONE_CPU]


@functools.cache
def spring():
    # The Spring 5 of this starter cannot read newer class files.
    return [*nodes.compiled(nodes.CACHE / "spring-2.3.4", nodes.HERE / "drills/SpringApp.java", options=["--release=17"]), "-Xmx128m", ONE_CPU]


class Site:
    def __init__(self, name, program=RMQ):
        self.name, self.program, self.port, self.folder = name, program, next(PORTS), WORK / name
        self.folder.mkdir()
        self.name_servers, self.brokers, self.others, self.processes = [], [], [], []
        self.sender = None
        # Findings that are right too, besides the one that a case expects.
        self.also_true = []
        self.console = f"127.0.0.1:{self.port + 5}"

    def up(self, *brokers, name_servers=1, queues=1, has_console=True):
        """Starts a broker for each dictionary of settings, and creates the topic Orders."""
        self.name_servers = [nodes.name_server(self.port + n).start(self.program) for n in range(name_servers)]
        self.names = ";".join(map(str, self.name_servers))
        for n, keys in enumerate(brokers or [{}]):
            self.brokers.append(nodes.broker(self.names, self.port + 10 * n + 15, **(SMALL if self.program == RMQ else {}) | keys).start(self.program))
        assert until(90, lambda: self.run("cluster health --brokers", len(self.brokers)).returncode == 0, 1), "the cluster is not healthy"
        self.rmq("topic create Orders --queues", queues)
        if not has_console:
            return self.brokers
        self.spawn("console", RMQ, "console", "-n", self.names, "--port", str(self.port + 5))
        self.scrape("console", [self.console])
        assert until(60, lambda: query(f'rmq_doctor_up{{site="{self.name}"}} == 1'), 1), "the console is not scraped"
        return self.brokers

    def members(self):
        """The settings of a group with failover."""
        peers = ";".join(f"n{n}-127.0.0.1:{self.port + 90 + n}" for n in range(3))
        return [{"enableDLegerCommitLog": "true", "dLegerGroup": "broker-a", "dLegerPeers": peers, "dLegerSelfId": f"n{n}"} for n in range(3)]

    def leader(self):
        address = next(row["address"] for row in self.rows("cluster list") if row["brokerId"] == 0)
        return next(broker for broker in self.brokers if str(broker) == address)

    def scrape(self, kind, servers):
        (WORK / f"{self.name}.{kind}.targets.json").write_text(json.dumps([{"targets": list(map(str, servers)), "labels": {"site": self.name}}]))

    def spawn(self, name, *command):
        with open(self.folder / name, "a") as out:
            self.processes.append(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=out, env=os.environ | {"XDG_STATE_HOME": str(self.folder)}))
        return self.processes[-1]

    def app(self, kind, tag="*", group="billing", options=()):
        address = ";".join(map(str, self.brokers)) if kind == "grpc" else self.names
        return self.start(*application(), *options, "App", kind, address, group, tag)

    def spring_command(self, group, *properties):
        return [*spring(), "drill.SpringApp", f"--rocketmq.name-server={self.names}", f"--group={group}", *properties]

    def start(self, *command):
        before = self.handled("started")
        app = self.spawn("apps", *command)
        self.expect("started", before + 1)
        return app

    def handled(self, body):
        return (self.folder / "apps").read_text().splitlines().count("@" + body) if (self.folder / "apps").exists() else 0

    def expect(self, body, times=1):
        is_printed = until(120, lambda: self.handled(body) >= times, 0.2)
        assert is_printed, f"no application has printed `{body}`:\n{(self.folder / 'apps').read_text()[-4000:]}"

    def run(self, line, *more):
        cluster = [] if " -n " in line else ["-n", self.names]
        command = [RMQ, *shlex.split(line), *map(str, more), *cluster, "--yes"]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=120, env=os.environ | {"XDG_STATE_HOME": str(self.folder)})

    def rmq(self, line, *more):
        done = self.run(line, *more)
        assert done.returncode == 0, f"rmq {line}: {done.stderr}"
        return done.stdout + done.stderr

    def rows(self, line):
        done = self.run(line, "-o", "json")
        assert done.stdout, f"rmq {line}: {done.stderr}"
        return json.loads(done.stdout)

    def fix(self, finding, number=0):
        """Runs a command of the printed fix."""
        return self.rmq(re.findall("`rmq ([^`]+)`", finding["fix"])[number])

    def send(self, queue, body):
        """Sends to Orders on the first broker, without starting a process."""
        self.sender = self.sender or Connection(self.brokers[0].address)
        fields = {"producerGroup": "p", "topic": "Orders", "queueId": queue, "defaultTopic": "TBW102", "defaultTopicQueueNums": 1,
                  "sysFlag": 0, "flag": 0, "bornTimestamp": int(time.time() * 1000), "properties": f"UNIQ_KEY\1{uuid.uuid4().hex.upper()}\2"}
        assert self.sender.call(10, fields, body.encode()).code == 0

    def alerts(self):
        alerts = json.loads(get(PROMETHEUS, "/api/v1/alerts"))["data"]["alerts"]
        return [alert for alert in alerts if alert["state"] == "firing" and alert["labels"].get("site") == self.name]

    def stacks(self):
        """What the threads of the running applications are doing."""
        apps = [own for own in self.processes if "App" in own.args and own.poll() is None]
        return "".join(subprocess.run(["timeout", "30", "jstack", str(app.pid)], stdout=subprocess.PIPE, text=True, check=False).stdout for app in apps)

    def end(self):
        for process in self.processes + [node.process for node in self.brokers + self.name_servers + self.others]:
            process.kill()
            process.wait()
