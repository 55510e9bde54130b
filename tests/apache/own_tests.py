"""Runs the integration tests of Apache's module rocketmq-test on Apache and on rmq."""
import argparse
import re
import subprocess
import sys
import zipfile
from concurrent.futures import ThreadPoolExecutor

import nodes

PACKAGE = "org.apache.rocketmq.test."
# The version of the tests, with the version and the number of their brokers.
CLUSTERS = {"4.9.7": (nodes.FOUR, 2), "5.5.0": (nodes.FIVE, 3)}
KEYS = {"loadBalancePollNameServerInterval": 500, "maxTransferCountOnMessageInMemory": 1024, "maxTransferCountOnMessageInDisk": 1024}
# The tests that pass only on Apache, with the reason.
EXPECTED = {}


def usable(jar):
    """The test classes that, like their base classes, touch no object of a server."""
    with zipfile.ZipFile(jar) as files:
        classes = {name.removesuffix(".class"): files.read(name) for name in files.namelist() if name.endswith(".class") and not re.search("/base/[^/]*$", name)}
    inside = [name.split("$")[0].encode() for name, code in classes.items() if re.search(rb"(Broker|Namesrv)Controller|BrokerContainer", code)]
    return sorted(name.replace("/", ".") for name, code in classes.items() if name.endswith("IT") and b"Lorg/junit/Test;" in code
                  and not any(other in code for other in inside))


def run(program, brokers, command, classes, jobs):
    servers = [nodes.name_server(9876).start(program)]
    servers += [nodes.broker(servers[0], 10911 + 10 * n, brokerName=f"broker-{n + 1}", **KEYS).start(program) for n in range(brokers)]
    waiting, results = iter(classes), {}

    def work(_):
        with subprocess.Popen([*command, "-Dport=9876", "OwnTests"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                              text=True, cwd=nodes.WORK) as jvm:
            for name in waiting:
                print(name, file=jvm.stdin, flush=True)
                while line := jvm.stdout.readline().strip():
                    results.update([line.removeprefix(PACKAGE).split(" ", 1)])

    with ThreadPoolExecutor(jobs) as pool:
        list(pool.map(work, range(jobs)))
    for server in reversed(servers):
        server.stop()
    failed = {test: result for test, result in results.items() if result != "ok"}
    print(f"{program}: {len(results) - len(failed)} of {len(results)} tests in {len(classes)} classes pass")
    for test, result in failed.items():
        print(f"  {test}: {result[:200]}")
    return results.keys() - failed.keys()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tests", choices=CLUSTERS, default="5.5.0")
    parser.add_argument("--only", default="", help="pattern for the names of classes")
    parser.add_argument("--jobs", type=int, default=4)
    options = parser.parse_args()
    jars, (apache, brokers) = nodes.CACHE / f"tests-{options.tests}", CLUSTERS[options.tests]
    classes = [name for name in usable(jars / f"rocketmq-test-{options.tests}-tests.jar") if re.search(options.only, name)]
    command = nodes.compiled(jars, nodes.HERE / "OwnTests.java")
    on_rmq, on_apache = (run(program, brokers, command, classes, options.jobs) for program in (nodes.RMQ, apache))
    for test in sorted(on_apache - on_rmq):
        print(f"ok {test} passes only on Apache: {EXPECTED[test]}" if test in EXPECTED else f"not ok {test} passes only on Apache")
    return not on_apache or bool(on_apache - on_rmq - EXPECTED.keys())


if __name__ == "__main__":
    sys.exit(main())
