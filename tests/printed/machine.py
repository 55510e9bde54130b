"""A user's machine with two local clusters, which can be reset to its first state."""

import os
import select
import shutil
import signal
import socket
import subprocess
import tempfile
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

PATIENCE_S = 90
# A command that runs until Ctrl-C must survive for this time.
TRIAL_S = 2
SMALL_FILES = "--set mappedFileSizeCommitLog=33554432 --set maxHashSlotNum=5000 --set maxIndexNum=20000"
NAME_SERVER_OF_TWO = "127.0.0.1:9976"

# The topics, groups and messages that examples speak of.
CONTENT = """
rmq produce TopicTest '{"id": %i, "amount": 4711}' --count 20 --tag TagA --key order-%i --trace
rmq produce Orders '{"amount": 120}' --count 20 --tag paid --queue 0
rmq consume TopicTest Orders --group my-group --from first --exit-at-end
rmq consume Orders --group billing --from first --exit-at-end
rmq group create reports
rmq produce %DLQ%my-group '{"amount": 120}' --tag test --count 2
rmq produce %DLQ%billing x
rmq kv put my-namespace my-key my-value
"""


@dataclass
class Result:
    code: int
    output: str
    was_interrupted: bool


class Machine:
    def __init__(self, binary, folder):
        self.home = Path(folder, "home")
        self.saved = Path(folder, "saved")
        (self.home / ".bin").mkdir(parents=True)
        (self.home / ".bin/rmq").symlink_to(binary)
        self.environment = {"HOME": str(self.home), "PATH": f"{self.home}/.bin:{os.environ['PATH']}"}
        for name in ["default", "two"]:
            topics = "--topic TopicTest --topic Orders --topic Clicks"
            self.prepare(f"rmq up --name {name} {topics} {SMALL_FILES} --set traceTopicEnable=true\n{CONTENT}")
        self.prepare("rmq down --all; rmq context use default")
        subprocess.run(["cp", "-a", self.home, self.saved], check=True)

    def reset(self):
        """Kills all processes in the namespace of the test, and restores the files."""
        assert os.getpid() == 1, "only the first process of a namespace has started all others"
        try:
            os.kill(-1, signal.SIGKILL)
            while True:
                os.wait()
        except (ProcessLookupError, ChildProcessError):
            pass
        shutil.rmtree(self.home)
        subprocess.run(["cp", "-a", self.saved, self.home], check=True)

    def type(self, line, is_endless=False, **variables):
        """Runs `line` in a shell. Answers a question with yes, and ends an endless command with Ctrl-C."""
        with tempfile.TemporaryFile("w+", errors="replace") as output:
            shell = subprocess.Popen(
                ["bash", "-e", "-o", "pipefail", "-O", "failglob", "-c", line],
                cwd=self.home,
                env=self.environment | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
            was_interrupted = False
            try:
                shell.wait(TRIAL_S if is_endless else PATIENCE_S)
            except subprocess.TimeoutExpired:
                was_interrupted = True
                os.killpg(shell.pid, signal.SIGINT)
                shell.wait(PATIENCE_S)
            output.seek(0)
            result = Result(shell.returncode, output.read(), was_interrupted)
        if "hint: add --yes" in result.output and "--yes" not in line:
            return self.type(f"{line} --yes", is_endless, **variables)
        return result

    def prepare(self, script):
        result = self.type(script)
        if result.code != 0:
            raise RuntimeError(f"{script}\n{result.output[-600:]}")
        return result.output


@contextmanager
def bystander():
    """Takes the place of the stopped cluster `default`. Yields a function that says whether anybody has connected."""
    with socket.create_server(("127.0.0.1", 9876)) as namesrv, socket.create_server(("127.0.0.1", 10911)) as broker:

        def was_touched():
            connections = 0
            while waiting := select.select([namesrv, broker], [], [], 0)[0]:
                waiting[0].accept()[0].close()
                connections += 1
            return connections > 0

        yield was_touched
