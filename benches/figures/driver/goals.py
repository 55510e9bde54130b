"""The goals for the speed of rmq. Most are ratios, so that they do not depend on the machine."""

from dataclasses import dataclass

from .cases import GROUPS
from .results import Results, number, ratio


@dataclass
class Goal:
    case: str
    figure: str
    measured: float | None
    limit: float
    is_minimum: bool = False

    def bound(self) -> str:
        return f"{'≥' if self.is_minimum else '≤'} {number(self.limit)}"

    def verdict(self) -> str:
        if self.measured is None:
            return "not measured"
        is_met = self.measured >= self.limit if self.is_minimum else self.measured <= self.limit
        return "met" if is_met else "missed"


def goals(results: Results, rmq: str) -> list[Goal]:
    def against(other: str, case: str, figure: str, system: str = rmq) -> float | None:
        return ratio(results.value(system, case, figure), results.value(other, case, figure))

    found = [Goal(case, "cpu_against_floor", against("floor", case, "cpu_us"), 1.5) for case in GROUPS["main"]]
    for case, limit in (("conns256", 2.5), ("pull", 4.0), ("batch32", 5.0)):
        # Four fifths of the floor's own ratio are enough.
        if floor := against("apache4", case, "rate", "floor"):
            limit = min(limit, 0.8 * floor)
        found.append(Goal(case, "rate_against_apache4", against("apache4", case, "rate"), limit, is_minimum=True))
    for case, limit in (("send128", 4), ("three-send128", 3)):
        found.append(Goal(case, "rate_against_nats", against("nats", case, "rate"), limit, is_minimum=True))
    for case, apache, limit in (("java4", "apache4", 4), ("java5", "apache5", 5), ("delayed", "apache4", 4), ("transactions", "apache4", 4)):
        found.append(Goal(case, "cpu_of_apache", against(rmq, case, "cpu_us", apache), limit, is_minimum=True))
    group = ratio(results.value(rmq, "three-rtt", "p50_us"), results.value(rmq, "pair-rtt", "p50_us"))
    found.append(Goal("three-rtt", "p50_against_pair", group, 1.5))
    for case in ("groups1000", "consumers1000"):
        found.append(Goal(case, "p50_against_floor", against("floor", case, "p50_us"), 1.5))
    for case, figure, limit in (
        ("topics20k", "cpu_against_one_topic", 1.3),
        ("old-reader", "p99_against_alone", 1.5),
        ("start100k", "start_secs", 1.5),
    ):
        found.append(Goal(case, figure, results.value(rmq, case, figure), limit))
    return found
