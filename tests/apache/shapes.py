"""Runs the gRPC SDKs, with all their features at once, on each shape and entrance of a cluster, and through faults."""
import argparse
import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext

import nodes
from shaped import report
from shaped.application import Application
from shaped.cluster import ENTRANCES, SHAPES, Cluster
from shaped.conditions import CONDITIONS, DEFAULT_CONDITIONS, applies
from shaped.load import Load, subscribe_to_steady_keys
from shaped.sdks import SDKS
from shaped.verdict import Verdict

# Seconds of load before a fault.
LEAD_IN = 4
# Seconds after the load. With the length of a fault, this exceeds the 60 s for which an interrupted delivery can stay invisible.
DELIVERY_TIMEOUT = 50
# JVMs start one at a time, so that they do not take the CPU from applications that are being timed.
STARTING = threading.Lock()


def start_applications(cluster, commands, cleanup):
    applications = []
    ready = 0
    for sdk in sorted(commands, key=lambda sdk: -sdk.subscription_delay):
        cluster.create_resources(sdk)
        with STARTING if sdk.java_class else nullcontext():
            application = Application(sdk, commands[sdk], cluster.endpoints(sdk), cluster.folder / sdk.name)
            cleanup.callback(application.stop)
            application.start_clients()
            subscribe_to_steady_keys(application)
        applications.append(application)
        ready = max(ready, time.monotonic() + sdk.subscription_delay)
    time.sleep(max(0, ready - LEAD_IN - time.monotonic()))
    return sorted(applications, key=lambda application: SDKS.index(application.sdk))


def run_condition(cluster, applications, condition):
    loads = [Load(application, condition) for application in applications]

    def subscribe():
        for load in loads:
            load.add_lite_topics()

    for load in loads:
        load.start()
    time.sleep(LEAD_IN)
    for application in applications:
        application.write_log(f"# {condition}\n")
    try:
        period = CONDITIONS[condition](cluster, subscribe)
    finally:
        for load in loads:
            load.stopping.set()
    load_average = os.getloadavg()[0]
    for load in loads:
        load.join()
    nodes.until(DELIVERY_TIMEOUT, lambda: all(load.has_arrived() for load in loads), pause=0.5)
    cluster.require_running()
    verdicts = [Verdict(load, period, cluster.stored_messages(load.sdk)) for load in loads]
    return report.Row(f"{cluster.shape} {cluster.entrance} {condition}", verdicts, load_average)


def run_cluster(cluster, conditions, commands):
    """Returns the rows of the conditions that could be run."""
    rows = []
    with ExitStack() as cleanup:
        cleanup.callback(cluster.kill, cluster.servers)
        try:
            cluster.start_missing()
            applications = start_applications(cluster, commands, cleanup)
            for condition in conditions:
                rows.append(run_condition(cluster, applications, condition))
                report.print_findings(rows[-1])
        except AssertionError as error:
            print(f"{cluster.shape} {cluster.entrance}: not finished: {error}")
    return rows


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    names = [sdk.name for sdk in SDKS]
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=SHAPES)
    parser.add_argument("--entrances", nargs="+", choices=ENTRANCES, default=ENTRANCES)
    parser.add_argument("--conditions", nargs="+", choices=CONDITIONS, default=DEFAULT_CONDITIONS, help="[default: all but frozen]")
    parser.add_argument("--sdks", nargs="+", choices=names, default=names)
    parser.add_argument("--jobs", type=int, default=2, help="clusters that run at a time [default: %(default)s]")
    return parser.parse_args()


def main():
    options = parse_options()
    began = time.monotonic()
    commands = {sdk: sdk.build() for sdk in SDKS if sdk.name in options.sdks}
    runs = []
    cells = 0
    with ThreadPoolExecutor(options.jobs) as pool:
        # Pairs take longest, so they start first.
        for shape in sorted(options.shapes, key=SHAPES.index, reverse=True):
            conditions = [name for name in CONDITIONS if name in options.conditions and applies(name, shape)]
            if not conditions:
                continue
            for entrance in options.entrances:
                runs.append(pool.submit(run_cluster, Cluster(shape, entrance), conditions, commands))
                cells += len(conditions) * len(commands)
    rows = [row for run in runs for row in run.result()]
    report.print_cells(rows, commands)
    report.print_pauses(rows)
    passed = sum(not row.failures(verdict) for row in rows for verdict in row.verdicts)
    print(f"\n{passed} of {cells} cells passed in {time.monotonic() - began:.0f} s")
    sys.exit(0 if cells and passed == cells else 1)


if __name__ == "__main__":
    main()
