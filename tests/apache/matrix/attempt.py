"""Runs the command of one row in one column."""
import contextlib
import os
import re
import shlex
import subprocess
import tempfile
import threading
import time
from pathlib import Path
from string import Template

from matrix import rights
from matrix.cluster import PORTS
from matrix.limits import CLOSED_QUEUES
from matrix.row import Stage
from nodes import RMQ, WORK, until

# Long enough for a command to report one timeout.
KILL_SECONDS = 7


class Attempt:
    """Has the objects of the row, a folder for its files, and after `run` the output of the command."""

    def __init__(self, row, column, contents):
        self.row = row
        self.column = column
        self.cluster = contents.cluster
        self.masters = self.cluster.masters
        self.application = contents.application
        self.folder = Path(tempfile.mkdtemp(dir=WORK))
        self.values = contents.values | self.addresses()
        self.values["version"] = column.setup.release.replace(".", "[._]")
        if row.stage != Stage.READ:
            self.values |= contents.create_own(row)
        if row.mentions("$port"):
            self.values["port"] = next(PORTS)
        if row.file:
            (self.folder / "input").write_text(self.fill(row.file))
        if row.prepare:
            row.prepare(self)
        if (row.has_backlog or row.mentions("backup", "mirror")) and row.stage != Stage.READ and CLOSED_QUEUES.applies(column):
            self.open_queues()
        self.received_before = self.application.received.copy()

    def open_queues(self):
        """Runs the commands that rmq advises for the queues that it cannot read. The reading rows have seen the refusals."""
        for line in ("message waiting --list", "dlq list $group"):
            self.execute(line)
            if advice := re.search("only after `rmq ([^`]+)`", self.text("stderr")):
                self.execute(advice[1])
                assert self.exit_code == 0, self.text("stderr")

    def addresses(self):
        addresses = {"namesrv": self.cluster.names.node, "broker": self.masters[0].node}
        if self.column.is_proxy:
            addresses = dict.fromkeys(addresses, self.cluster.proxy_address)
        return addresses | {"target": self.cluster.target_names.node}

    def fill(self, text):
        return Template(text).safe_substitute(self.values)

    def environment(self):
        variables = os.environ | {"NAMESRV_ADDR": str(self.values["namesrv"]), "TMPDIR": str(self.folder)}
        if account := rights.TEAM if self.column.is_team else self.cluster.account:
            variables |= {"RMQ_ACCESS_KEY": account.name, "RMQ_SECRET_KEY": account.secret}
        return variables

    def run(self):
        if self.row.after:
            self.execute(self.row.after)
            if self.exit_code != 0:
                return
        self.execute(self.row.line)

    def execute(self, line):
        self.line = self.fill(line)
        words = shlex.split(self.line)
        if words[0] != "mqadmin" and self.row.stage != Stage.READ:
            words.append("--yes")
        began = time.monotonic()
        with open(self.folder / "stdout", "w") as stdout, open(self.folder / "stderr", "w") as stderr:
            process = subprocess.Popen([RMQ, *words], stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr,
                                       cwd=self.folder, env=self.environment())
        killer = threading.Timer(KILL_SECONDS + self.row.waits, process.kill)
        killer.start()
        self.has_passed = self.row.is_endless and self.stop_when_passed(process)
        self.exit_code = process.wait()
        self.seconds = time.monotonic() - began
        killer.cancel()

    def stop_when_passed(self, process):
        """Returns whether the checks have passed before the process ended."""
        while process.poll() is None:
            self.last_problem = self.problem()
            if not self.last_problem:
                process.kill()
                return True
            time.sleep(0.1)
        return False

    def text(self, name="stdout"):
        """Returns the output of the command, or a file that it has written."""
        with contextlib.suppress(FileNotFoundError):
            return (self.folder / name).read_text(errors="replace")
        return ""

    def problem(self):
        """Returns the complaint of the first check that fails."""
        for check in self.row.checks:
            try:
                check(self)
            except AssertionError as error:
                return str(error)
            except (LookupError, OSError, TypeError, ValueError) as error:
                return repr(error)
        return None

    def lasting_problem(self):
        """Gives a change the time to reach the queues, the name server and the consumers."""
        seconds = 0 if self.row.stage == Stage.READ else self.row.settles
        if self.has_passed or until(seconds, lambda: not self.problem(), 0.1):
            return None
        return self.problem()
