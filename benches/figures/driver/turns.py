"""Lets the systems take turns in each case, so that a change in the speed of the machine affects all of them.

A JVM server starts once, and serves all cases of its setup. Every other server starts anew for each turn.
"""

import os
import subprocess
import time
from collections.abc import Generator
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from .cases import Case, checked
from .clusters import JVM_KINDS, Cluster, Setup, System
from .loads import Sample, Turn
from .processes import Failure, stolen_secs

# Seconds of the only warm-up load without a JVM, and of each warm-up load with a JVM.
SHORT_WARM_UP, WARM_UP_STEP = 0.2, 1.0
# A step is steady if its rate is at most this factor above that of all earlier steps ...
MAX_GROWTH = 1.1
# ... and the JIT compilers have had work for at most this share of the time.
MAX_COMPILER_SHARE = 0.2
STEADY_STEPS = 2


@dataclass
class Plan:
    systems: list[System]
    cases: list[Case]
    # Replaces the rounds of each case.
    rounds: int | None
    secs: float
    # Seconds of warm-up for a Java client of RocketMQ in one turn, and the most for a server.
    warm_secs: float
    scratch: Path
    # The folder for profiles of rmq.
    profiles: Path | None
    # A binary that is instrumented for the compiler writes its counts only if it is not killed.
    stops_rmq_cleanly: bool
    running: dict[tuple[System, Setup], Cluster] = field(default_factory=dict)

    def run(self) -> Generator[tuple[System, Case, Sample], None, None]:
        try:
            for position, case in enumerate(self.cases):
                systems = [system for system in self.systems if system.kind in case.kinds]
                for system in systems * (1 if case.is_long else self.rounds or case.rounds):
                    yield system, case, self.take_turn(system, case)
                for system, setup in list(self.running):
                    if not any(system.kind in c.kinds and setup == c.setup for c in self.cases[position + 1 :]):
                        self.stop(system, setup)
        finally:
            for system, setup in list(self.running):
                self.stop(system, setup)

    def stop(self, system: System, setup: Setup) -> None:
        if cluster := self.running.pop((system, setup), None):
            cluster.stop()

    def take_turn(self, system: System, case: Case) -> Sample:
        key = (system, case.setup)
        if case.is_cold:
            self.stop(*key)
        try:
            if key not in self.running:
                self.running[key] = Cluster(system, case.setup, self.scratch)
                self.running[key].start()
            profile = self.profiles / f"{case.name}.{system.name}" if self.profiles and system.kind == "rmq" else None
            rmq = next((s.binary for s in [system, *reversed(self.systems)] if s.kind == "rmq"), Path("rmq"))
            with closing(Turn(self.running[key], rmq, profile)) as turn:
                sample = self.measure(turn, case)
            if self.stops_rmq_cleanly and system.kind == "rmq":
                self.running[key].stop_cleanly()
        except (Failure, OSError, subprocess.TimeoutExpired) as failure:
            sample = Sample({}, error=str(failure))
        if sample.error or system.kind not in JVM_KINDS:
            self.stop(*key)
        else:
            # The next system must not pay for writing back the data of this one.
            os.sync()
        return sample

    def measure(self, turn: Turn, case: Case) -> Sample:
        warm_up: dict[str, float] = {}
        if case.is_cold:
            pass
        elif turn.cluster.system.kind in JVM_KINDS or case.java_load:
            warm_up = self.warm_jvm(turn, case)
        else:
            checked(case.measure(turn, SHORT_WARM_UP))
        os.sync()
        turn.is_warm_up = False
        began, stolen = time.monotonic(), stolen_secs()
        sample = case.measure(turn, self.secs)
        sample.figures["stolen"] = (stolen_secs() - stolen) / (time.monotonic() - began)
        sample.figures |= warm_up
        return sample

    def warm_jvm(self, turn: Turn, case: Case) -> dict[str, float]:
        """Repeats the load until it is steady. The rate alone would not show that: it is flat while the JIT is busy.

        A Java client keeps getting faster after that, so it gets the whole time with every system.
        """
        began, best, steady = time.monotonic(), 0.0, 0
        was_steady = False
        while True:
            step_began, compiled = time.monotonic(), turn.compiler_secs()
            rate = case.measure(turn, WARM_UP_STEP).figures["rate"]
            now = time.monotonic()
            is_compiling = turn.compiler_secs() - compiled > MAX_COMPILER_SHARE * (now - step_began)
            steady = 0 if is_compiling or 0 < best * MAX_GROWTH < rate else steady + 1
            best = max(best, rate)
            was_steady = was_steady or steady >= STEADY_STEPS
            if (was_steady and not case.java_load) or now - began >= self.warm_secs:
                return {"warm_secs": now - began, "steady": float(was_steady)}
