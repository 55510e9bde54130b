"""Each incident causes a fault, yields the rule and the place that have to be named, gets the finding, and applies its fix."""
import signal
import subprocess
import time

from nodes import RMQ, until
from remoting import Connection, topic_fields

SECOND = {"brokerName": "broker-b"}
SLAVE = {"brokerId": 1, "brokerRole": "SLAVE"}
INCIDENTS = []


def incident(function):
    INCIDENTS.append(function)
    return function


def kill(process):
    process.kill()
    process.wait()


def consume_and_leave(site, kind="concurrently"):
    app = site.app(kind)
    site.rmq("produce Orders first")
    site.expect("first")
    assert until(30, lambda: site.rows("group lag billing")[0]["diffTotal"] == 0, 1)
    kill(app)


def check_loss(site, sent):
    """The ledger and the messages that are left add up to those that were sent."""
    def left():
        return sum(row["maxOffset"] - row["minOffset"] for row in site.rows("topic status Orders"))

    assert until(30, lambda: sum(row["messages"] for row in site.rows("group losses")) + left() == sent, 1), site.rows("group losses")


def expire(site):
    site.rmq("produce Orders --size 2000 --count 1500")
    site.rmq("broker config set fileReservedTime=0")
    site.rmq("broker clean expired-log")


def small_disk(site, **settings):
    disk = site.folder / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "tmpfs", disk], check=True)
    site.up({"storePathRootDir": disk / "store"} | settings)
    return disk / "filler"


def flip_bit(broker):
    with open(next((broker.folder / "store/commitlog").glob("0" * 20)), "r+b") as log:
        log.seek(log.read().index(b"precious"))
        log.write(b"q")


def certificate(site, days):
    key, certificate = site.folder / "tls.key", site.folder / "tls.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=node", "-days", str(days), "-keyout", key, "-out", certificate],
                   check=True, capture_output=True)
    return str(key), str(certificate)


def stuck(site, kind, body):
    app = site.app(kind)
    site.rmq("produce Orders", body)
    site.rmq("produce Orders next")
    site.expect(body)
    return app


def unblock(site, kind, body, needs_restart):
    app = stuck(site, kind, body)
    finding = yield "queue-blocked", "billing"
    assert finding["severity"] == "error" and site.rows("group describe billing")[0]["blockers"][0]["msgId"]
    said = site.fix(finding, 1)
    if needs_restart:
        assert "restart" in said, said
        app.terminate()
        app.wait()
        site.app(kind)
    site.expect("next")
    assert [letter["body"] for letter in site.rows("dlq list billing")] == [body]
    assert until(90, lambda: site.rows("group lag billing")[0]["diffTotal"] == 0, 2)


@incident
def ordered_consumer_hangs(site):
    site.up()
    yield from unblock(site, "orderly", "hang", needs_restart=True)


@incident
def ordered_consumer_always_fails(site):
    site.up()
    yield from unblock(site, "orderly", "fail", needs_restart=False)


@incident
def concurrent_consumer_hangs(site):
    site.up()
    yield from unblock(site, "concurrently", "hang", needs_restart=False)


@incident
def grpc_fifo_consumer_hangs(site):
    site.up()
    site.rmq("group create billing --in-order true")
    yield from unblock(site, "grpc", "hang", needs_restart=True)


def differing_members(site, kind):
    site.up(queues=2)
    site.app(kind, "paid")
    other = site.app(kind, "shipped")
    members = site.fix((yield "group-subscriptions-differ", "billing"))
    assert "paid" in members and "shipped" in members, members
    kill(other)


@incident
def grpc_subscriptions_differ(site):
    yield from differing_members(site, "grpc")


@incident
def remoting_subscriptions_differ(site):
    yield from differing_members(site, "concurrently")


@incident
def master_dies(site):
    _, second = site.up({}, SECOND)
    kill(second.process)
    yield "broker-vanished", "broker-b"
    assert site.run("group lag").returncode == 4
    second.start(RMQ)


@incident
def master_is_gone_for_good(site):
    kill(site.up({}, SECOND)[1].process)
    site.fix((yield "broker-vanished", "broker-b"))


@incident
def apache_master_dies(site):
    yield from master_is_gone_for_good(site)


@incident
def slave_dies(site):
    _, slave = site.up({}, SLAVE)
    kill(slave.process)
    yield "broker-vanished", "broker-a:1"
    slave.start(RMQ)


@incident
def master_freezes(site):
    _, second = site.up({}, SECOND)
    second.process.send_signal(signal.SIGSTOP)
    yield "broker-silent", "broker-b"
    second.process.send_signal(signal.SIGCONT)


@incident
def name_server_dies(site):
    site.up(name_servers=2)
    kill(site.name_servers[1].process)
    yield "namesrv-silent", str(site.name_servers[1])
    site.name_servers[1].start(RMQ)


@incident
def leader_dies(site):
    site.up(*site.members())
    kill((leader := site.leader()).process)
    yield "member-gone", "broker-a"
    leader.start(RMQ)


@incident
def majority_dies(site):
    dead = site.up(*site.members())[:2]
    for member in dead:
        kill(member.process)
    yield "group-no-majority", "broker-a"
    for member in dead:
        member.start(RMQ)


@incident
def sends_stay_stopped(site):
    site.up()
    site.rmq("broker wipe-write broker-a")
    site.fix((yield "broker-not-writable", "broker-a"))


@incident
def messages_will_expire(site):
    site.up({"deleteWhen": (time.localtime().tm_hour + 12) % 24})
    consume_and_leave(site)
    site.rmq("produce Orders unread")
    site.rmq("broker config set fileReservedTime=0")
    site.fix((yield "group-expiring", "billing"))


@incident
def messages_expire_before_a_failover(site):
    site.up(*site.members())
    consume_and_leave(site, "grpc")
    expire(site)
    finding = yield "group-lost", "billing"
    check_loss(site, 1500)
    lost = site.rows("group losses")[0]["messages"]
    site.rmq("consume Orders --group billing --idle 3s")
    site.rmq("cluster transfer-leader broker-a")
    assert until(30, lambda: [row["messages"] for row in site.rows("group losses")] == [lost], 1)
    site.fix(finding)


@incident
def full_disk_deletes_unread_messages(site):
    filler = small_disk(site, cleanFileForciblyEnable="true")
    consume_and_leave(site)
    site.rmq("produce Orders --size 2000 --count 3000")
    filler.write_bytes(bytes(370 << 20))
    finding = yield "group-lost", "billing"
    filler.unlink()
    check_loss(site, 3000)
    site.fix(finding)


@incident
def unread_messages_fill_the_disk(site):
    filler = small_disk(site)
    consume_and_leave(site)
    site.rmq("produce Orders --size 2000 --count 3000")
    filler.write_bytes(bytes(370 << 20))
    # The broker learns who holds its oldest file in its next round of cleaning.
    assert until(30, lambda: any(own["code"] == "disk" and "billing" in own["fix"] for own in site.rows("doctor")), 1)
    finding = yield "disk", "broker-a"
    assert not site.rows("group losses")
    site.fix(finding)
    filler.unlink()


@incident
def disk_fills(site):
    filler = small_disk(site)
    filler.write_bytes(bytes(370 << 20))
    site.fix((yield "disk", "broker-a"))
    filler.unlink()


@incident
def another_tool_removes_queues(site):
    broker, = site.up(queues=4)
    consume_and_leave(site, "grpc")
    site.rmq("produce Orders stranded --queue 3")
    assert Connection(broker.address).call(17, topic_fields("Orders", 2)).code == 0
    site.fix((yield "queue-stranded", "billing"))
    site.app("grpc")
    site.expect("stranded")


@incident
def consumer_gives_up(site):
    site.up()
    stuck(site, "concurrently", "fail")
    site.fix((yield "dead-letters", "%DLQ%billing"), 2)


@incident
def producer_dies_in_a_transaction(site):
    site.up({"transactionCheckInterval": 1000, "transactionTimeOut": 3000, "transactionCheckMax": 10})
    kill(site.app("transaction", "UNKNOW"))
    yield "transaction-undecided", "broker-a"
    site.app("transaction", "COMMIT_MESSAGE")
    assert until(90, lambda: "UNKNOW" in site.rmq("consume Orders --from first --exit-at-end"), 2)


@incident
def certificate_nears_its_end(site):
    key, chain = certificate(site, 90)
    site.up({"tls.test.mode.enable": "false", "tls.server.keyPath": key, "tls.server.certPath": chain})
    certificate(site, 3)
    yield "certificate-expires", "broker-a"
    certificate(site, 90)


@incident
def bit_flips_without_a_copy(site):
    broker, = site.up()
    site.rmq("produce Orders precious")
    site.rmq("produce Orders next")
    flip_bit(broker)
    site.app("grpc")
    finding = yield "group-lost", "billing"
    assert finding["found"] == "1 messages of Orders on broker-a were damaged", finding
    site.expect("next")
    site.fix(finding)


@incident
def bit_flips_while_the_slave_is_down(site):
    master, slave = site.up({"brokerRole": "SYNC_MASTER"}, SLAVE)
    site.rmq("produce Orders precious")
    slave.stop()
    flip_bit(master)
    site.app("concurrently")
    yield "damage-waits", "broker-a"
    slave.start(RMQ)
    site.expect("precious")


@incident
def tables_cannot_be_saved(site):
    folder = site.up()[0].folder / "store/config"
    subprocess.run(["mount", "--bind", "-o", "ro", folder, folder], check=True)
    site.rmq("produce Orders one")
    site.rmq("consume Orders --group billing --from first --count 1")
    yield "tables-damaged", "broker-a"
    subprocess.run(["umount", "--lazy", folder], check=True)
