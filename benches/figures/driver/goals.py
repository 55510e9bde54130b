"""The goals for the speed of rmq. Most are ratios, so that they do not depend on the machine."""

from dataclasses import dataclass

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

    def against_case(case: str, other: str) -> float | None:
        return ratio(results.value(rmq, case, "rate"), results.value(rmq, other, "rate"))

    found = [
        Goal("bench", "rate_against_send128", against_case("bench", "send128"), 0.7, is_minimum=True),
        Goal("produce-delay", "rate_against_produce", against_case("produce-delay", "produce"), 0.3, is_minimum=True),
        Goal("java4", "rate_against_apache", against("apache4", "java4", "rate"), 1.5, is_minimum=True),
        Goal("java4", "cpu_of_apache", against(rmq, "java4", "cpu_us", "apache4"), 3, is_minimum=True),
        Goal("old-reader", "p99_against_floor", against("floor", "old-reader", "p99_us"), 2),
        Goal("java5", "cpu_of_apache", against(rmq, "java5", "cpu_us", "apache5"), 5, is_minimum=True),
    ]
    for case in ("delayed", "transactions", "secured"):
        found.append(Goal(case, "cpu_of_apache", against(rmq, case, "cpu_us", "apache4"), 4, is_minimum=True))
    for case, limit in (("rtt", 1.5), ("conns256", 1.5), ("pull", 2), ("grpc-send", 2), ("grpc-receive", 2.5)):
        found.append(Goal(case, "cpu_against_floor", against("floor", case, "cpu_us"), limit))
    for case, peer, limit in (("send128", "kafka", 1.5), ("send128", "nats", 3), ("three-send128", "nats", 3)):
        found.append(Goal(case, f"rate_against_{peer}", against(peer, case, "rate"), limit, is_minimum=True))
    group = ratio(results.value(rmq, "three-rtt", "p50_us"), results.value(rmq, "pair-rtt", "p50_us"))
    found.append(Goal("three-rtt", "p50_against_pair", group, 1.5))
    for case in ("groups1000", "consumers1000"):
        found.append(Goal(case, "p50_against_floor", against("floor", case, "p50_us"), 1.5))
    for case, figure, limit in (
        ("topics20k", "cpu_against_one_topic", 1.3),
        ("sustained", "rejected", 0),
        ("start100k", "start_secs", 1.5),
    ):
        found.append(Goal(case, figure, results.value(rmq, case, figure), limit))
    return found
