"""The conditions that a cluster goes through under load. Each condition leaves the cluster healthy.

A condition calls `subscribe` when the applications have to subscribe to new lite topics.
"""
import signal
import time
from dataclasses import dataclass

from .cluster import FAULTY

# Seconds after a fault in which calls may fail.
GRACE = 5
# SDKs renew their routes every 30 s. A fault lasts longer, so that they use both the old and the new route.
WATCH = 38


@dataclass
class Period:
    """The times of a condition. Calls that begin between `calm` and `end` must succeed promptly."""
    start: float
    calm: float
    end: float
    # In this period, no broker can take the ordered messages of `broker-a`.
    lacks_master: bool = False
    changes_leader: bool = False


def watch(subscribe, seconds, grace, **facts):
    start = time.monotonic()
    time.sleep(grace)
    subscribe()
    time.sleep(seconds - grace)
    return Period(start, start + grace, time.monotonic(), **facts)


def whole(_cluster, subscribe):
    return watch(subscribe, 15, grace=0)


def down(cluster, subscribe):
    """Kills the master, or both members of a pair. The load continues for a while after their return."""
    cluster.kill(cluster.faulty_brokers if cluster.shape == "pairs" else [cluster.faulty_master()])
    if cluster.shape == "single":
        time.sleep(2)
        cluster.start_missing()
        return watch(subscribe, 20, GRACE)
    period = watch(subscribe, WATCH, GRACE, lacks_master=True)
    cluster.start_missing()
    time.sleep(12)
    return period


def transfer(cluster, subscribe):
    cluster.rmq("cluster", "transfer-leader", FAULTY)
    return watch(subscribe, WATCH, grace=0, changes_leader=True)


def kill(cluster, subscribe):
    cluster.kill([cluster.faulty_master()])
    period = watch(subscribe, WATCH, GRACE, changes_leader=True)
    cluster.start_missing()
    return period


def frozen(cluster, subscribe):
    leader = cluster.faulty_master().process
    leader.send_signal(signal.SIGSTOP)
    period = watch(subscribe, 45, 2 * GRACE, changes_leader=True)
    leader.send_signal(signal.SIGCONT)
    cluster.start_missing()
    return period


CONDITIONS = {condition.__name__: condition for condition in (whole, transfer, kill, down, frozen)}
DEFAULT_CONDITIONS = [name for name in CONDITIONS if name != "frozen"]


def applies(condition, shape):
    return shape == "pairs" or condition in ("whole", "down")
