"""Runs the procedures of the manual on pairs, failover, replication and backups under Java clients, and judges them by ids."""
import argparse
import fnmatch
import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import nodes
from manual import backup, failover, pairs, replication, switching
from manual.clients import Clients
from manual.cluster import Cluster
from manual.trial import Trial

SCENARIO_TIMEOUT = 900


def by_name(scenarios):
    return {scenario.__name__.replace("_", "-"): scenario for scenario in scenarios}


SHORTENING = by_name([*pairs.SHORTENING, *failover.SHORTENING, *replication.SHORTENING, *backup.SHORTENING])
# The longest scenarios start first.
SCENARIOS = by_name(switching.SCENARIOS) | SHORTENING
SCENARIOS |= by_name([*pairs.SCENARIOS, *failover.SCENARIOS, *replication.SCENARIOS, *backup.SCENARIOS])


def run_scenario(name, java, timers):
    """Runs one scenario in this process, and returns whether it has passed."""
    cluster = Cluster()
    trial = Trial(name, cluster, Clients(java, timers), timers)
    try:
        SCENARIOS[name](trial)
    except (AssertionError, subprocess.SubprocessError) as error:
        trial.findings.append(str(error))
        trial.notes.append(f"the doctor says:\n{cluster.doctor()}")
        trial.report("not finished", f"{len(trial.clients.acknowledged)} acknowledged")
    return not trial.has_failed


def run_isolated(name, java, timers):
    """Runs a scenario in namespaces of its own, so that all scenarios can use the same addresses."""
    folder = nodes.WORK / name
    folder.mkdir()
    namespaces = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", 'ip link set lo up && "$@"; exit $?', "-"]
    worker = [sys.executable, "-u", __file__, "--worker", json.dumps({"name": name, "java": java, "timers": timers})]
    began = time.monotonic()
    with open(folder / "output", "w") as output:
        process = subprocess.Popen([*namespaces, *worker], env=os.environ | {"TMPDIR": str(folder)}, stdout=output, stderr=output)
    if not nodes.until(SCENARIO_TIMEOUT, lambda: process.poll() is not None, 0.5):
        process.kill()

    has_passed = process.wait() == 0
    printed = (folder / "output").read_text()
    print(f"{printed}{name} has {'passed' if has_passed else 'FAILED'} in {time.monotonic() - began:.0f} s\n", end="")
    return has_passed


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"scenarios: {' '.join(sorted(SCENARIOS))}")
    parser.add_argument("--only", nargs="+", metavar="NAME", default=["*"], help="scenarios to run; * is any text")
    parser.add_argument("--shortening", action="store_true", help="run only scenarios in which the log gets shorter")
    parser.add_argument("--client", choices=[nodes.FOUR, nodes.FIVE], default=nodes.FOUR, help="remoting client [default: %(default)s]")
    parser.add_argument("--timers", choices=["short", "default"], default="short", help="of the remoting client [default: %(default)s]")
    parser.add_argument("--jobs", type=int, default=6, help="scenarios that run at a time [default: %(default)s]")
    parser.add_argument("--worker", type=json.loads, help=argparse.SUPPRESS)
    options = parser.parse_args()

    offered = SHORTENING if options.shortening else SCENARIOS
    for pattern in options.only:
        if not fnmatch.filter(offered, pattern):
            parser.error(f"no scenario matches '{pattern}'")
    options.names = [name for name in offered if any(fnmatch.fnmatch(name, pattern) for pattern in options.only)]
    return options


def main():
    options = parse_options()
    if options.worker:
        return 0 if run_scenario(**options.worker) else 1

    began = time.monotonic()
    java = nodes.compiled(nodes.CACHE / f"clients-{options.client}", nodes.HERE / "manual/Clients.java")
    with ThreadPoolExecutor(options.jobs) as pool:
        runs = {name: pool.submit(run_isolated, name, java, options.timers) for name in options.names}
    failed = [name for name, run in runs.items() if not run.result()]

    print(f"\n{len(runs) - len(failed)} of {len(runs)} scenarios passed in {time.monotonic() - began:.0f} s")
    if failed:
        print("failed:", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
