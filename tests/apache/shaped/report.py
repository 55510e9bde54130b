"""Prints the findings and the tables of the matrix."""
from dataclasses import dataclass

from . import limits
from .sdks import CONSUMERS


@dataclass
class Row:
    """One condition of one cluster, with a verdict for each SDK."""
    name: str
    verdicts: list
    # Far above the number of cores, slow calls say nothing about rmq.
    load_average: float

    def label(self, verdict, kind):
        return f"{self.name} {verdict.load.sdk.name}: {kind}"

    def failures(self, verdict):
        return sum(not limits.reason(self.label(verdict, kind)) for kind in verdict.findings)


def print_findings(row):
    lines = []
    for verdict in row.verdicts:
        for kind, text in verdict.findings.items():
            label = row.label(verdict, kind)
            reason = limits.reason(label)
            note = f" (expected: {reason})" if reason else ""
            lines.append(f"{label}: {text}{note}\n")
    # One write keeps the lines of two clusters apart.
    print("".join(lines), end="")


def print_table(title, lines):
    print(f"\n{title}")
    widths = [max(map(len, column)) for column in zip(*lines)]
    for line in lines:
        print("  ".join(cell.ljust(width) for cell, width in zip(line, widths)).rstrip())


def print_cells(rows, sdks):
    lines = [["", *(sdk.name for sdk in sdks), "acknowledged", "repeats", "load average"]]
    for row in rows:
        cells = [str(row.failures(verdict) or "ok") for verdict in row.verdicts]
        acknowledged = sum(verdict.acknowledged for verdict in row.verdicts)
        repeats = sum(verdict.repeats for verdict in row.verdicts)
        lines.append([row.name, *cells, str(acknowledged), str(repeats), f"{row.load_average:.0f}"])
    print_table("Findings in each cell", lines)


def print_pauses(rows):
    lines = []
    for row in rows:
        for verdict in row.verdicts:
            if not verdict.period.changes_leader:
                continue
            sdk = verdict.load.sdk
            pauses = [f"{verdict.pause(consumer):.1f}" if consumer in sdk.consumers else "-" for consumer in CONSUMERS]
            lines.append([row.name, sdk.name, f"{verdict.send_recovery():.1f}", *pauses])
    if lines:
        print_table("Longest pauses in seconds (inf: a message never arrived)", [["", "", "sends", *CONSUMERS], *lines])
