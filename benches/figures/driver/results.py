"""The JSON file with all samples. Tables and goals use the median of the samples of a system in a case."""

import json
import os
import platform
import re
import statistics
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .processes import Failure


@dataclass
class Record:
    system: str
    kind: str
    # Changes with the binary or the jars.
    version: str
    case: str
    figures: dict[str, float]
    threads: dict[str, float]
    date: str = field(default_factory=lambda: time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()))


def this_machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    cpu = model[1] if model else platform.machine()
    return f"{cpu}, {len(os.sched_getaffinity(0))} CPUs, {memory:.0f} GiB, Linux {platform.release().split('-')[0]}"


@dataclass
class Results:
    machine: str = field(default_factory=this_machine)
    records: list[Record] = field(default_factory=list)

    @staticmethod
    def read(path: Path) -> "Results":
        try:
            content = json.loads(path.read_text())
            return Results(content["machine"], [Record(**record) for record in content["records"]])
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise Failure(f"cannot read results from '{path}': {error}") from error

    def write(self, path: Path) -> None:
        records = ",\n".join(json.dumps(asdict(record)) for record in self.records)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f'{{"machine": {json.dumps(self.machine)}, "records": [\n{records}\n]}}\n')

    def add(self, new: Record) -> None:
        """Adds a sample. It replaces the samples of other versions, and those of a JVM that was not steady."""
        new.figures = {key: float(f"{value:.5g}") for key, value in new.figures.items()}
        new.threads = {key: float(f"{value:.3g}") for key, value in new.threads.items()}
        for old in self.of(new.system, new.case):
            if old.version != new.version or old.figures.get("steady", 1) < new.figures.get("steady", 1):
                self.records.remove(old)
        self.records.append(new)

    def of(self, system: str, case: str) -> list[Record]:
        return [record for record in self.records if (record.system, record.case) == (system, case)]

    def binaries(self) -> list[str]:
        """The names of the rmq binaries."""
        return list(dict.fromkeys(record.system for record in self.records if record.kind == "rmq"))

    def value(self, system: str, case: str, figure: str) -> float | None:
        values = [record.figures[figure] for record in self.of(system, case) if figure in record.figures]
        return statistics.median(values) if values else None

    def threads(self, system: str, case: str) -> dict[str, float]:
        records = self.of(system, case)
        names = {name for record in records for name in record.threads}
        return {name: statistics.median(record.threads.get(name, 0) for record in records) for name in sorted(names)}

    def is_steady(self, system: str, case: str) -> bool:
        return all(record.figures.get("steady", 1) for record in self.of(system, case))


def ratio(dividend: float | None, divisor: float | None) -> float | None:
    return dividend / divisor if dividend is not None and divisor else None


def number(value: float | None) -> str:
    """Formats with three significant digits, but at most two decimals."""
    if value is None:
        return ""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.{0 if rounded >= 100 or value == 0 else 1 if rounded >= 10 else 2}f}"
