"""The goals for the speed of rmq. Most are ratios, so that they do not depend on the machine."""

from dataclasses import dataclass

from .cases import GROUPS
from .results import Results, ratio


@dataclass
class Goal:
    title: str
    measured: float | None
    limit: float
    is_minimum: bool = False

    def verdict(self) -> str:
        if self.measured is None:
            return "not measured"
        is_met = self.measured >= self.limit if self.is_minimum else self.measured <= self.limit
        return "met" if is_met else "MISSED"


def goals(results: Results, rmq: str) -> list[Goal]:
    def against(other: str, case: str, figure: str, system: str = rmq) -> float | None:
        return ratio(results.value(system, case, figure), results.value(other, case, figure))

    found = [Goal(f"{case}: CPU against the floor", against("floor", case, "cpu_us"), 1.5) for case in GROUPS["main"]]
    for case, limit in (("conns256", 2.5), ("pull", 4.0), ("batch32", 5.0)):
        # Where the floor itself is hardly that fast, four fifths of its ratio are enough.
        if floor := against("apache4", case, "rate", "floor"):
            limit = min(limit, 0.8 * floor)
        found.append(Goal(f"{case}: rate against Apache 4", against("apache4", case, "rate"), limit, True))
    for case, limit in (("send128", 4), ("three-send128", 3)):
        found.append(Goal(f"{case}: rate against NATS", against("nats", case, "rate"), limit, True))
    group = ratio(results.value(rmq, "three-rtt", "p50_us"), results.value(rmq, "pair-rtt", "p50_us"))
    return [
        *found,
        Goal("three-rtt: p50 against pair-rtt", group, 1.5),
        Goal("topics20k: CPU against one topic", results.value(rmq, "topics20k", "cpu_against_one_topic"), 1.3),
        Goal("groups1000: p50 against the floor", against("floor", "groups1000", "p50_us"), 1.5),
        Goal("consumers1000: p50 against the floor", against("floor", "consumers1000", "p50_us"), 1.5),
        Goal("old-reader: p99 against sends alone", results.value(rmq, "old-reader", "p99_against_alone"), 1.5),
        Goal("start100k: seconds", results.value(rmq, "start100k", "start_secs"), 1.5),
    ]
