"""Finds the pauses and the failed, lost, repeated and reordered messages in the output of clients.

Usage: pauses.py FILE FAULT BEGAN ENDED, with the times in seconds since 1970.
"""
import collections
import itertools
import statistics
import sys
import time
from pathlib import Path

HEAD = "| topic | fault | send pause, median / longest (s) | delivery | failed | lost | repeated | reordered |"


def read_events(files):
    """Lists of (number, time) by topic and kind of event."""
    events = collections.defaultdict(list)
    for file in files:
        for line in file.read_text().split("\n")[:-1]:
            if line.startswith("@ "):
                _, kind, topic, number, at = line.split()
                events[topic, kind].append((int(number), int(at) / 1000))
    return events


def is_flowing(topics, events):
    """Whether each topic gets messages now, and has delivered all earlier ones."""
    now = time.time()

    def flows(topic):
        sent, received = events[topic, "sent"], dict(events[topic, "received"])
        return len(sent) > 10 and sent[-10][1] > now - 3 and all(number in received for number, at in sent if at < now - 2)
    return all(map(flows, topics))


def measure(events, topic, began, ended):
    """The longest pause between two sends, the longest delivery, and the failed, lost, repeated and reordered messages."""
    sent = [(number, at) for number, at in events[topic, "sent"] if began < at <= ended]
    times = [began] + [at for _, at in sent] + [ended]
    first, newest, repeated, reordered = {}, {}, 0, 0
    for number, at in events[topic, "received"]:
        repeated += number in first and began < at <= ended
        if number not in first and topic.endswith("ordered"):
            reordered += number < newest.get(number % 4, 0) and began < at <= ended
            newest[number % 4] = max(number, newest.get(number % 4, 0))
        first.setdefault(number, at)
    late = [first[number] - max(at, began) for number, at in events[topic, "sent"] if began < first.get(number, 0) <= ended]
    failed = sum(began < at <= ended for _, at in events[topic, "failed"])
    lost = sum(number not in first for number, _ in sent)
    return max(b - a for a, b in itertools.pairwise(times)), max(late, default=0), failed, lost, repeated, reordered


def report(fault, topics, events, windows):
    """Prints a row for each topic. Returns whether no message is lost or reordered."""
    is_sound = True
    for topic in topics:
        sends, deliveries, *counts = zip(*(measure(events, topic, *window) for window in windows))
        pauses = [f"{statistics.median(each):.1f} / {max(each):.1f}" for each in (sends, deliveries)]
        failed, lost, repeated, reordered = map(sum, counts)
        print(f"| {topic} | {fault} | {pauses[0]} | {pauses[1]} | {failed} | {lost} | {repeated} | {reordered} |", flush=True)
        is_sound &= not lost and not reordered
    return is_sound


def main(file, fault, began, ended):
    events = read_events([Path(file)])
    print(HEAD)
    return report(fault, sorted({topic for topic, _ in events}), events, [(float(began), float(ended))])


if __name__ == "__main__":
    sys.exit(not main(*sys.argv[1:]))
