"""Healthy applications with default settings on one CPU: looking at them causes no warning, and delays no message."""
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import nodes
from drills.incidents import expire
from drills.site import Site, application
from nodes import RMQ, until

QUEUES = 8
# Two runs differ by this many seconds even if nobody looks.
NOISE = 3


def commands(site):
    """The command of each application, by the name of its group."""
    grpc = str(site.others[0] if site.others else site.brokers[0])
    return {
        "java4": [*application(nodes.FOUR), "App", "concurrently", site.names, "java4", "*"],
        "java5": [*application(), "App", "concurrently", site.names, "java5", "*"],
        "java5-polling": [*application(), "App", "polling", site.names, "java5-polling", "*"],
        "spring": site.spring_command("spring"),
        "go": ["env", "GOMAXPROCS=1", nodes.CACHE / "go-listener", site.names, "go"],
        "sdk-java": [*application(), "App", "grpc", grpc, "sdk-java", "*"],
        "sdk-python": [sys.executable, nodes.HERE / "drills/simple_consumer.py", grpc, "sdk-python"],
    }


class Application:
    def __init__(self, site, command):
        with open(site.folder / "errors", "a") as errors:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, text=True)
        site.processes.append(self.process)
        self.arrivals = {}
        threading.Thread(target=self.read, daemon=True).start()
        until(120, lambda: "started" in self.arrivals or self.process.poll())
        assert "started" in self.arrivals, f"{command[-3:]} does not start: {(site.folder / 'errors').read_text()}"

    def read(self):
        for line in self.process.stdout:
            if line.startswith("@"):
                self.arrivals.setdefault(line[1:].strip(), time.monotonic())

    def tell(self, line):
        print(line, file=self.process.stdin, flush=True)


def prepare(site, is_watched):
    """A new group meets an old topic, so that its members have no offsets at first."""
    site.up(queues=QUEUES, has_console=is_watched)
    if site.program == RMQ:
        expire(site)
        assert until(30, lambda: all(row["minOffset"] for row in site.rows("topic status Orders")), 1)
        site.rmq("broker config set fileReservedTime=72")
    else:
        site.others.append(nodes.proxy(site.names, site.port + 81).start(site.program))
    for group in commands(site):
        site.rmq("group create", group)


def live(site):
    """Returns for each application the longest delay of a message in a calm phase, and how many messages it has missed."""
    apps = {group: Application(site, command) for group, command in commands(site).items()}
    sent = {}

    def send(phase, count, pause, queues):
        for number in range(count):
            sent[f"{phase}-{number}"] = time.monotonic()
            site.send(queues[number % len(queues)], f"{phase}-{number}")
            time.sleep(pause)

    def tell_all(line):
        for app in apps.values():
            app.tell(line)

    def missed(app):
        return sent.keys() - app.arrivals.keys()

    # Each client has chosen where it begins by then. Six queues stay quiet.
    time.sleep(5)
    tell_all("join")
    time.sleep(8)
    send("start", 50, 0.4, [0, 4])
    tell_all("leave")
    send("rebalance", 25, 0.4, [0, 4])
    time.sleep(45)
    send("idle", QUEUES, 0.2, range(QUEUES))
    until(30, lambda: not any(map(missed, apps.values())), 0.5)
    calm = dict(sent)
    if site.program == RMQ:
        for group in apps:
            site.rmq("limit set group", group, "--receive-messages", 10)
    send("backlog", 500, 0, range(QUEUES))
    until(150, lambda: not any(map(missed, apps.values())), 1)
    delays = {group: max((app.arrivals[body] - at for body, at in calm.items() if body in app.arrivals), default=0) for group, app in apps.items()}
    return {group: round(delay, 1) for group, delay in delays.items()}, {group: len(missed(app)) for group, app in apps.items() if missed(app)}


def live_unwatched(site):
    control = Site(f"{site.name}_unwatched", site.program)
    try:
        prepare(control, is_watched=False)
        return live(control)
    finally:
        control.end()


def healthy_applications(site):
    # One cluster after the other, because two of Apache's overload a machine with two cores.
    usual, usually_missed = live_unwatched(site)
    prepare(site, is_watched=True)
    warnings, looks = set(), 0
    with ThreadPoolExecutor() as pool:
        watched = pool.submit(live, site)
        while not watched.done():
            warnings |= {(own["code"], own["where"], own["found"]) for own in site.rows("doctor") if own["severity"] != "note"}
            warnings |= {(own["labels"].get("code"), own["labels"].get("where"), "alert") for own in site.alerts()}
            looks += 1
            time.sleep(1)
    delays, missed = watched.result()
    late = [group for group, delay in delays.items() if delay > usual[group] + NOISE]
    result = f"{looks} examinations, false findings: {sorted(warnings, key=str)}, missed: {missed} (unwatched {usually_missed}), longest delays: {delays} (unwatched {usual})"
    errors = (site.folder / "errors").read_text()
    assert not (warnings or late or missed), f"{result}\n{errors[-4000:]}"
    return result


def apache_healthy_applications(site):
    return healthy_applications(site)
