"""Writes messages in each of rmq's ways to each release of Apache, and compares them with what its Java client receives."""
import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from nodes import RMQ
from writing.messages import now
from writing.release import PROFILES, Release, classes
from writing.source import Source
from writing.verdict import differences
from writing.ways import WAYS, CommandFailed, Job, Way, library_program

# Differences that are printed for each way, without --full.
SHOWN = 2


class Task(NamedTuple):
    """One way of one binary."""

    way: Way
    binary: Path
    name: str

    @property
    def topics(self):
        return [topic.format(self.name) for topic in self.way.topics]


def parse_options():
    ways = [way.name for way in WAYS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--releases", nargs="+", choices=PROFILES, default=list(PROFILES), metavar="VERSION", help=f"some of: {' '.join(PROFILES)}")
    parser.add_argument("--ways", nargs="+", choices=ways, default=ways, metavar="WAY", help=f"some of: {' '.join(ways)}")
    parser.add_argument("--binaries", nargs="+", type=Path, default=[Path(RMQ)], metavar="RMQ",
                        help="the binaries that write, each with the program examples/sending beside it [default: $RMQ]")
    parser.add_argument("--jobs", type=int, default=2, help="releases that run at the same time [default: 2]")
    parser.add_argument("--full", action="store_true", help="print all differences")
    options = parser.parse_args()

    for program in map(library_program, options.binaries):
        if "library" in options.ways and not program.exists():
            parser.error(f"{program} does not exist: build it with `cargo build --release --example sending`")
    return options


def attempt(task, release, source):
    """Returns the differences."""
    began = now()
    try:
        expected = task.way.write(Job(task.binary, release, source, task.name))
    except CommandFailed as error:
        return [str(error)]
    return list(differences(release, task.topics[0], expected, began))


def run_release(version, tasks, source):
    """Returns the differences for each task that the release supports. The tasks run together, because most of them wait."""
    topics = [topic for task in tasks for topic in task.topics]
    with Release(version, topics) as release, ThreadPoolExecutor(len(tasks)) as threads:
        supported = [task for task in tasks if not release.is_before(task.way.since)]
        results = {}
        for runs_last in (False, True):
            started = {task: threads.submit(attempt, task, release, source) for task in supported if task.way.runs_last == runs_last}
            results |= {task: future.result() for task, future in started.items()}
        return results


def show(version, results, options):
    for binary in options.binaries:
        own = {task.way.name: lines for task, lines in results.items() if task.binary == binary}
        wrong = {way: lines for way, lines in own.items() if lines}
        verdict = "not ok" if wrong else "ok"
        print(f"{verdict} {version} {binary}: {len(own) - len(wrong)} of {len(own)} ways")
        for way, lines in wrong.items():
            for line in lines if options.full else lines[:SHOWN]:
                print(f"  {way}: {line}")


def main():
    options = parse_options()
    ways = [way for way in WAYS if way.name in options.ways]
    tasks = [Task(way, binary, f"{way.name}-{number}") for number, binary in enumerate(options.binaries) for way in ways]
    began = time.monotonic()
    classes()
    source = Source([task.name for task in tasks if task.way.name == "mirrored"])

    failed = []
    with ThreadPoolExecutor(options.jobs) as threads:
        runs = threads.map(lambda version: run_release(version, tasks, source), options.releases)
        for version, results in zip(options.releases, runs, strict=True):
            show(version, results, options)
            if any(results.values()):
                failed.append(version)
    print(f"{len(options.releases)} releases took {time.monotonic() - began:.0f} s")
    if failed:
        sys.exit(f"differences on {' '.join(failed)}")


main()
