"""Formats results for the terminal."""

from .cases import CASES
from .goals import goals
from .results import Results, number


def aligned(rows: list[list[str]]) -> str:
    """Returns nothing if there is only the row with the headings."""
    widths = [max(map(len, column)) for column in zip(*rows)]
    lines = ("  ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) for row in rows)
    return "\n".join(lines) if len(rows) > 1 else ""


def figures(results: Results) -> str:
    systems = list(dict.fromkeys(record.system for record in results.records))
    rows = [["figure (* not steady)", *systems]]
    for case in (case.name for case in CASES):
        names = dict.fromkeys(name for record in results.records if record.case == case for name in record.figures)
        marks = ["" if results.is_steady(system, case) else "*" for system in systems]
        for name in (name for name in names if name not in ("secs", "steady", "warm_secs")):
            values = (number(results.value(system, case, name)) for system in systems)
            rows.append([f"{case} {name}", *(value + mark for value, mark in zip(values, marks))])
    return aligned(rows)


def threads(results: Results) -> str:
    times = {f"{case.name} {rmq}": results.threads(rmq, case.name) for case in CASES for rmq in results.binaries()}
    # Threads with less than 1 % of the time in every case are left out.
    names = sorted({name for row in times.values() for name, us in row.items() if us > sum(row.values()) / 100})
    rows = [[title, *(number(row.get(name)) for name in names)] for title, row in times.items() if row]
    return aligned([["CPU µs for each message, by thread", *names], *rows])


def verdicts(results: Results) -> str:
    rows = [["goal", "limit", *(word for rmq in results.binaries() for word in (rmq, ""))]]
    for same in zip(*(goals(results, rmq) for rmq in results.binaries())):
        if any(goal.measured is not None for goal in same):
            cells = (word for goal in same for word in (number(goal.measured), goal.verdict()))
            rows.append([f"{same[0].case} {same[0].figure}", same[0].bound(), *cells])
    return aligned(rows)


def summary(results: Results) -> str:
    return "\n\n".join(filter(None, (figures(results), threads(results), verdicts(results))))
