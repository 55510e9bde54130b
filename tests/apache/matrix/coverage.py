"""Checks that each command of the binary has a row, or a reason why it has none."""
import re
import subprocess

from matrix.rows import ROWS
from nodes import RMQ, WORK

LEFT_OUT = {
    "takes no cluster": [
        "completions", "explain", "help", "man", "shims", "version", "backup show", "console changes", "doctor config",
        "context add", "context forget", "context list", "context remember", "context remove", "context show", "context use",
        "store convert", "store dump", "store hand-over", "store rebuild", "store repair", "store verify",
        "mqadmin exportMetadataInRocksDB", "mqadmin dumpCompactionLog",
    ],
    "runs or manages servers of rmq": [
        "standalone", "namesrv", "controller", "proxy", "broker",
        "up", "down", "ps", "logs", "kill", "start", "stop", "restart", "freeze", "thaw", "run", "ready", "shutdown",
    ],
    "needs a failover group of rmq": [
        "cluster transfer-leader", "cluster recover", "cluster node add", "cluster node remove", "cluster node replace",
    ],
    "needs a controller, which the test `controller` has": [
        "mqadmin electMaster", "mqadmin cleanBrokerMetadata", "mqadmin getSyncStateSet", "mqadmin getBrokerEpoch",
        "mqadmin getControllerMetaData", "mqadmin getControllerConfig", "mqadmin updateControllerConfig",
    ],
    "needs a broker container": ["mqadmin addBroker", "mqadmin removeBroker"],
    "needs a store in RocksDB": [
        "mqadmin rocksDBConfigToJson", "mqadmin checkRocksdbCqWriteProgress", "mqadmin exportPopRecord", "mqadmin switchTimerEngine",
    ],
    "needs two masters of Apache 5": ["mqadmin remappingStaticTopic"],
    "needs a gRPC consumer of lite topics, which the test `lite` has": ["mqadmin getLiteClientInfo"],
}


def command_names():
    """Reads the manual pages, because the help hides some commands."""
    subprocess.run([RMQ, "man", WORK / "man"], check=True, capture_output=True)
    names = set()
    for page in (WORK / "man").glob("rmq-*.1"):
        synopsis = re.search(r"SYNOPSIS\n\\fBrmq (.*?)\\fR(.*)", page.read_text())
        if r"<\fIsubcommands" not in synopsis[2]:
            names.add(synopsis[1].replace("\\", ""))
    overview = subprocess.run([RMQ, "mqadmin"], check=False, capture_output=True, text=True).stdout
    names |= {f"mqadmin {name}" for name in re.findall(r"^ +(\w+)", overview, re.MULTILINE)}
    return names - {"mqadmin"}


def problems():
    names = command_names()
    with_row = {max(filter(row.begins_with, names), key=len, default=row.line) for row in ROWS}
    with_reason = {name for commands in LEFT_OUT.values() for name in commands}
    return [
        *(f"`{name}` needs a row in rows.py, or a reason in coverage.py" for name in sorted(names - with_row - with_reason)),
        *(f"`{name}` has both a row and a reason" for name in sorted(with_row & with_reason)),
        *(f"`{name}` is no command" for name in sorted((with_row | with_reason) - names)),
    ]
