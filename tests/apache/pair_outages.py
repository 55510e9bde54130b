"""Measures what clients see when the leader, the follower or the witness of a pair fails. Needs root.

Both Java clients run with default settings, as in tests/outages/run. A probe sends to both brokers every 10 ms, and so
measures the pause of the pair without the time that a client needs to find the new leader. Fails if a message is lost.
"""
import argparse
import itertools
import signal
import subprocess
import sys
import threading
import time

import nodes
import pair
from machines import HERE, Machine, prepare
from remoting import fastjson, topic_fields

sys.path.append(str(nodes.ROOT / "tests/outages"))
import pauses

FAULTS = ["kill", "freeze", "cut", "power"]
ROLES = ["leader", "follower", "witness", "in-turn"]


class Probe:
    def __init__(self, brokers):
        self.confirmed, self.numbers, self.is_running = {}, itertools.count(), True
        for node in brokers:
            threading.Thread(target=self.keep_sending, args=[node], daemon=True).start()

    def keep_sending(self, node):
        while self.is_running:
            key = str(next(self.numbers))
            if pair.send(node, "probe", key, seconds=1):
                self.confirmed[key] = time.time()
            time.sleep(0.01)

    def times(self, began):
        return sorted(at for at in self.confirmed.copy().values() if at > began)

    def longest_pause(self, began):
        return max(later - earlier for earlier, later in itertools.pairwise([began, *self.times(began)]))


class Cluster:
    def __init__(self, program):
        prepare()
        self.program, self.machines = program, {}
        self.names = nodes.name_server(9876, HERE).start(program)
        # Two controllers of Apache are no better than one.
        self.controllers = [self.controller(Machine(10 + number)) for number in range(1 if self.is_apache() else 2)]
        hosts = [node.address[0] for node in self.controllers]
        self.brokers = [self.place(machine, pair.broker(self.names, hosts, machine.host, 10911)) for machine in (Machine(20), Machine(21))]
        for node in *self.controllers, *self.brokers:
            node.start(program, waits=False)
        self.topics = [f"java{version}-{order}" for version in ([4] if self.is_apache() else [4, 5]) for order in ("plain", "ordered")]
        leader = self.until_whole()
        for node in self.brokers if self.is_apache() else [leader]:
            for topic in "probe", *self.topics:
                pair.ask(node.address, 17, topic_fields(topic, 4))
            pair.ask(node.address, 200, body={"groupName": "java5-ordered", "consumeMessageOrderly": True})
        self.probe = Probe(self.brokers)

    def is_apache(self):
        return self.program == nodes.FIVE

    def place(self, machine, node):
        self.machines[node] = machine
        return machine.install(node)

    def controller(self, machine):
        node = nodes.Node("mqcontroller", machine.host, pair.CONTROLLER_PORT)
        return self.place(machine, node.configure("-c", "controller.conf", pair.controller_keys(machine.host)))

    def figures(self, node):
        answer = pair.ask(node.address, 28, seconds=1)
        return fastjson(answer.body)["table"] if answer and not answer.code else {}

    def until_whole(self):
        """Returns the leader when the pair can fail over."""
        def leader():
            if self.is_apache():
                return pair.master_in_sync(self.controllers[0].address[0], self.brokers, 2)
            figures = {node: self.figures(node) for node in self.brokers}
            if any("groupAbstains" in own or "pairWitnessMissing" in own for own in figures.values()):
                return None
            return next((node for node, own in figures.items() if own.get("pairCopiesInSync") == "2"), None)
        found = nodes.until(180, leader, 0.2)
        assert found, "\n".join(node.log()[-3000:] for node in self.brokers)
        return found

    def with_role(self, role):
        leader = self.until_whole()
        match role:
            case "leader":
                return leader
            case "follower":
                return next(node for node in self.brokers if node is not leader)
            case _:
                return next(node for node in self.controllers if str(node) == self.figures(leader)["pairWitness"])

    def strike(self, node, fault):
        """Returns when the pair has accepted messages for three seconds."""
        if fault in ("cut", "power"):
            self.machines[node].unplug()
        if fault != "cut":
            node.process.send_signal(signal.SIGSTOP if fault == "freeze" else signal.SIGKILL)
        began = time.time() + 0.05
        assert nodes.until(60, lambda: self.probe.times(began)), "the pair accepts no messages"
        time.sleep(3)

    def mend(self, node, fault):
        if fault in ("kill", "power"):
            node.process.wait()
        if fault == "power":
            self.machines[node].lose_memory()
        self.machines[node].plug_in()
        if fault == "freeze":
            node.process.send_signal(signal.SIGCONT)
        elif fault != "cut":
            node.start(self.program)

    def start_clients(self):
        command = nodes.compiled(nodes.CACHE / f"clients-{nodes.FIVE}", nodes.ROOT / "tests/outages/Clients.java")
        endpoints = [] if self.is_apache() else [";".join(map(str, self.brokers))]
        with open(nodes.WORK / "clients.out", "w") as out, open(nodes.WORK / "clients.err", "w") as err:
            subprocess.Popen([*command, "Clients", str(self.names), *endpoints], stdin=subprocess.DEVNULL, stdout=out, stderr=err)

    def events(self):
        return pauses.read_events([nodes.WORK / "clients.out"])

    def until_flowing(self):
        if not nodes.until(180, lambda: pauses.is_flowing(self.topics, self.events()), 1):
            print("the clients have not recovered")


def fail_alone(cluster, role, fault):
    node = cluster.with_role(role)
    cluster.strike(node, fault)
    cluster.until_flowing()
    cluster.mend(node, fault)


def fail_in_turn(cluster, fault):
    """The witness stays away, and each broker fails as soon as the other one is back."""
    witness = cluster.with_role("witness")
    cluster.strike(witness, fault)
    for role in "leader", "follower":
        node = cluster.with_role(role)
        cluster.strike(node, fault)
        cluster.mend(node, fault)
    cluster.mend(witness, fault)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--apache", action="store_true", help="measure Apache, with the remoting client only")
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS)
    parser.add_argument("--roles", nargs="+", choices=ROLES, default=ROLES)
    options = parser.parse_args()
    cluster = Cluster(nodes.FIVE if options.apache else nodes.RMQ)
    cluster.start_clients()
    cluster.until_flowing()
    print(pauses.HEAD)
    is_sound = True
    for role, fault in itertools.product(options.roles, options.faults):
        began = time.time()
        if role == "in-turn":
            fail_in_turn(cluster, fault)
        else:
            fail_alone(cluster, role, fault)
        cluster.until_whole()
        cluster.until_flowing()
        window = (began, time.time())
        print(f"| probe | {role} {fault} | {cluster.probe.longest_pause(began):.2f} |")
        time.sleep(3)
        is_sound &= pauses.report(f"{role} {fault}", cluster.topics, cluster.events(), [window])
    cluster.probe.is_running = False
    time.sleep(2)
    lost = cluster.probe.confirmed.keys() - pair.stored_keys(cluster.until_whole(), "probe")
    print(f"{len(lost)} of the {len(cluster.probe.confirmed)} confirmed messages of the probe are lost")
    return not is_sound or bool(lost)


if __name__ == "__main__":
    sys.exit(main())
