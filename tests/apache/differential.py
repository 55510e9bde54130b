"""Sends the same generated requests to Apache and to rmq. Fails for a difference that differences.toml does not list."""
import argparse
import collections
import itertools
import json
import random
import re
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import nodes
from histories import administration, calls, lite, messages, popping
from histories.history import Diverged, Side
from remoting import Connection

AUTH = "org.apache.rocketmq.auth"
KEYS = {"messageDelayLevel": "1s 1s 1s" + " 2h" * 15, "transactionCheckInterval": 86_400_000,
        "authenticationMetadataProvider": f"{AUTH}.authentication.provider.LocalAuthenticationMetadataProvider",
        "authorizationMetadataProvider": f"{AUTH}.authorization.provider.LocalAuthorizationMetadataProvider"}
KINDS = {nodes.FOUR: [messages.Pulling, messages.Filtering, messages.Detours, administration.Tables, administration.Routes]}
KINDS[nodes.FIVE] = [*KINDS[nodes.FOUR], administration.Users, popping.Popping, calls.Normal, calls.Ordered, calls.Hidden]
LITE_KINDS = [lite.Subscribing, lite.Starting, lite.Repeating]


def list_half_topic(broker: nodes.Node) -> None:
    """Adds the topic of half messages to the table of Apache 4, as its first transaction check would.

    The deletion of any topic unmaps the queues of all unlisted topics. During a write, that crashes the JVM.
    """
    name = "RMQ_SYS_TRANS_HALF_TOPIC"
    topic = {"topicName": name, "readQueueNums": 1, "writeQueueNums": 1, "perm": 6}
    folder = broker.folder / "store/config"
    folder.mkdir(parents=True)
    (folder / "topics.json").write_text(json.dumps({"topicConfigTable": {name: topic}}))


def start(program, base, is_five, has_lite):
    side = Side(namesrv=base, broker=base + 5, grpc=base + 11, proxy=base + 20, grpc_proxy=base + 21)
    names = nodes.name_server(side.namesrv).start(program)
    keys = KEYS | (nodes.lite_keys(program) if has_lite else {})
    node = nodes.broker(names, side.broker, is_five and side.grpc, **keys)
    if program == nodes.FOUR:
        list_half_topic(node)
    node.start(program)
    # Apache 4 cannot report its state (28) before it has first sampled its rates.
    with closing(Connection(("127.0.0.1", side.broker))) as broker:
        assert nodes.until(30, lambda: broker.call(28).code == 0), f"{program} does not report its state"
    if is_five:
        nodes.proxy(names, side.grpc_proxy).start(program)
    return side


def served():
    """The requests and calls that rmq serves."""
    table = (nodes.ROOT / "src/engine/protocol/request/codes.rs").read_text()
    codes = [code for code, *handlers in re.findall(r"(\d+) +\w+ +\".*namesrv +\[(.*?)\] +broker +\[(.*?)\]", table) if handlers != ["-", "-"]]
    return codes + re.findall(r'(?m)^ +"(\w+)" =>', (nodes.ROOT / "src/engine/broker/handlers/grpc/calls/mod.rs").read_text())


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--apache", choices=KINDS, default=nodes.FIVE)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30), help="of the first history")
    parser.add_argument("--jobs", type=int, default=8, help="histories that run at the same time")
    parser.add_argument("--only", default="", help="pattern for the kinds of history")
    parser.add_argument("--lite", action="store_true", help="the histories of lite topics, for which Apache needs other settings")
    parser.add_argument("--replay", type=int, nargs="+", metavar="SEED", help="run these histories only, and print each step")
    options = parser.parse_args()
    rows = tomllib.loads((nodes.HERE / "differences.toml").read_text())["difference"]
    patterns = [(re.compile(pattern), row["case"]) for row in rows for pattern in row["matches"]]
    sides = [start(program, base, options.apache == nodes.FIVE, options.lite) for program, base in ((options.apache, 20_000), (nodes.RMQ, 21_000))]
    seeds, end = iter(options.replay or itertools.count(options.seed)), time.monotonic() + options.seconds
    kinds = LITE_KINDS if options.lite else KINDS[options.apache]
    compared, listed, new = collections.Counter(), collections.Counter(), set()

    def work(_):
        while time.monotonic() < end and (seed := next(seeds, None)) is not None:
            if not re.search(options.only, (kind := kinds[seed % len(kinds)]).__name__):
                continue
            with kind(seed, sides, options.apache == nodes.FIVE) as history:
                try:
                    history.run()
                except Diverged:
                    pass
            compared.update(history.compared)
            if options.replay:
                print("\n".join(f"{seed} {json.dumps(step, default=str)}" for step in history.trail))
            for difference, request in history.differences:
                if case := next((case for pattern, case in patterns if pattern.search(difference)), None):
                    listed[case] += 1
                elif difference not in new:
                    new.add(difference)
                    print(f"not ok {difference}\n  # seed {seed}, {history.client}: {request}\n", end="")

    print(f"Apache {options.apache}, seeds from {options.seed}")
    with ThreadPoolExecutor(options.jobs) as pool:
        list(pool.map(work, range(options.jobs)))
    for case, count in listed.most_common():
        print(f"{count:7} {case}")
    missed = [name for name in served() if name not in compared]
    print("not compared:", *missed)
    print(f"{compared.total()} answers to {len(served()) - len(missed)} of {len(served())} requests and calls; {len(new)} new differences")
    return bool(new) or not compared


if __name__ == "__main__":
    try:
        sys.exit(main())
    finally:
        nodes.report_ended()
