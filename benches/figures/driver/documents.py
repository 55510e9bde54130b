"""Writes the tables of the pages with figures.

The table NAME replaces the lines between `<!-- figures: NAME -->` and `<!-- /figures -->`.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from .processes import Failure
from .results import Results, number, ratio
from .titles import CASE_TITLES, SYSTEM_TITLES, WORDS

RMQ = "rmq"
ROCKETMQ = ["apache4", "apache5", RMQ, "floor"]
LOADS = ["send128", "send1k", "send4k", "rtt", "batch32", "conns256", "pull", "syncflush"]
GRPC_LOADS = ["grpc-send", "grpc-receive"]
REPLICATED_LOADS = [f"{setup}{load}" for load in ("rtt", "send128") for setup in ("", "pair-", "witness-", "three-")]
PERCENTILES = ["p50_us", "p99_us", "p999_us"]
# The pages of each language. Together, they have every table.
PAGES = [["docs/benchmarks.md", "benches/FIGURES.md"], ["docs/benchmarks.zh-CN.md", "benches/FIGURES.zh-CN.md"]]
BLOCK = re.compile(r"(<!-- figures: ([\w-]+) -->\n).*?(<!-- /figures -->)", re.DOTALL)


def markdown(headings: list[str], rows: list[list[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in [headings, *rows]]
    return "\n".join([lines[0], "|---" * len(headings) + "|", *lines[1:]]) if rows else ""


@dataclass
class Page:
    results: Results
    # Index into the pairs of titles.py: 0 for English, 1 for Chinese.
    language: int

    def word(self, key: str) -> str:
        return (WORDS | CASE_TITLES | SYSTEM_TITLES)[key][self.language]

    def cell(self, system: str, case: str, figure: str) -> str:
        text = number(self.results.value(system, case, figure))
        return f"{text} †" if text and not self.results.is_steady(system, case) else text

    def measured(self, systems: list[str], cases: list[str]) -> list[str]:
        return [system for system in systems if any(self.results.of(system, case) for case in cases)]

    def by_case(self, cases: list[str], figure: str, other: str) -> str:
        """One figure, with a row for each case. The last column is the ratio of rmq to `other`."""
        systems, value = self.measured(ROCKETMQ, cases), self.results.value
        rows = []
        for case in cases:
            if self.results.of(RMQ, case):
                factor = number(ratio(value(RMQ, case, figure), value(other, case, figure)))
                rows.append([self.word(case), *(self.cell(system, case, figure) for system in systems), factor])
        return markdown([self.word(figure), *map(self.word, systems), f"rmq : {self.word(other)}"], rows)

    def by_figure(self, cases: list[str], figures: list[str], systems: list[str]) -> str:
        """A row for each figure of each case."""
        systems, rows = self.measured(systems, cases), []
        for case in cases:
            known = [figure for figure in figures if self.results.value(RMQ, case, figure) is not None]
            for figure in known:
                title = self.word(case) if figure == known[0] else ""
                rows.append([title, self.word(figure), *(self.cell(system, case, figure) for system in systems)])
        return markdown([self.word("case"), self.word("figure"), *map(self.word, systems)], rows)

    def threads(self) -> str:
        names, rows = ["store-append", "store-dispatch"], []
        for case in LOADS + GRPC_LOADS:
            if times := self.results.threads(RMQ, case):
                serial = [times.pop(name, 0.0) for name in names]
                rows.append([self.word(case), *map(number, [*serial, sum(times.values())])])
        return markdown([self.word("cpu_us"), *(f"`{name}`" for name in names), self.word("other threads")], rows)

    def run(self) -> str:
        records = self.results.records
        rounds = [len(self.results.of(record.system, record.case)) for record in records]
        counts = "–".join(map(str, sorted({min(rounds), max(rounds)})))
        return self.word("run").format(machine=self.results.machine, date=max(r.date for r in records)[:10], rounds=counts)

    def tables(self) -> dict[str, str]:
        others = [RMQ, "nats", "kafka"]
        return {
            "run": self.run(),
            "real": self.by_figure(["orders", "delayed", "transactions", "sustained"], ["rate", "cpu_us", "p99_us", "rejected"], ROCKETMQ),
            "rates": self.by_case(LOADS, "rate", "apache4"),
            "cpu": self.by_case(LOADS, "cpu_us", "floor"),
            "p99": self.by_case(LOADS, "p99_us", "apache4"),
            "threads": self.threads(),
            "delivery": self.by_figure(["latency", "groups1000", "consumers1000"], PERCENTILES, ROCKETMQ),
            "start": self.by_figure(["start"], ["start_secs", "idle_mib", "idle_cpu_ms"], [*ROCKETMQ, "nats", "kafka"]),
            "java": self.by_figure(["java4", "secured", "java5"], ["rate", "cpu_us", "p99_us", "rejected"], ROCKETMQ),
            "waits": self.by_figure(["cluster-list", "up"], ["command_ms"], ROCKETMQ),
            "commands": self.by_figure(["bench", "produce", "produce-delay"], ["rate"], ROCKETMQ),
            "peers": self.by_figure(["send128", "rtt", "three-send128", "three-rtt"], ["rate", "cpu_us", "p50_us"], others),
            "scale": self.by_figure(
                ["topics20k", "old-reader", "start100k"],
                ["cpu_against_one_topic", "p99_alone_us", "p99_against_alone", "start_secs"],
                [RMQ, "floor"],
            ),
            "failover": self.by_figure(REPLICATED_LOADS, ["rate", "p50_us", "p99_us"], [RMQ]),
            "grpc": self.by_figure(GRPC_LOADS, ["rate", "cpu_us", "p99_us", "p999_us"], ROCKETMQ),
        }


def write(results: Results, root: Path) -> None:
    """Keeps a table as it is if the results have no figure for it."""
    if RMQ not in results.binaries():
        raise Failure(f"the results have no binary with the name '{RMQ}'")
    for language, names in enumerate(PAGES):
        texts = {name: (root / name).read_text() for name in names}
        blocks = {block[2]: (name, block) for name in names for block in BLOCK.finditer(texts[name])}
        for key, table in Page(results, language).tables().items():
            if key not in blocks:
                raise Failure(f"the marker '<!-- figures: {key} -->' is not in {' or '.join(names)}")
            name, block = blocks[key]
            if table:
                texts[name] = texts[name].replace(block[0], f"{block[1]}\n{table}\n\n{block[3]}")
            else:
                print(f"{name}: no figures for the table '{key}', which stays as it is")
        for name, text in texts.items():
            (root / name).write_text(text)
