"""Mistakes with real clients. Each yields the finding that has to appear, and no other one may. Its printed fix must do no harm."""
import itertools
import re
import threading
import time

import nodes
from drills.incidents import SECOND, kill
from nodes import RMQ, until

LIMIT = 130
MISTAKES = []


def mistake(*programs):
    """Registers a case for rmq, and one for Apache unless `programs` leaves it out."""
    def register(steps):
        for program in programs or (RMQ, nodes.FIVE):
            def case(site):
                return examine(site, steps(site))
            case.__name__ = f"{'' if program == RMQ else 'apache_'}mistake_{steps.__name__}"
            MISTAKES.append(case)
    return register


def examine(site, steps):
    code = next(steps)
    began, false = time.monotonic(), set()

    def finding():
        rows = site.rows("doctor")
        false.update(own["code"] for own in rows if own["code"] not in (code, *site.also_true) and own["severity"] != "note")
        return next((own for own in rows if own["code"] == code), None)

    found = until(LIMIT, finding, 2)
    result = f"{code} {f'after {time.monotonic() - began:.0f} s' if found else 'MISSING'}, false findings: {sorted(false)}"
    assert found and not false, f"{result}\n{site.run('doctor').stdout}"
    before = site.rmq("export cluster")
    for number, _ in enumerate(re.findall("`rmq ", found["fix"])):
        site.fix(found, number)
    changed = set(site.rmq("export cluster").splitlines()) - set(before.splitlines())
    assert not changed, f"{result}; the fix has added {changed}"
    letters = [letter["body"] for letter in site.rows("dlq list billing")] if site.run("topic route %DLQ%billing").returncode == 0 else []
    assert letters == (["hang"] if "unblock" in found["fix"] else []), f"{result}; dead letters: {letters}"
    next(steps, None)
    return result


def send_to_all(site, queues):
    for queue in range(queues):
        site.send(queue, "sound")


def settle(site):
    """Waits until the members have committed where they begin."""
    send_to_all(site, len(site.rows("topic status Orders")))
    assert until(60, lambda: site.handled("sound") and site.rows("group lag billing")[0]["diffTotal"] == 0, 1)


def establish(site):
    """Runs a sound member until the group has an offset in every queue, also in that of its retries."""
    member = site.app("concurrently")
    settle(site)
    assert until(90, lambda: site.run("topic route %RETRY%billing").returncode == site.run("group running-info billing").returncode == 0, 2)
    member.terminate()
    member.wait()


@mistake()
def one_client_id(site):
    site.up(queues=4)
    for _ in range(2):
        site.app("concurrently", options=["-Drocketmq.client.name=same"])
    send_to_all(site, 4)
    yield "group-client-id-shared"


@mistake()
def pull_consumers_with_different_tags(site):
    site.up(queues=2)
    site.app("polling", "paid")
    site.app("polling", "shipped")
    for queue, tag in itertools.product(range(2), ["paid", "shipped"]):
        site.rmq(f"produce Orders sound --queue {queue} --tag {tag}")
    # Each queue has one message that only the other member wants.
    site.also_true = ["group-filtered"]
    yield "group-subscriptions-differ"


@mistake()
def one_member_broadcasts(site):
    site.up(queues=2)
    site.app("concurrently")
    settle(site)
    site.app("broadcasting")
    yield "group-models-differ"


@mistake()
def spring_starts_a_pull_consumer(site):
    site.up(queues=4)
    establish(site)
    site.start(*site.spring_command("billing", "--rocketmq.pull-consumer.group=billing", "--rocketmq.pull-consumer.topic=Orders"))
    send_to_all(site, 4)
    site.also_true = ["group-kinds-differ"]
    yield "queue-unpolled"


@mistake()
def strategy_leaves_a_queue_out(site):
    site.up(queues=2)
    establish(site)
    site.app("first-queue")
    assert until(60, lambda: site.run("group clients billing").returncode == 0, 1), "the member does not join"
    send_to_all(site, 2)
    yield "queue-unowned"


@mistake()
def new_group_leaves_a_queue_out(site):
    """Only the member could tell a doctor of Apache's broker, and that request could stall it."""
    site.up(queues=2)
    site.app("first-queue")
    send_to_all(site, 2)
    yield "queue-unowned" if site.program == RMQ else "member-not-asked"


@mistake()
def listener_hangs_behind_another_tag(site):
    site.up()
    site.app("concurrently", "paid")
    site.rmq("produce Orders sound --tag paid")
    settle(site)
    site.rmq("produce Orders sound --tag other")
    site.rmq("produce Orders hang --tag paid")
    yield "queue-blocked"


@mistake()
def listener_is_too_slow(site):
    site.up(queues=4)
    site.app("concurrently")
    settle(site)
    ended = threading.Event()

    def produce():
        for number in range(30 * 2 * LIMIT):
            site.send(number % 4, "slow")
            if ended.wait(1 / 30):
                return

    threading.Thread(target=produce, daemon=True).start()
    try:
        yield "group-falling-behind"
        # Apache counts a message as delivered while it waits in the cache of a member.
        if site.program == RMQ:
            assert until(60, lambda: any(own["labels"]["alertname"] == "RmqGroupFallingBehind" for own in site.alerts()), 1), site.alerts()
    finally:
        ended.set()


@mistake(RMQ)
def limit_is_low(site):
    site.up(queues=64)
    site.rmq("group create billing")
    site.rmq("limit set group billing --receive-messages 1")
    site.rmq("produce Orders sound --count 640")
    site.app("concurrently")
    yield "queue-limited"
    assert site.run("group unblock billing").returncode == 1


@mistake(RMQ)
def ordered_member_is_killed(site):
    site.up(queues=2)
    killed = site.app("orderly")
    settle(site)
    kill(killed)
    site.app("orderly")
    send_to_all(site, 2)
    yield "queue-locked"
    assert site.run("group unblock billing").returncode == 1


@mistake()
def topic_is_on_one_broker(site):
    site.up({}, SECOND)
    site.rmq("topic create Payments --broker broker-a --queues 16 --type fifo")
    yield "topic-one-broker"
    assert [row["readQueueNums"] for row in site.rows("topic route Payments")] == [16, 16]


@mistake(RMQ)
def name_server_is_mistyped(site):
    site.up({"namesrvAddr": f"127.0.0.1:{site.port};127.0.0.1:{site.port + 1}"})
    yield "namesrv-unreached"
