"""The columns of the matrix. Columns with equal setups share their servers."""
from typing import NamedTuple

ACCOUNTS = "accounts"
USERS = "acl2"
RELEASES = ("4.2.0", "4.4.0", "4.7.1", "4.9.7", "5.1.4", "5.3.1", "5.5.1")


def numbers(release):
    return tuple(map(int, release.split(".")))


class Setup(NamedTuple):
    release: str
    access: str | None = None
    # Whether the cluster has a second master, which runs rmq.
    is_mixed: bool = False

    def is_before(self, release):
        return numbers(self.release) < numbers(release)


class Column(NamedTuple):
    name: str
    setup: Setup
    is_team: bool = False
    is_proxy: bool = False


def administrator_and_team(release, access):
    setup = Setup(release, access)
    return [Column(f"{release}-{access}-admin", setup), Column(f"{release}-{access}-team", setup, is_team=True)]


COLUMNS = [
    *(Column(release, Setup(release)) for release in RELEASES),
    *administrator_and_team("4.9.7", ACCOUNTS),
    *administrator_and_team("5.3.1", ACCOUNTS),
    *administrator_and_team("5.5.1", USERS),
    Column("5.5.1-proxy", Setup("5.5.1"), is_proxy=True),
    Column("mixed", Setup("4.7.1", is_mixed=True)),
]
