"""Starts servers of Apache and of rmq with the same files and options."""
import atexit
import json
import os
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parent.parent
CACHE = Path(os.environ["APACHE_CACHE"])
RMQ = os.path.abspath(os.environ["RMQ"])
FOUR, FIVE = "4.9.7", "5.5.1"
JARS = {FOUR: CACHE / f"broker-{FOUR}", FIVE: CACHE / f"proxy-{FIVE}"}
JARS |= {release: CACHE / f"broker-{release}" for release in ("4.2.0", "4.4.0", "4.7.1", "5.1.4")}
JARS["5.3.1"] = CACHE / "broker-alone-5.3.1"
MAIN = {"mqnamesrv": "namesrv.NamesrvStartup", "mqbroker": "broker.BrokerStartup", "mqproxy": "proxy.ProxyStartup",
        "mqcontroller": "controller.ControllerStartup"}

WORK = Path(tempfile.mkdtemp(prefix="rmq-apache."))
if os.environ.get("KEEP"):
    print("files are kept in", WORK)
else:
    atexit.register(shutil.rmtree, WORK, ignore_errors=True)
(WORK / "conf").mkdir()
for log in ("logback", "logback_broker", "logback_namesrv"):
    (WORK / f"conf/{log}.xml").write_text('<configuration><root level="OFF"/></configuration>')
# The Python SDK opens its log in the home directory when it is imported.
os.environ.update(HOME=str(WORK), ROCKETMQ_HOME=str(WORK), RMQ_RUN_DIR=str(WORK / "run"), no_grpc_proxy="*")
os.environ.pop("NAMESRV_ADDR", None)


def until(seconds, condition, pause=0.05):
    """Returns the first true result of `condition`, or its last result."""
    end = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < end:
        time.sleep(pause)
    return result


def java(jars, home=WORK, classes=WORK, installation=WORK):
    opened = [f"--add-opens=java.base/{name}=ALL-UNNAMED" for name in ("sun.nio.ch", "java.nio", "java.lang", "java.util", "jdk.internal.ref")]
    return ["java", *opened, "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", f"-Duser.home={home}",
            f"-XX:ErrorFile={home}/crash-%p.log",
            "-Drocketmq.client.logLevel=ERROR", f"-Drmq.logback.configurationFile={installation}/conf/logback.xml", "-cp", f"{classes}:{WORK}/conf:{jars}/*"]


def compiled(jars, *sources, options=()):
    classes = tempfile.mkdtemp(dir=WORK)
    subprocess.run(["javac", "-nowarn", "-proc:none", *options, "-d", classes, "-cp", f"{jars}/*", *sources], check=True)
    return java(jars, classes=classes)


# The program that has last run each node.
STARTED: dict["Node", str] = {}


def report_ended() -> None:
    """Prints the last output of each server that no longer runs."""
    for node, program in STARTED.items():
        if (status := node.process.poll()) is not None:
            print(f"{program} {node.script} has ended with status {status}:\n{node.log()[-4000:]}")


class Node:
    """A server. The `program` that runs it is a version of Apache, or the path of an rmq binary."""

    def __init__(self, script, host, port):
        self.script, self.address = script, (host, port)
        self.folder = Path(tempfile.mkdtemp(prefix=f"{script}-{port}.", dir=WORK))
        self.options, self.machine, self.process = [], [], None
        # ROCKETMQ_HOME. Its folder `conf` has the accounts and the settings of the log.
        self.installation = WORK
        self.java_options = []

    def configure(self, option, name, keys):
        text = json.dumps(keys) if name.endswith(".json") else "".join(f"{key}={value}\n" for key, value in keys.items())
        (self.folder / name).write_text(text)
        self.options += [option, self.folder / name]
        return self

    def start(self, program, attempts=5, waits=True):
        if program in JARS:
            runtime = java(JARS[program], self.folder, installation=self.installation)
            command = [*runtime, *self.java_options, f"org.apache.rocketmq.{MAIN[self.script]}"]
        else:
            command = [program, "sh", self.script]
        with open(self.folder / "log", "a") as out:
            earlier = out.tell()
            self.process = subprocess.Popen([*self.machine, *command, *self.options], stdin=subprocess.DEVNULL, stdout=out, stderr=out,
                                            env=os.environ | {"HOME": str(self.folder), "ROCKETMQ_HOME": str(self.installation)})
        atexit.register(self.process.kill)
        STARTED[self] = program
        if not waits:
            return self
        until(180, lambda: self.process.poll() is not None or self.listens(), 0.1)
        # Apache's proxy ends if no broker creates its topic within 3 s, which a new broker can miss.
        if program in JARS and attempts > 1 and self.process.poll() is not None and "create system broadcast topic" in self.log(earlier):
            return self.start(program, attempts - 1)
        assert self.listens(), f"{program} {self.script} does not start:\n{self.log()}"
        return self

    def listens(self):
        with socket.socket() as probe:
            return probe.connect_ex(self.address) == 0

    def stop(self):
        self.process.terminate()
        self.process.wait(120)

    def log(self, offset=0):
        """Returns the output of all starts, from byte `offset` on."""
        return (self.folder / "log").read_bytes()[offset:].decode(errors="replace")

    def __str__(self):
        return "{}:{}".format(*self.address)


def name_server(port, host="127.0.0.1"):
    return Node("mqnamesrv", host, port).configure("-c", "namesrv.conf", {"listenPort": port})


def proxy(names, grpc_port, host="127.0.0.1"):
    """Its remoting port is one below `grpc_port`."""
    keys = {"rocketMQClusterName": "DefaultCluster", "namesrvAddr": str(names), "grpcServerPort": grpc_port,
            "remotingListenPort": grpc_port - 1, "remotingAccessAddr": host, "localServeAddr": host}
    return Node("mqproxy", host, grpc_port).configure("-pc", "rmq-proxy.json", keys)


def lite_keys(program):
    """What a broker of `program` needs for lite topics."""
    return {"enableLmq": "true", "enableMultiDispatch": "true"} if program in JARS else {}


def broker(names, port, grpc_port=None, host="127.0.0.1", **more):
    """With a `grpc_port`, it runs inside a proxy."""
    node = proxy(names, grpc_port, host) if grpc_port else Node("mqbroker", host, port)
    node.options += ["-pm", "local"] if grpc_port else []
    keys = {"brokerName": "broker-a", "brokerIP1": host, "brokerIP2": host, "listenPort": port, "haListenPort": port + 1, "namesrvAddr": names,
            "storePathRootDir": node.folder / "store", "mappedFileSizeCommitLog": 64 << 20, "mappedFileSizeConsumeQueue": 60_000,
            "maxHashSlotNum": 50_000, "maxIndexNum": 1_000_000, "diskMaxUsedSpaceRatio": 95, "enablePropertyFilter": "true",
            "recallMessageEnable": "true", "waitTimeMillsInSendQueue": 20_000, "osPageCacheBusyTimeOutMills": 20_000}
    return node.configure("-bc" if grpc_port else "-c", "broker.conf", keys | more)
