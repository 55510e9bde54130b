"""Checks of results. A check takes an attempt, and raises an AssertionError. Its texts can have placeholders."""
import json
import re
import urllib.request
import zlib

from matrix.columns import USERS
from matrix.contents import DEAD, OWN_OFFSET, OWN_ORDERS
from matrix.tables import Code


def expect(what, found, expected):
    assert found == expected, f"{what}: expected {expected}, found {found}"


def expect_patterns(attempt, what, text, patterns):
    for pattern in map(attempt.fill, patterns):
        assert re.search(pattern, text), f"{what} lacks /{pattern}/"


def order_numbers(messages):
    return sorted(int(message["properties"]["amount"]) for message in messages)


def messages_of(attempt, topic):
    return [message for master in attempt.masters for message in master.messages(attempt.fill(topic))]


# The output of the command


def prints(*patterns):
    return lambda attempt: expect_patterns(attempt, "the output", attempt.text() + attempt.text("stderr"), patterns)


def writes(file, *patterns):
    return lambda attempt: expect_patterns(attempt, file, attempt.text(file), patterns)


def serves(path, *patterns):
    def check(attempt):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(attempt.fill(f"http://127.0.0.1:$port{path}"), timeout=10) as page:
            expect_patterns(attempt, path, page.read().decode(), patterns)

    return check


def prints_orders(numbers):
    """The output has the bodies of exactly these orders, each once."""
    return lambda attempt: expect("orders", sorted(map(int, re.findall(r"order-(\d+)", attempt.text()))), list(numbers))


def prints_first_queue(attempt):
    prints_orders(order_numbers(attempt.masters[0].queue_messages("Orders", 0)))(attempt)


def prints_unread(attempt):
    prints_orders(OWN_ORDERS[OWN_OFFSET * len(attempt.cluster.queues):])(attempt)


def total(key, expected, inside=None, **selection):
    """The JSON rows that match the selection have this sum, and no error. `inside` is the key of a nested array."""

    def check(attempt):
        document = json.loads(attempt.text())
        rows = document[inside] if inside else document
        rows = rows if isinstance(rows, list) else [rows]
        wanted = {name: attempt.fill(value) for name, value in selection.items()}
        rows = [row for row in rows if wanted.items() <= row.items()]
        assert rows, f"no row matches {wanted}"
        expect("errors", [row["error"] for row in rows if row.get("error")], [])
        expect(f"the sum of {key}", sum(row[key] for row in rows), expected)

    return check


def impossible(attempt):
    raise AssertionError("the command reports success, although the server cannot do this")


# The tables of the servers


def entry_has(table, name, settings):
    def check(attempt):
        for master in attempt.masters:
            entry = table(master)[attempt.fill(name)]
            entry |= entry.get("attributes") or {}
            expect(f"{name} on {master.name}", {key: entry.get(key) for key in settings}, settings)

    return check


def topic_has(name, **settings):
    return entry_has(lambda master: master.topics(), name, settings)


def topic_type(name, kind):
    return entry_has(lambda master: master.topics(), name, {"message.type": kind})


def keeps_type(attempt):
    if not attempt.column.setup.is_before("5"):
        topic_type("$empty", attempt.row.topic_type)(attempt)


def group_has(name, **settings):
    return entry_has(lambda master: master.groups(), name, settings)


def route_has(topic, **settings):
    def check(attempt):
        found = [{key: entry[key] for key in settings} for entry in attempt.cluster.names.route(attempt.fill(topic))]
        expect(f"the route of {topic}", found, [settings] * len(attempt.masters))

    return check


def removes(*names):
    def check(attempt):
        for name in map(attempt.fill, names):
            expect(f"the route of {name}", attempt.cluster.names.route(name), [])
            for master in attempt.masters:
                assert name not in master.topics() | master.groups(), f"{master.name} still has {name}"

    return check


def offsets(*expected, group="$group", topic="$topic"):
    """Each master has these offsets, in the order of its queues."""

    def check(attempt):
        for master in attempt.masters:
            expect(f"offsets on {master.name}", master.offsets(attempt.fill(group), attempt.fill(topic)), list(expected))

    return check


def offsets_at_end(attempt):
    end = len(OWN_ORDERS) // len(attempt.cluster.queues)
    offsets(end, end)(attempt)


def dead_letters_handled(attempt):
    offsets(len(DEAD) // len(attempt.masters), group="TOOLS_CONSUMER", topic="%DLQ%$group")(attempt)


def stores(*bodies, queue=None, **properties):
    """The topic $empty has exactly these bodies."""

    def check(attempt):
        messages = messages_of(attempt, "$empty")
        expect("checksums", sorted(message["body"] for message in messages), sorted(zlib.crc32(body.encode()) for body in bodies))
        for message in messages:
            expect("properties", {key: message["properties"].get(key) for key in properties}, properties)
            assert queue in (None, message["queue"]), f"the message is in queue {message['queue']}"

    return check


def stores_count(count):
    return lambda attempt: expect("messages", len(messages_of(attempt, "$empty")), count)


def stores_orders(topic, numbers):
    return lambda attempt: expect(f"orders in {topic}", order_numbers(messages_of(attempt, topic)), sorted(numbers))


def delivers_after(seconds):
    """Apache's timer has a precision of one second, and rounds down."""

    def check(attempt):
        stores_count(1)(attempt)
        message = messages_of(attempt, "$empty")[0]
        assert "REAL_TOPIC" in message["properties"] or message["stored"] - message["born"] > 500, "the message was not delayed"
        delay = (message["stored"] - message["born"]) / 1000
        assert delay >= seconds - 1.1, f"the message was delivered after {delay} s"

    return check


def target_has(topic, numbers):
    def check(attempt):
        expect(f"orders in {topic} of the target", order_numbers(attempt.cluster.target.messages(attempt.fill(topic))), list(numbers))

    return check


def target_has_offsets(attempt):
    found = attempt.cluster.target.offsets(attempt.values["group"], attempt.values["topic"])
    expect("offsets in the target", found, [OWN_OFFSET] * len(attempt.cluster.queues))


def redelivers(group, message_id):
    def check(attempt):
        delivery = (attempt.fill(group), attempt.fill(message_id))
        assert attempt.application.received[delivery] > attempt.received_before[delivery], "the consumer has not received the message"

    return check


def broker_answers(code, *patterns):
    def check(attempt):
        for master in attempt.masters:
            expect_patterns(attempt, code.name, master.call(code).body.decode(), patterns)

    return check


def broker_lacks(code, word):
    def check(attempt):
        assert attempt.fill(word).encode() not in attempt.masters[0].call(code).body, f"{code.name} still has {word}"

    return check


def broker_setting(line):
    return broker_answers(Code.BROKER_CONFIG, line)


def namesrv_setting(line):
    return lambda attempt: expect_patterns(attempt, "the settings", attempt.cluster.names.call(Code.NAMESRV_CONFIG).body.decode(), [line])


def key_value(namespace, key, value):
    def check(attempt):
        answer = attempt.cluster.names.ask(Code.GET_KV, namespace=namespace, key=attempt.fill(key))
        expect(f"the value of {key}", answer.fields.get("value"), value)

    return check


def account_text(attempt, name):
    """Returns what the broker has stored about an account or user, or an empty text."""
    name = attempt.fill(name)
    if attempt.column.setup.access == USERS:
        user = attempt.masters[0].ask(Code.GET_USER, username=name)
        policy = attempt.masters[0].ask(Code.GET_POLICY, subject=f"User:{name}")
        return (user.body + policy.body).decode()
    entries = re.split(r"^- ", attempt.cluster.accounts_file.read_text(), flags=re.MULTILINE)
    return "".join(entry for entry in entries if name in entry)


def account_has(name, *patterns):
    return lambda attempt: expect_patterns(attempt, f"the account {name}", account_text(attempt, name), patterns)


def account_lacks(name, word):
    def check(attempt):
        assert attempt.fill(word) not in account_text(attempt, name), f"the broker still has {word}"

    return check


def white_list_has(address):
    return lambda attempt: expect_patterns(attempt, "the file of accounts", attempt.cluster.accounts_file.read_text(), [address])
