"""Lists the configuration keys in Apache's jars, and starts rmq with the files that Apache writes."""
import os
import re
import socket
import subprocess
import sys

import nodes
from nodes import FIVE, FOUR
from remoting import Connection

LIST = nodes.ROOT / "tests/conf/apache-keys.txt"
NETWORK = ["remoting.netty.NettyServerConfig", "remoting.netty.NettyClientConfig"]
BROKER = ["common.BrokerConfig", "store.config.MessageStoreConfig", *NETWORK]
NAMESRV = ["common.namesrv.NamesrvConfig", *NETWORK]
CLASSES = {(FOUR, "broker"): BROKER, (FOUR, "namesrv"): NAMESRV, (FIVE, "broker"): [*BROKER, "auth.config.AuthConfig", "tieredstore.MessageStoreConfig"],
           (FIVE, "namesrv"): [*NAMESRV, "common.ControllerConfig", "common.JraftConfig"],
           (FIVE, "proxy"): ["proxy.config.ProxyConfig", "auth.config.AuthConfig"]}


def listed():
    lines = set()
    for (version, role), classes in CLASSES.items():
        command = [*nodes.compiled(nodes.JARS[version], nodes.HERE / "Keys.java"), "-XX:ActiveProcessorCount=2", "Keys", *classes]
        for line in subprocess.check_output(command, text=True).splitlines():
            key, _, value = line.partition("=")
            is_of_machine = str(nodes.WORK) in value or value == socket.gethostname() or re.search("null/|@", value) or re.fullmatch(r"brokerIP.|listenPort", key)
            lines |= {f"{role} {key if is_of_machine else line}\n"} if key.isidentifier() else set()
    return "".join(sorted(lines))


def warnings(version):
    """Lets Apache rewrite its files, and returns what rmq says about their keys."""
    names = nodes.name_server(9876).start(version)
    broker = nodes.broker(names, 10911).start(version)
    for node, code, change in ((broker, 25, b"fileReservedTime=48"), (names, 318, b"orderMessageEnable=true")):
        assert Connection(node.address).call(code, body=change).code == 0
        node.stop()
    for node in (names, broker):
        file = node.options[-1]
        print(f"Apache {version} wrote {len(file.read_text().splitlines())} keys to {file.name}")
        checked = subprocess.run([nodes.RMQ, "doctor", "config", file, "-o", "csv"], capture_output=True, text=True, check=False)
        yield from (line for line in checked.stdout.splitlines() if line.startswith(("error", "warning")))
        strict = subprocess.Popen([nodes.RMQ, file.stem, "--strict-config", "-c", file], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        has_started = any("boot success" in line for line in strict.stdout)
        strict.terminate()
        errors = strict.communicate()[1]
        yield from [] if has_started else [errors]


if __name__ == "__main__":
    keys = listed()
    if os.environ.get("RMQ_GENERATE"):
        LIST.write_text(keys)
        sys.exit()
    problems = [*warnings(FOUR), *warnings(FIVE)] + ([] if keys == LIST.read_text() else [f"{LIST.name} is out of date: run with RMQ_GENERATE=1"])
    print("\n".join(f"not ok {problem}" for problem in problems) or "ok")
    sys.exit(bool(problems))
