"""Switches a pair in controller mode from Apache to rmq and back, as docs/switching.md says, with the same files."""
import argparse
import shutil
import signal
import subprocess

import nodes
import pair
from remoting import topic_fields

HOST, TOPIC = "127.0.0.1", "Orders"
CONTROLLER = f"{HOST}:{pair.CONTROLLER_PORT}"


class Cluster:
    def __init__(self):
        keys = {"listenPort": 9876, "enableControllerInNamesrv": "true"} | pair.controller_keys(HOST)
        self.names = nodes.Node("mqnamesrv", HOST, 9876).configure("-c", "namesrv.conf", keys)
        self.brokers = [pair.broker(self.names, [HOST], HOST, port) for port in (10911, 10921)]
        self.confirmed = []

    def master(self, copies):
        master = nodes.until(120, lambda: pair.master_in_sync(HOST, self.brokers, copies), 0.5)
        assert master, "\n".join(node.log() for node in self.brokers)
        return master

    def other(self, node):
        return next(other for other in self.brokers if other is not node)

    def send(self, node, phase):
        for number in range(100):
            key = f"{phase}-{number}"
            assert nodes.until(60, lambda key=key: pair.send(node, TOPIC, key), 0.5), node.log()
            self.confirmed.append(key)

    def check(self, node, what):
        def found():
            return list(dict.fromkeys(pair.stored_keys(node, TOPIC)))
        assert nodes.until(10, lambda: found() == self.confirmed), set(found()) ^ set(self.confirmed)
        print(f"ok {what}: {len(self.confirmed)} messages")

    def mqadmin(self, line, expected):
        """Runs a command with Apache's tool and with rmq's, which must print the same."""
        real = [*nodes.java(nodes.JARS[nodes.FIVE]), "org.apache.rocketmq.tools.command.MQAdminStartup"]
        words = [*line.split(), "-n", str(self.names)]
        for tool in real, [nodes.RMQ, "mqadmin"]:
            printed = subprocess.run([*tool, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False).stdout
            assert expected in printed, f"{tool[0]} {line}:\n{printed}"
        print(f"ok mqadmin {line}")


def kill(*victims):
    for node in victims:
        node.process.kill()
        node.process.wait()


def run_on_apache(cluster):
    """Returns the master. The store of the other broker ends in a message that the master never got."""
    for node in cluster.names, *cluster.brokers:
        node.start(nodes.FIVE)
    first = cluster.master(2)
    second = cluster.other(first)
    for node in cluster.brokers:
        pair.ask(node.address, 17, topic_fields(TOPIC, 1))
    cluster.send(first, "first")
    second.process.send_signal(signal.SIGSTOP)
    assert not pair.send(first, TOPIC, "foreign")
    kill(first, second)
    second.start(nodes.FIVE)
    assert nodes.until(120, lambda: pair.master_in_sync(HOST, cluster.brokers, 1) is second, 0.5)
    cluster.send(second, "second")
    return second


def switch_to_rmq(cluster, master):
    cluster.names.stop()
    cluster.names.start(nodes.RMQ)
    cluster.send(master, "new-controller")
    master.stop()
    for node in cluster.brokers:
        node.start(nodes.RMQ, waits=False)
    assert cluster.master(2) is master
    cluster.check(master, "rmq has the store of the last master")
    stale = cluster.other(master)
    assert list((stale.folder / "store").glob("commitlog-cut-*")), "the foreign tail is not set aside"

    cluster.mqadmin(f"getControllerMetaData -a {CONTROLLER}", f"#ControllerLeaderAddress\t{CONTROLLER}")
    cluster.mqadmin(f"getSyncStateSet -a {CONTROLLER} -b {pair.NAME}", f"#MasterAddr\t{master}")
    cluster.mqadmin(f"getBrokerEpoch -b {pair.NAME}", "epoch=1, startOffset=0,")
    number = (stale.folder / "store/brokerIdentity").read_text().split("#")[-1].strip()
    target = f"-a {CONTROLLER} -c DefaultCluster -bn {pair.NAME} -b {number}"
    cluster.mqadmin(f"electMaster {target}", f"#BrokerMasterAddr\t{stale}")
    cluster.mqadmin(f"cleanBrokerMetadata {target}", f"broker {number} is running")
    cluster.send(stale, "elected")
    assert cluster.master(2) is stale
    kill(stale)
    cluster.send(master, "alone")
    cluster.check(master, "rmq fails over")
    stale.start(nodes.RMQ)
    return cluster.master(2)


def switch_back(cluster, master):
    slave = cluster.other(master)
    for node in slave, master, cluster.names:
        node.stop()
    shutil.rmtree(cluster.names.folder / "DLedgerController")
    for node in cluster.brokers:
        (node.folder / "store/brokerIdentity").unlink()
    cluster.names.start(nodes.FIVE)
    master.start(nodes.FIVE)
    assert cluster.master(1) is master
    slave.start(nodes.FIVE)
    assert cluster.master(2) is master
    cluster.send(master, "back")
    cluster.check(master, "Apache has the store of the last leader")
    kill(master)
    cluster.send(slave, "failed-over")
    cluster.check(slave, "Apache fails over")
    return slave


def main():
    argparse.ArgumentParser(description=__doc__).parse_args()
    cluster = Cluster()
    master = switch_to_rmq(cluster, run_on_apache(cluster))
    master = switch_back(cluster, master)
    master.stop()
    cluster.names.stop()
    cluster.names.start(nodes.RMQ)
    for node in cluster.brokers:
        node.start(nodes.RMQ, waits=False)
    cluster.check(cluster.master(2), "a second switch to rmq")


if __name__ == "__main__":
    main()
