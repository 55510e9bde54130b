"""The servers of one scenario, and what an operator does with them. Each broker has a machine with its own address."""
import json
import os
import shutil
import signal
import subprocess
import time
import uuid

import machines
import nodes

from . import steps

NAME = "broker-a"
PORT = 10911
PEER_PORT = 40911
CONTROLLER = f"{machines.HERE}:9878"
MACHINES = 6
# The seconds that an operator takes after a step. After a stop, they suffice for the other broker of a pair to serve alone.
PAUSE_AFTER_STOP = 6
PAUSE_AFTER_START = 2

COMMON_KEYS = {
    "autoCreateTopicEnable": "false",
    # The remoting clients ask for routes every 2 s, so a stopping leader need not forward their requests for 35 s.
    "groupDrainSeconds": 3,
    "diskSpaceEnoughBytes": 1 << 30,
    "mappedFileSizeCommitLog": 8 << 20,
    "maxIndexNum": 50_000,
}
PAIR_KEYS = {"enableControllerMode": "true", "controllerAddr": CONTROLLER}
GROUP_KEYS = ["enableDLegerCommitLog", "dLegerPeers", "dLegerSelfId"]
SLAVE_KEYS = {"brokerId": 1, "brokerRole": "SLAVE"}


def copy_folder(source, target):
    """Existing files are overwritten in place, so they keep their creation time."""
    subprocess.run(["cp", "-a", f"{source}/.", target], check=True)


class Broker:
    def __init__(self, names, machine, keys):
        self.node = nodes.broker(names, PORT, host=machine.host, **COMMON_KEYS | keys)
        self.store = self.node.folder / "store"
        # Its name in `dLegerPeers`.
        self.member = None
        self.move_to(machine)

    def __str__(self):
        return str(self.node)

    def configure(self, *removed, **changed):
        """Edits the configuration file, in which the broker also saves settings."""
        file = self.node.folder / "broker.conf"
        kept = [line for line in file.read_text().splitlines() if line.partition("=")[0].strip() not in (*removed, *changed)]
        added = [f"{key}={value}" for key, value in changed.items()]
        file.write_text("\n".join([*kept, *added, ""]))

    def move_to(self, machine):
        self.machine = machine
        self.node.machine = machine.launcher()
        self.node.address = (machine.host, PORT)
        self.configure(brokerIP1=machine.host, brokerIP2=machine.host)

    def launch(self, program=nodes.RMQ):
        """Starts the process, and does not wait."""
        steps.record(f"start {self} in {self.node.folder.name}")
        self.node.start(program, waits=False)

    def start(self, program=nodes.RMQ):
        self.launch(program)
        nodes.until(120, lambda: not self.is_running() or self.node.listens(), 0.2)
        assert self.is_running(), f"{self} does not start:\n{self.node.log()[-1500:]}"
        time.sleep(PAUSE_AFTER_START)

    def is_running(self):
        return self.node.process is not None and self.node.process.poll() is None

    def stop(self):
        steps.record(f"stop {self}")
        self.node.stop()
        time.sleep(PAUSE_AFTER_STOP)

    def delete_store(self):
        steps.record(f"delete the store of {self}")
        shutil.rmtree(self.store)

    def move_store_away(self):
        return self.store.rename(self.node.folder / f"store-{uuid.uuid4().hex}")

    def put_back(self, copy):
        """Replaces the store by new files with the content of the copy."""
        steps.record(f"put {copy.name} in place of the store of {self}")
        self.move_store_away()
        copy_folder(copy, self.store)

    def reboot_machine(self):
        self.machine.boot.write_text(str(uuid.uuid4()))


def kill(*brokers):
    """Kills the brokers at the same moment."""
    for broker in brokers:
        steps.record(f"kill {broker}")
        broker.node.process.kill()
    for broker in brokers:
        broker.node.process.wait()
    time.sleep(PAUSE_AFTER_STOP)


def snapshot(*brokers):
    """Returns a copy of the store of each running broker. All copies are of the same moment."""
    for broker in brokers:
        broker.node.process.send_signal(signal.SIGSTOP)

    copies = {}
    for broker in brokers:
        steps.record(f"copy the store of {broker}")
        copies[broker] = broker.node.folder / f"copy-{uuid.uuid4().hex}"
        copy_folder(broker.store, copies[broker])

    for broker in brokers:
        broker.node.process.send_signal(signal.SIGCONT)
    return copies


class Cluster:
    def __init__(self):
        machines.prepare()
        self.unused_machines = [machines.Machine(11 + number) for number in range(MACHINES)]
        # The endpoint of the gRPC SDK lists all brokers, as the manual recommends.
        self.endpoints = ";".join(f"{machine.host}:{PORT}" for machine in self.unused_machines)
        self.names = nodes.Node("mqnamesrv", machines.HERE, 9876)
        self.controller_store = self.names.folder / "controller"
        self.brokers = []
        self.stable_address = None
        # What the commands that change the cluster have printed.
        self.printed = ""

    def start_name_server(self, has_controller=False):
        keys = {"listenPort": self.names.address[1]}
        if has_controller:
            keys |= {"enableControllerInNamesrv": "true", "controllerStorePath": self.controller_store}
        self.names.configure("-c", "namesrv.conf", keys).start(nodes.RMQ)

    def restart_name_server(self, has_controller):
        self.names.stop()
        self.names.options = []
        self.start_name_server(has_controller)

    def new_machine(self):
        return self.unused_machines.pop(0)

    def new_broker(self, **keys):
        """Returns a broker with an empty store on a new machine. It is not started."""
        broker = Broker(self.names, self.new_machine(), keys)
        self.brokers.append(broker)
        return broker

    def attempt(self, line):
        """Runs `rmq` with the words of the line, and returns the finished process."""
        command = [nodes.RMQ, *line.split()]
        environment = os.environ | {"NAMESRV_ADDR": str(self.names)}
        steps.record(f"$ rmq {line}")
        result = subprocess.run(command, env=environment, cwd=nodes.WORK, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                                timeout=150, check=False)
        steps.record(f"exit code {result.returncode}\n{result.stdout}{result.stderr}")
        return result

    def rmq(self, line, exit_codes=(0,)):
        """Runs a command that must succeed."""
        result = self.attempt(line)
        output = result.stdout + result.stderr
        assert result.returncode in exit_codes, f"`rmq {line}` exits with {result.returncode}:\n{output[-1500:]}"
        self.printed += output

    def rows(self, line):
        """Returns the rows that a command prints, whatever its exit code is."""
        return json.loads(self.attempt(f"{line} -o json").stdout or "[]")

    def doctor(self):
        result = self.attempt("doctor")
        return result.stdout + result.stderr

    def wait_until_healthy(self, brokers):
        self.rmq(f"cluster health --wait 60s --brokers {brokers}")

    def current_master(self):
        for row in self.rows("cluster list"):
            if row["brokerId"] == 0 and row["load"]:
                return self.broker_of(row)
        return None

    def broker_of(self, row):
        # A leader with a stable address is listed under that address.
        if row["address"] == self.stable_address:
            return next(broker for broker in self.brokers if broker.member == row["group"]["member"])
        return next((broker for broker in self.brokers if str(broker) == row["address"]), None)

    def master(self):
        master = nodes.until(60, self.current_master, 1)
        assert master, "no broker becomes the master"
        return master

    def require_no_master(self):
        time.sleep(PAUSE_AFTER_STOP)
        master = self.current_master()
        assert master is None, f"{master} is the master, although the manual says that no broker is elected"

    def member_name(self, broker):
        return next(row["group"]["member"] for row in self.rows("cluster list") if row["address"] == str(broker))

    def master_first(self, brokers):
        master = self.master()
        return [master, *(broker for broker in brokers if broker is not master)]

    def start_all(self, brokers):
        """Starts new brokers, and returns them with the master first."""
        for broker in brokers:
            broker.launch()
        self.wait_until_healthy(len(brokers))
        return self.master_first(brokers)
