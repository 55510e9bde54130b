"""The reasons for which a command may refuse its job. A command that does the job in spite of a limit is right too."""
from collections.abc import Callable
from typing import NamedTuple

from matrix.columns import ACCOUNTS, USERS

NAMES_RELEASE = r"Apache|RocketMQ \d|\b[45]\.\d+\.\d+\b(?!\.\d)|(brokers?|servers?) of rmq|rmq's|needs rmq|its version"
NAMES_RIGHT = r"permission|\brights?\b|access control|administrator|may not"
NAMES_ACCESS_CONTROL = rf"access control|aclEnable|ACL [12]|authenticationEnabled|{NAMES_RELEASE}"


class Limit(NamedTuple):
    reason: str
    # Takes a column.
    applies: Callable
    # A pattern that the error message must contain.
    explanation: str


def since(release):
    return Limit(f"Apache has this since {release}", lambda column: column.setup.is_before(release), NAMES_RELEASE)


def for_team(reason, *kinds):
    return Limit(reason, lambda column: column.is_team and column.setup.access in kinds, NAMES_RIGHT)


def needs_access_control(reason, *kinds):
    return Limit(reason, lambda column: column.setup.access not in kinds, NAMES_ACCESS_CONTROL)


ONLY_RMQ = Limit("Apache's servers lack this feature", lambda column: True, NAMES_RELEASE)
NO_EVENTS = Limit("Apache's brokers record no events", lambda column: True, "records no events")
NO_FAULTS = Limit("Apache's brokers accept no faults", lambda column: True, "only the servers of `rmq up`")
DELAY_LEVEL = Limit("no broker recalls a message with a delay level", lambda column: True, "delay level")
FORGETS_BROKERS = Limit("Apache's name servers remember no absent broker", lambda column: True, f"not vanished|{NAMES_RELEASE}")
RESETS_ALL_QUEUES = Limit("the broker lacks useServerSideResetOffset, or has it off", lambda column: column.setup.is_before("5.2"), NAMES_RELEASE)
CLOSED_QUEUES = Limit("no request reads dead letters or delayed messages until an operator opens their topics",
                      lambda column: column.setup.is_before("4.7"), "only after `rmq topic")
HIDDEN_DECISIONS = Limit("no request reads the decisions about transactions", lambda column: column.setup.is_before("4.7"), NAMES_RELEASE)
PROXY = Limit("the proxy forwards only the requests of clients", lambda column: column.is_proxy, "proxy")

ADMIN = for_team("only an administrator may do this", ACCOUNTS, USERS)
FOREIGN = for_team("the team has no right to a topic or consumer group that this job needs", ACCOUNTS, USERS)
TOOLS_GROUP = for_team("a pull must name a consumer group, and the team may not use that of the tools", ACCOUNTS, USERS)
CLUSTER_RIGHT = for_team("ACL 2.0 demands a right to the cluster, or to all topics or groups", USERS)
UPDATE_RIGHT = for_team("ACL 2.0 demands the right Update", USERS)

NEEDS_ACCESS_CONTROL = needs_access_control("the broker has no access control", ACCOUNTS, USERS)
NEEDS_ACCOUNTS = needs_access_control("the broker has no accounts of RocketMQ 4", ACCOUNTS)
NEEDS_USERS = needs_access_control("the broker has no users of ACL 2.0", USERS)
LISTS_ACCOUNTS = Limit("5.3.1 cannot list its accounts", lambda column: column.setup.release == "5.3.1", NAMES_RELEASE)
