"""Controls the applications of the matrix. Each has one client library, and many producers and consumers.

An application reads commands from lines with tabs between their words, and runs each on a thread:

    NUMBER join MEMBER KIND GROUP TOPIC TAGS
    NUMBER leave MEMBER
    NUMBER send TOPIC BODY TAG MESSAGE-GROUP
    NUMBER oneway TOPIC BODY

It prints `@done NUMBER` or `@error NUMBER TEXT`, and `@got MEMBER BODY` before it acknowledges a message.
For a body `fails-until-EPOCH_MS`, the listener fails until that time, and prints `@failed MEMBER BODY`.
"""
import itertools
import subprocess
import threading
from collections import defaultdict
from concurrent.futures import Future
from typing import NamedTuple

# Limit for every wait, in seconds. It is far above the expected times, because the machine may be busy.
PATIENCE = 120


class Application:
    def __init__(self, command):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        self.numbers = itertools.count()
        self.open_commands = {}
        self.writing = threading.Lock()
        # The listener of each member. It gets "got" or "failed", and a body.
        self.listeners = defaultdict(lambda: print)
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            event, name, text = (line.rstrip("\n").split(" ", 2) + ["", ""])[:3]
            if event in ("@got", "@failed"):
                self.listeners[name](event[1:], text)
            elif event in ("@done", "@error"):
                self.open_commands.pop(name).set_result(text if event == "@error" else None)

    def attempt(self, *words):
        """Runs a command. Returns the text of its error, or None."""
        number, result = str(next(self.numbers)), Future()
        self.open_commands[number] = result
        with self.writing:
            print(number, *words, sep="\t", file=self.process.stdin)
        return result.result(PATIENCE)

    def run(self, *words):
        error = self.attempt(*words)
        assert error is None, f"{words[0]}: {error}"

    def close(self):
        self.process.kill()
        self.process.wait()


class Client(NamedTuple):
    """A column of the matrix."""

    name: str
    application: Application
    # "push", "lite" or "simple".
    kind: str
    is_grpc: bool
