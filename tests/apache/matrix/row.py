"""A row of the matrix: a command line, the checks of its result, and the limits that excuse a refusal."""
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from matrix.limits import NEEDS_ACCESS_CONTROL, NEEDS_ACCOUNTS, PROXY, Limit


class Stage(Enum):
    """The stages run in this order."""

    READ = auto()
    CHANGE = auto()
    # The command affects the whole broker, so no other command runs at the same time.
    DISRUPT = auto()


@dataclass
class Row:
    stage: Stage
    line: str
    checks: list
    limits: list
    # Whether a client of Apache's proxy can do the job. If not, the limit PROXY applies.
    proxy: bool = False
    # Selects the columns in which the row makes sense.
    only: Callable | None = None
    # A command line that must succeed first.
    after: str = ""
    # Takes the attempt, and prepares the servers.
    prepare: Callable | None = None
    # The text of the file `input`.
    file: str = ""
    # The message type of the topic $empty.
    topic_type: str = "NORMAL"
    # Whether $group has dead letters, and $topic a delayed message.
    has_backlog: bool = False
    # The seconds that the command waits on purpose, or needs for its work.
    waits: float = 0
    # The seconds that a change may take to show after the command has ended.
    settles: float = 2
    # Whether the command runs until it is stopped. It is stopped as soon as the checks pass.
    is_endless: bool = False
    exit_codes: tuple = (0,)

    def mentions(self, *placeholders):
        return any(placeholder in text for placeholder in placeholders for text in (self.line, self.after, self.file))

    def begins_with(self, words):
        return f"{self.line} ".startswith(f"{words} ")

    def runs_in(self, column):
        # An offset id contains the address of the broker, which the test can reach but a user of the proxy cannot.
        if column.is_proxy and "$offset_id" in self.line:
            return False
        return self.only is None or self.only(column)

    def stage_in(self, column):
        """Changes of accounts run alone because they share a file, which only some brokers have."""
        if self.stage == Stage.DISRUPT and {NEEDS_ACCOUNTS, NEEDS_ACCESS_CONTROL} & set(self.limits_in(column)):
            return Stage.CHANGE
        return self.stage

    def limits_in(self, column):
        limits = self.limits if self.proxy else [*self.limits, PROXY]
        return [limit for limit in limits if limit.applies(column)]


def row_of(stage):
    def build(line, *checks_and_limits, **options):
        checks = [item for item in checks_and_limits if not isinstance(item, Limit)]
        limits = [item for item in checks_and_limits if isinstance(item, Limit)]
        assert checks, f"`{line}` has no check"
        return Row(stage, line, checks, limits, **options)

    return build


reads = row_of(Stage.READ)
changes = row_of(Stage.CHANGE)
disrupts = row_of(Stage.DISRUPT)
