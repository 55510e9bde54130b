"""Judges one cell: what one application has sent and received during one condition."""
from collections import Counter, defaultdict
from itertools import pairwise

from .cluster import FAULTY
from .load import STEADY_KEYS

# All limits are in seconds.
SLOW_CALL = 2
LATE_DELIVERY = 20
PAUSE_TOLERANCE = 5
# When the load has ended, simple consumers wait at empty brokers. So the messages of the last seconds do not count for pauses.
TAIL = 5
COMPARED_WITH = {"lite-push": ["push", "fifo-push"], "lite-simple": ["push", "fifo-push", "simple"]}


def counted(labels):
    return ", ".join(f"{count} {label}" for label, count in sorted(Counter(labels).items()))


def described(deliveries):
    return counted(f"{delivery.message.kind} at {delivery.consumer}" for delivery in deliveries)


def is_slow(call):
    return call.ended - call.began > SLOW_CALL


class Verdict:
    def __init__(self, load, period, stored):
        """`stored` has the name of the broker for each stored message id."""
        self.load = load
        self.period = period
        self.stored = stored
        self.deliveries = load.deliveries()
        self.acknowledged = sum(not message.call.error for message in load.messages)
        self.repeats = sum(len(delivery.arrivals[1:]) for delivery in self.deliveries)
        self.brokers_of_keys = defaultdict(set)
        for message in load.messages:
            if message.key and message.id in stored:
                self.brokers_of_keys[message.kind, message.key].add(stored[message.id])
        # The text for each kind of finding.
        self.findings = {}
        self.check_arrival()
        self.check_order()
        self.check_calls("send", [(message.kind, message.call) for message in load.messages if self.has_master(message)])
        self.check_calls("subscribe", [(consumer, call) for (consumer, _), call in load.subscriptions.items()])
        if period.changes_leader:
            self.check_pauses()
        else:
            self.check_waits()

    def add(self, kind, text):
        if text:
            self.findings[kind] = text

    def is_calm(self, call):
        return self.period.calm <= call.began <= self.period.end

    def has_master(self, message):
        if not message.key or not self.period.lacks_master:
            return True
        brokers = self.brokers_of_keys[message.kind, message.key]
        return bool(brokers) and FAULTY not in brokers

    def check_arrival(self):
        missing = defaultdict(list)
        for delivery in self.deliveries:
            if delivery.arrivals:
                continue
            if delivery.message.id in self.stored:
                missing["undelivered"].append(delivery)
            elif delivery.message.kind == "open":
                missing["unchecked"].append(delivery)
            else:
                missing["lost"].append(delivery)
        for kind, deliveries in missing.items():
            self.add(kind, f"{described(deliveries)}; the first is {deliveries[0].message.id}")

    def check_order(self):
        sequences = defaultdict(list)
        for delivery in self.deliveries:
            if delivery.message.key and delivery.arrivals:
                sequences[delivery.consumer, delivery.message.key].append(delivery)
        overtaken = []
        for sequence in sequences.values():
            overtaken += [earlier for earlier, later in pairwise(sequence) if later.arrivals[0] < earlier.arrivals[0]]
        if overtaken:
            self.add("order", f"overtaken: {described(overtaken)}; the first is {overtaken[0].message.id}")
        split = [kind for (kind, _), brokers in self.brokers_of_keys.items() if len(brokers) > 1]
        if split:
            self.add("split", f"keys on both masters: {counted(split)}")

    def check_calls(self, action, labelled_calls):
        calls = [(label, call) for label, call in labelled_calls if self.is_calm(call)]
        failed = [(label, call) for label, call in calls if call.error]
        slow = [(label, call) for label, call in calls if is_slow(call) and not call.error]
        for outcome, affected in ("failed", failed), ("slow", slow):
            if not affected:
                continue
            _, last = affected[-1]
            labels = counted(label for label, _ in affected)
            reason = last.error or f"took {last.ended - last.began:.1f} s"
            self.add(f"{action}-{outcome}", f"{labels} of {len(calls)}; the last at {last.began - self.period.start:.0f} s: {reason[:200]}")

    def check_waits(self):
        # A simple consumer waits at one broker at a time, and that of Python chooses the broker at random.
        timed = [delivery for delivery in self.deliveries if delivery.consumer != "simple" and self.is_calm(delivery.message.call)]
        late = [delivery for delivery in timed if delivery.arrivals and delivery.wait > LATE_DELIVERY]
        if late:
            self.add("late", f"{described(late)}; up to {max(delivery.wait for delivery in late):.0f} s")

    def check_pauses(self):
        longer = []
        for consumer in self.load.sdk.lite_consumers:
            others = max(map(self.pause, COMPARED_WITH[consumer]))
            if self.pause(consumer) > others + PAUSE_TOLERANCE:
                longer.append(f"{consumer} {self.pause(consumer):.0f} s, other consumers {others:.0f} s")
        self.add("lite-pause", "; ".join(longer))

    def pause(self, consumer):
        """Returns the longest time that a message has waited for the consumer, without timers, transactions and new lite topics."""
        longest = 0
        for delivery in self.deliveries:
            is_steady = delivery.message.kind == "normal" or delivery.message.key in STEADY_KEYS
            if delivery.consumer == consumer and is_steady and delivery.due < self.period.end - TAIL:
                longest = max(longest, delivery.wait)
        return longest

    def send_recovery(self):
        """Returns the seconds from the fault to the end of the last send that failed or was slow."""
        ends = [message.call.ended for message in self.load.messages if message.call.error or is_slow(message.call)]
        return max([self.period.start, *ends]) - self.period.start
