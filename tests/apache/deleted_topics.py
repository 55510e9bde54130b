"""Moves a store between rmq and Apache, each of which deletes a topic and creates it again."""
import argparse
import json
import subprocess

import nodes

TOPIC = "Orders"
RELEASES = [nodes.FOUR, nodes.FIVE]


class Scene:
    def __init__(self, apache: str, base: int) -> None:
        self.apache = apache
        self.names = nodes.name_server(base).start(apache)
        self.broker = nodes.broker(self.names, base + 5)

    def rmq(self, line: str) -> str:
        command = [nodes.RMQ, *line.split(), "-n", str(self.names), "--yes", "-o", "jsonl"]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert result.returncode == 0, f"rmq {line}: {result.stderr}{self.broker.log()[-3000:]}"
        return result.stdout

    def switch_to(self, program: str) -> None:
        if self.broker.process:
            self.broker.stop()
        self.broker.start(program)
        self.rmq("cluster health --wait 2m --brokers 1")

    def produce(self, prefix: str, count: int) -> list[str]:
        self.rmq(f"produce {TOPIC} {prefix}-%i --count {count}")
        return [f"{prefix}-{number}" for number in range(1, count + 1)]

    def create_again(self) -> None:
        self.rmq(f"topic delete {TOPIC}")
        self.rmq(f"topic create {TOPIC} --queues 1")

    def expect(self, what: str, options: str, bodies: list[str]) -> None:
        rows = self.rmq(f"consume {TOPIC} {options} --idle 3s").splitlines()
        found = [json.loads(row)["body"] for row in rows]
        assert found == bodies, f"{what}: {found}"
        print("ok", what)

    def play(self) -> None:
        self.switch_to(nodes.RMQ)
        self.rmq(f"topic create {TOPIC} --queues 1")
        deleted = self.produce("deleted", 5)
        self.create_again()
        continued = self.produce("continued", 3)
        self.rmq("group create billing")
        self.rmq(f"offset reset billing {TOPIC} --new --to first")

        self.switch_to(self.apache)
        continued += self.produce("apache", 2)
        self.expect("a group gets the new topic on Apache", "--group billing", continued)
        self.expect("Apache skips nothing behind the deleted messages", "--from first", deleted + continued)
        self.switch_to(nodes.RMQ)
        self.expect("rmq hides the deleted messages again", "--from first", continued)

        self.switch_to(self.apache)
        self.create_again()
        restarted = self.produce("restarted", 8)
        self.switch_to(nodes.RMQ)
        self.expect("rmq serves a topic that Apache has begun at 0", "--group new --from first", restarted)
        for node in self.broker, self.names:
            node.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--apache", nargs="+", choices=RELEASES, default=RELEASES)
    for number, version in enumerate(parser.parse_args().apache):
        print("#", version)
        Scene(version, 20_000 + 100 * number).play()


if __name__ == "__main__":
    main()
