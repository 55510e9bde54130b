"""Follows docs/commands.md into two networks that only their OpenSSH servers connect to this one.

Apache 4.9.7 runs in one network, and rmq with TLS and accounts in the other. Both use the same inner host names and
addresses, which this network cannot resolve or reach. Needs root.
"""
import atexit
import json
import os
import signal
import socket
import subprocess
import urllib.request

import nodes
from nodes import FOUR, RMQ, WORK, until

HOSTS = {"namesrv.internal": "10.77.0.1", "broker-a.internal": "10.77.0.2", "broker-b.internal": "10.77.0.3"}
NAMESRV = "namesrv.internal:9876"
ADMIN = ["--access-key", "ops", "--secret-key", "ops-secret"]
ORDERS = [f"order-{number}" for number in range(40)]


def run(*words):
    subprocess.run(words, check=True, capture_output=True)


def start(*words, **options):
    process = subprocess.Popen(words, stdin=subprocess.DEVNULL, **options)
    atexit.register(process.kill)
    return process


def listens(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def rmq(line, *more, stdin=""):
    return subprocess.run([RMQ, *line.split(), *more], input=stdin, capture_output=True, text=True, timeout=180, check=False)


def ok(line, *more, stdin=""):
    result = rmq(line, *more, stdin=stdin)
    assert result.returncode == 0, f"rmq {line} ended with {result.returncode}:\n{result.stdout[-500:]}{result.stderr}"
    return result.stdout


class PrivateNetwork:
    """A network namespace with its own hosts file, an SSH server, and a tunnel to that server."""

    def __init__(self, number):
        self.gateway = f"192.0.2.{number * 4 + 2}"
        self.socks_port = 1080 + number
        holder = start("unshare", "--net", "--mount", "sleep", "infinity")
        assert until(10, lambda: os.readlink(f"/proc/{holder.pid}/exe").endswith("sleep"))
        self.enter = ["nsenter", f"--target={holder.pid}", "--net", "--mount"]

        run("ip", "link", "add", f"to{number}", "type", "veth", "peer", "name", "outside", "netns", str(holder.pid))
        run("sh", "-ec", f"ip address add 192.0.2.{number * 4 + 1}/30 dev to{number}; ip link set to{number} up")
        addresses = "; ".join(f"ip address add {ip}/32 dev lo" for ip in HOSTS.values())
        run(*self.enter, "sh", "-ec", f"""ip link set lo up; {addresses}; ip address add {self.gateway}/30 dev outside; ip link set outside up
            mount --bind {WORK}/hosts /etc/hosts; mount -t tmpfs none /run; mkdir /run/sshd""")

        settings = [f"HostKey={WORK}/key", f"AuthorizedKeysFile={WORK}/key.pub", "StrictModes=no", "PidFile=none", f"ListenAddress={self.gateway}"]
        start(*self.enter, "/usr/sbin/sshd", "-D", "-f", "/dev/null", *(f"-o{setting}" for setting in settings))
        assert until(10, lambda: listens(self.gateway, 22))
        self.open_tunnel()

    def open_tunnel(self):
        options = ["-F", "/dev/null", "-i", WORK / "key", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oLogLevel=QUIET"]
        self.tunnel = start("ssh", *options, "-N", "-D", str(self.socks_port), self.gateway)
        assert until(20, lambda: listens("127.0.0.1", self.socks_port))

    def start_cluster(self, program, namesrv_keys, broker_keys):
        servers = [nodes.Node("mqnamesrv", "namesrv.internal", 9876).configure("-c", "namesrv.conf", namesrv_keys)]
        for port, name in ((10911, "broker-a"), (10921, "broker-b")):
            servers.append(nodes.broker(NAMESRV, port, host=f"{name}.internal", brokerName=name, **broker_keys))
        for server in servers:
            server.machine = self.enter
            server.start(program, waits=False)

    def add_context(self, name, *options):
        ok(f"context add {name} -n {NAMESRV} --socks localhost:{self.socks_port} --use", *options)
        ok("cluster health --brokers 2 --wait 120s")


def prepare_files():
    lines = [f"127.0.0.1 localhost {socket.gethostname()}", *(f"{ip} {name}" for name, ip in HOSTS.items())]
    (WORK / "hosts").write_text("\n".join(lines) + "\n")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
    names = ",".join(f"DNS:{name}" for name in HOSTS)
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=authority")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "server.key", "-out", "server.pem", "-subj", "/CN=server",
        "-CA", "ca.pem", "-CAkey", "ca.key", "-addext", f"subjectAltName={names}", "-addext", "basicConstraints=CA:FALSE")


def daily_commands():
    assert "broker-b.internal" in ok("cluster list")
    ok("topic create Orders --queues 2")
    for order in ORDERS[:8]:
        ok(f"produce Orders {order} --key {order}")
    ok("produce Orders", stdin="\n".join(ORDERS[8:]))
    assert "Orders" in ok("topic list")
    assert sorted(ok("consume Orders --exit-at-end").split()) == sorted(ORDERS)
    ok("offset reset billing Orders --to first --new --yes")
    assert str(len(ORDERS)) in ok("group lag billing")
    assert len(ok("consume Orders --group billing --count 5").split()) == 5
    assert "broker-b" in ok("topic status Orders")
    assert "broker-a" in ok("mqadmin clusterList")
    assert rmq("doctor").returncode in (0, 1)

    # A message has only the IP address of its broker, whose name nobody here can resolve.
    for order in ORDERS[:8]:
        found = json.loads(until(20, lambda key=order: rmq(f"message by-key Orders {key} -o jsonl").stdout))
        assert found["brokerName"] in ("broker-a", "broker-b"), found


def console(needs_login):
    server = start(RMQ, "console", "--port", "8080", stdout=subprocess.PIPE, text=True)
    assert until(20, lambda: listens("127.0.0.1", 8080))
    browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
    if needs_login:
        browser.open(urllib.request.Request("http://127.0.0.1:8080/sign-in", b"name=ops&secret=ops-secret", {"Origin": "http://127.0.0.1:8080"}))
    for page, text in (("", "broker-b"), ("topics", "Orders"), ("groups", "billing")):
        assert until(30, lambda page=page, text=text: text in browser.open(f"http://127.0.0.1:8080/{page}").read().decode(), 1), page
    server.terminate()
    server.wait()


def broken_tunnel(network):
    ok("bench produce Large --size 65536 --count 3000")
    backup = start(RMQ, "backup", "create", "broken.rmq", "--patience", "3s", stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert until(60, lambda: any(file.stat().st_size > 1 << 20 for file in WORK.glob("*broken.rmq*")), 0.005)
    backup.send_signal(signal.SIGSTOP)
    network.tunnel.kill()
    network.tunnel.wait()
    backup.send_signal(signal.SIGCONT)

    errors = backup.communicate(timeout=120)[1]
    print(errors)
    assert backup.returncode == 5 and "start the SOCKS proxy" in errors, backup.returncode
    assert not list(WORK.glob("*broken.rmq*"))
    network.open_tunnel()
    ok("topic delete Large --yes")
    ok("backup create whole.rmq")
    (WORK / "whole.rmq").unlink()


def main():
    os.chdir(WORK)
    prepare_files()
    tls = {"tls.server.mode": "enforcing", "tls.enable": "true", "tls.test.mode.enable": "false",
           "tls.server.keyPath": WORK / "server.key", "tls.server.certPath": WORK / "server.pem"}
    accounts = {"authenticationEnabled": "true", "authorizationEnabled": "true", "initAuthenticationUser": '{"username":"ops","password":"ops-secret"}'}
    old, new = PrivateNetwork(0), PrivateNetwork(1)
    old.start_cluster(FOUR, {}, {})
    new.start_cluster(RMQ, tls, tls | accounts)

    for name, network, options in (("apache", old, []), ("rmq", new, ["--ca", "ca.pem", *ADMIN])):
        network.add_context(name, *options)
        assert rmq(f"cluster list -n {NAMESRV}").returncode == 5
        daily_commands()
        console(needs_login=bool(options))
        broken_tunnel(network)
        print(f"ok commands, console and a broken tunnel with {name}")

    # The name server of Apache is reachable at its gateway, and its brokers are not.
    assert "--socks" in rmq(f"cluster list -n {old.gateway}:9876").stderr

    ok("topic delete Orders --yes")
    ok("group delete billing --offsets --yes")
    ok("mirror --from apache --to rmq --finish --idle 1s")
    assert sorted(ok("consume Orders --exit-at-end").split()) == sorted(ORDERS)
    ok("compare --from apache --to rmq")
    print("ok a mirror through two proxies")


if __name__ == "__main__":
    try:
        main()
    finally:
        nodes.report_ended()
