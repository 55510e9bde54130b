"""Runs the rows of all columns that share a setup.

A command starts when the previous one has ended, or has run for a moment. Commands that wait therefore overlap.
A finding that another command or a busy machine may have caused is checked again while nothing else runs.
"""
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor, wait

from matrix.attempt import Attempt
from matrix.cluster import Cluster
from matrix.contents import Contents
from matrix.row import Stage
from matrix.tables import Code
from matrix.verdict import EXCEPTION, NOT_RUN, SIDE_EFFECT, TIMEOUT, Cell, run_and_judge
from nodes import until

HEAD_START_SECONDS = 0.4
REQUEST_TIMEOUT_SECONDS = 5
MAX_REPEATED_TIMEOUTS = 2
READ_AND_WRITE = 6
# A broker that creates two topics at the same time can register an outdated table.
PREPARING = threading.Lock()


def is_doubtful(cell, timeouts):
    if cell.verdict == TIMEOUT:
        return cell.seconds < REQUEST_TIMEOUT_SECONDS or timeouts <= MAX_REPEATED_TIMEOUTS
    return cell.verdict in (EXCEPTION, SIDE_EFFECT, NOT_RUN)


def run_row(row, column, contents):
    try:
        with PREPARING:
            attempt = Attempt(row, column, contents)
        return run_and_judge(attempt)
    except (AssertionError, OSError, ValueError) as error:
        return Cell(row.line, NOT_RUN, str(error), seconds=0, denials=0, output=traceback.format_exc())


def run_overlapping(rows, column, contents):
    futures = {}
    with ThreadPoolExecutor(max_workers=32) as pool:
        for row in sorted(rows, key=lambda row: -max(row.settles, row.waits)):
            with PREPARING:
                futures[row.line] = pool.submit(run_row, row, column, contents)
            wait([futures[row.line]], HEAD_START_SECONDS)
    timeouts = sum(future.result().verdict == TIMEOUT for future in futures.values())
    for row in rows:
        cell = futures[row.line].result()
        yield run_row(row, column, contents) if is_doubtful(cell, timeouts) else cell


def restore_writes(cluster):
    def is_writable():
        return all(entry["perm"] == READ_AND_WRITE for entry in cluster.names.route("Orders"))

    if not is_writable():
        # After this change, a broker registers all its topics again.
        cluster.masters[0].call(Code.SET_BROKER_CONFIG, f"brokerPermission={READ_AND_WRITE}".encode())
        assert until(40, is_writable), "the broker stays read-only"


def run_alone(rows, column, contents):
    for row in rows:
        yield run_row(row, column, contents)
        restore_writes(contents.cluster)


def run_setup(setup, rows_by_column):
    """Returns the cells of each column, by its name."""
    cells = {column.name: [] for column in rows_by_column}
    with Cluster(setup) as cluster:
        cluster.start_target()
        if any(column.is_proxy for column in rows_by_column):
            cluster.start_proxy()
        contents = Contents(cluster)
        for stage in Stage:
            run = run_alone if stage == Stage.DISRUPT else run_overlapping
            for column, rows in rows_by_column.items():
                cells[column.name] += run([row for row in rows if row.stage_in(column) == stage], column, contents)
        contents.application.stop()
    return cells
