"""What each isolation level of each database promises. A claim that is too strong would be a false alarm.

Vendors do not name models. A row has the model that follows from the source, with real time where the source says that
a statement sees everything that was committed before it.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from quorumquake.harness.config.option_types import ISOLATION_LEVELS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.system.version_numbers import version_numbers

READ_UNCOMMITTED, READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE = ISOLATION_LEVELS
POSTGRESQL = "PostgreSQL"
MYSQL = "MySQL"
MARIADB = "MariaDB"
TIDB = "TiDB"

# Writers hold locks on all that they use until they commit, and readers use one snapshot. At every level, this is
# two-phase locking with multiversion reads.
WITH_LOCKS: Final = "strict-serializable"


class LevelClaim(NamedTuple):
    """What one isolation level of a database promises.

    Attributes:
        product: the database.
        since: the first version to which the row applies.
        level: the value of ``--isolation``.
        model: what transactions must satisfy that read without locks.
        promise: what the vendor promises, in our words.
        sources: where it says so, and the reports that tested it.
        assumed: no source says this of the server. It is the claim of the database that the server resembles.
    """

    product: str
    since: tuple[int, ...]
    level: str
    model: str
    promise: str
    sources: tuple[str, ...]
    assumed: bool = False

    @property
    def needs_locks(self) -> bool:
        """Whether an application loses updates at this level unless it locks what it reads."""
        return self.model in (_DIRTY, _COMMITTED)


_DIRTY = "read-uncommitted"
_COMMITTED = "strong-read-committed"
_SNAPSHOT = "strong-snapshot-isolation"
_SERIAL = "strict-serializable"

_POSTGRESQL: Final = (
    "https://www.postgresql.org/docs/current/transaction-iso.html",
    "https://jepsen.io/analyses/postgresql-12.3",
)
_JEPSEN_ON_INNODB: Final = "https://jepsen.io/analyses/mysql-8.0.34"
_MYSQL: Final = ("https://dev.mysql.com/doc/refman/5.7/en/innodb-transaction-isolation-levels.html", _JEPSEN_ON_INNODB)
_MARIADB: Final = ("https://mariadb.com/kb/en/set-transaction", _JEPSEN_ON_INNODB)
_MARIADB_LEAKS: Final = (_MARIADB[0], "https://www.percona.com/?p=43777")
_TIDB: Final = ("https://docs.pingcap.com/tidb/stable/transaction-isolation-levels",)

_DIRTY_READS: Final = "A read may return data that is not committed."
_EACH_STATEMENT: Final = "Each statement sees what was committed before it began."
_ONE_SNAPSHOT: Final = "A transaction sees one snapshot, and fails if it writes a row that has changed since."
_SNAPSHOT_READS: Final = "Plain reads see one snapshot, but writes act on the newest rows."
_AS_IF_SERIAL: Final = "Committed transactions act as if they had run one at a time."
_SHARED_LOCKS: Final = "Every read locks its rows until the transaction ends."
_LEAKING: Final = "Snapshot isolation, but that is known to leak (MDEV-39263), so the test does not require it."

CLAIMS: Final = (
    LevelClaim(POSTGRESQL, (9, 5), READ_UNCOMMITTED, _COMMITTED, "The same as read committed.", _POSTGRESQL),
    LevelClaim(POSTGRESQL, (9, 5), READ_COMMITTED, _COMMITTED, _EACH_STATEMENT, _POSTGRESQL),
    LevelClaim(POSTGRESQL, (9, 5), REPEATABLE_READ, _SNAPSHOT, _ONE_SNAPSHOT, _POSTGRESQL),
    LevelClaim(POSTGRESQL, (9, 5), SERIALIZABLE, _SERIAL, _AS_IF_SERIAL, _POSTGRESQL),
    LevelClaim(MYSQL, (5, 7), READ_UNCOMMITTED, _DIRTY, _DIRTY_READS, _MYSQL),
    LevelClaim(MYSQL, (5, 7), READ_COMMITTED, _COMMITTED, _EACH_STATEMENT, _MYSQL),
    LevelClaim(MYSQL, (5, 7), REPEATABLE_READ, _COMMITTED, _SNAPSHOT_READS, _MYSQL),
    LevelClaim(MYSQL, (5, 7), SERIALIZABLE, _SERIAL, _SHARED_LOCKS, _MYSQL),
    LevelClaim(MARIADB, (10, 3), READ_UNCOMMITTED, _DIRTY, _DIRTY_READS, _MARIADB),
    LevelClaim(MARIADB, (10, 3), READ_COMMITTED, _COMMITTED, _EACH_STATEMENT, _MARIADB),
    LevelClaim(MARIADB, (10, 3), REPEATABLE_READ, _COMMITTED, _SNAPSHOT_READS, _MARIADB),
    LevelClaim(MARIADB, (11, 6, 2), REPEATABLE_READ, _COMMITTED, _LEAKING, _MARIADB_LEAKS),
    LevelClaim(MARIADB, (10, 3), SERIALIZABLE, _SERIAL, _SHARED_LOCKS, _MARIADB),
    LevelClaim(TIDB, (5, 1), READ_COMMITTED, _COMMITTED, _EACH_STATEMENT, _TIDB),
    LevelClaim(TIDB, (5, 1), REPEATABLE_READ, _SNAPSHOT, _ONE_SNAPSHOT, _TIDB),
)

# TiDB and MariaDB also give the version of a MySQL, so they come first.
_VERSIONS: Final = frozendict({
    TIDB: r"TiDB-v?((?:CLOUD\.)?\d+(?:\.\d+)*|\w+)",
    MARIADB: r"^(?:5\.5\.5-)?(\d+(?:\.\d+)*).*MariaDB",
    POSTGRESQL: r"^PostgreSQL (\d+(?:\.\d+)*)",
    MYSQL: r"^(\d+(?:\.\d+)+)",
})
# Products that answer like one of those, and how the text shows them and their own version.
_LOOKALIKES: Final = frozendict({
    "YugabyteDB": r"-YB-([\d.]+)",
    "CockroachDB": r"^CockroachDB \w+ v([\d.]+)",
    "Greenplum": r"Greenplum Database ([\d.]+)",
    "PolarDB": r"PolarDB ?([\d.]*)",
    "Vitess": r"(?:Vitess|PlanetScale)-?([\d.]*)",
    "OceanBase": r"OceanBase\w*(?:-v| )?([\d.]*)",
    "SingleStore": r"SingleStore()",
    "Galera": r"wsrep_on=ON()",
    "Group Replication": r"group_replication_single_primary_mode=OFF()",
})


def name_server(version: str) -> str:
    """Return product and version, such as ``MariaDB 10.11.6`` or ``YugabyteDB 2.20.1.0 (like PostgreSQL 11.2)``.

    ``version`` is the result of ``SELECT version()``, and after it the variables that tell a cluster, as NAME=VALUE.
    """
    known = _find(_VERSIONS, version)
    other = _find(_LOOKALIKES, version)
    return f"{other} (like {known or POSTGRESQL})" if other else known or version


def _find(patterns: Mapping[str, str], version: str) -> str:
    found = ((product, re.search(pattern, version)) for product, pattern in patterns.items())
    return next((f"{product} {match[1]}".rstrip() for product, match in found if match), "")


def _resembled(server: str) -> str:
    return server.rpartition(" (like ")[2].removesuffix(")")


def product_of(server: str) -> str:
    """Return the product whose SQL a server speaks: ``MariaDB`` for ``MariaDB 10.11.6``, also with Galera."""
    return _resembled(server).partition(" ")[0]


def claims_of(server: str) -> dict[str, LevelClaim]:
    """Return what each isolation level of a database such as ``MariaDB 10.11.6`` promises, the weakest level first.

    Raises:
        UsageError: the table has no row for this product and version, or for those that it resembles.
    """
    version = version_numbers(_resembled(server))
    rows = [row for row in CLAIMS if row.product == product_of(server) and (row.since <= version or not version)]
    if not rows:
        oldest = (f"{row.product} {'.'.join(map(str, row.since))}" for row in CLAIMS if row.level == READ_COMMITTED)
        raise UsageError(f"quorumquake does not know what {server!r} guarantees; it needs {', '.join(oldest)} or newer")
    if server != _resembled(server) or not version:
        rows = [row._replace(promise=f"Assumed, as for {row.product}: {row.promise}", assumed=True) for row in rows]
    return {row.level: row for row in rows}


def with_lag(model: str, server: str) -> str:
    """Return what remains of a model if transactions that only read use replicas, which may be behind.

    A standby of PostgreSQL shows a snapshot, but has no serializable level. A replica of MySQL may apply commits in
    another order.
    """
    if model in (_SNAPSHOT, _SERIAL) and product_of(server) == POSTGRESQL:
        return "snapshot-isolation"
    return _DIRTY if model == _DIRTY else "read-committed"


def level_claim(server: str, level: str | None) -> LevelClaim:
    """Return what a database promises at one isolation level, including the consistency model.

    Raises:
        UsageError: the server is unknown, or has no such level.
    """
    found = claims_of(server)
    if level is None or level not in found:
        raise UsageError(f"{server} has no level {level}; use --isolation {' or '.join(found)}")
    return found[level]
