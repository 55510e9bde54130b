"""Writes the steps of the operator and the lines of the clients to `steps.log`, with the time in UTC."""
import datetime

import nodes


def record(text):
    now = datetime.datetime.now(datetime.UTC)
    with open(nodes.WORK / "steps.log", "a") as log:
        log.write(f"{now:%H:%M:%S.%f} {text.rstrip()}\n")
