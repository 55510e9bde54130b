"""Switches a cluster of two masters node by node, as docs/switching.md says, while real clients use it."""
import argparse
import os
import subprocess
import sys
import time

import nodes
from remoting import Connection, fastjson, topic_fields

HERE, THERE = "198.18.0.1", "198.18.0.2"
# Seconds in which a proxy, and then a client, fetch a route again.
ROUTES_SPREAD = 90


def second_machine():
    """Returns the command that runs a program in a second network namespace."""
    pid = subprocess.Popen(["unshare", "--net", "sleep", "infinity"]).pid
    nodes.until(10, lambda: os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net"))
    there = ["nsenter", "--target", str(pid), "--net"]
    subprocess.run(["ip", "-batch", "-"], input=f"link add here type veth peer name there netns {pid}\naddr add {HERE}/24 dev here\nlink set here up\n", text=True, check=True)
    subprocess.run([*there, "ip", "-batch", "-"], input=f"addr add {THERE}/24 dev there\nlink set there up\nlink set lo up\n", text=True, check=True)
    return there


def create(host):
    broker = Connection((host, 10911))
    answers = [broker.call(17, topic_fields(topic, 4, topic.upper())) for topic in ("Normal", "Fifo")]
    answers += [broker.call(200, body={"groupName": group, "consumeMessageOrderly": group == "fifo"}) for group in ("pull", "pop", "fifo")]
    answers += [broker.call(15, {"consumerGroup": "fifo", "topic": "Fifo", "queueId": queue, "commitOffset": 0}) for queue in range(4)]
    answers += [broker.call(401, body={"topic": "Normal", "consumerGroup": "pop", "mode": "POP", "popShareQueueNum": 0})]
    assert all(answer.code == 0 for answer in answers), answers


def has_both(names):
    route = Connection(names.address).call(105, {"topic": "Fifo"})
    return route.code == 0 and len(fastjson(route.body)["queueDatas"]) == 2


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--proxy", choices=["local", "cluster"], default="local")
    parser.add_argument("--upgrade", metavar="RMQ", help="begin with this earlier release in place of Apache, and do not go back")
    options = parser.parse_args()
    before, there, is_local = options.upgrade or nodes.FIVE, second_machine(), options.proxy == "local"
    names = nodes.name_server(9876, HERE)
    brokers = [nodes.broker(names, 10911, is_local and 8081, host, brokerName=name) for name, host in (("broker-a", HERE), ("broker-b", THERE))]
    brokers[1].machine = there
    order = [node.start(before) for node in (names, *brokers)]
    create(HERE)
    create(THERE)
    assert nodes.until(60, lambda: has_both(names), 1)
    # Apache's proxy ends if no broker has registered.
    order += [] if is_local else [nodes.proxy(names, 8081, HERE).start(before)]
    command = nodes.compiled(nodes.CACHE / f"clients-{nodes.FIVE}", nodes.HERE / "Load.java")
    load = subprocess.Popen([*command, "Load", str(names), f"{HERE}:8081"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def send_in_order():
        print("send in order", file=load.stdin, flush=True)
        assert "sent\n" in iter(load.stdout.readline, "")

    send_in_order()
    # Step 2 of the manual. It applies from the next start of the name server.
    with open(names.folder / "namesrv.conf", "a") as keys:
        keys.write("needWaitForService=true\n")
    for node, program in [(node, nodes.RMQ) for node in order] + [(node, before) for node in reversed(order) if not options.upgrade]:
        node.stop()
        node.start(program)
        assert nodes.until(90, lambda: has_both(names), 1)
        time.sleep(ROUTES_SPREAD)
        send_in_order()
        print(f"{node.script} {node} is {program}")
    results = load.communicate("end\n")[0]
    print(results, end="")
    return load.returncode or "not ok" in results


if __name__ == "__main__":
    sys.exit(main())
