"""The entries of ``schema.jsonl``: all statements of the episodes, and the states of TiDB's jobs.

A ``Statement`` has all that a plain client needs to send it again: the session, the server, the SQL and the arguments.
Its intent says what it means, so the judge parses no SQL. Each write gives its rows a new ``ver``, and names the
versions that it replaces. So a transaction depends only on those that made its versions, and others can be left out.

Times are in ns of the history.
"""

from typing import Annotated, Final, NamedTuple

import msgspec

from quorumquake.harness.core.record import Record
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.schema.shape import Part, Shape, shown_shape

SCHEMA: Final = "schema"
GROUPS: Final = ("index", "column", "check", "several", "partitions", "exchange", "rename")  # of changes
TABLE_SCAN: Final = "a scan of the table"
NOT_CREATED: Final = "its table was not created"  # nothing was at stake in such an episode
DUPLICATE: Final = 1062
# A job may wait for a new owner (60 s), for the session of a dead server (90 s), and for a schema lease (45 s).
STALL_NS: Final = (60 + 90 + 45) * SECOND
QUEUED: Final = "queueing"  # the first state of a job
SUCCEEDED: Final = ("synced", "done")  # in the history of jobs

type Value = int | str | None
type Where = dict[str, list[int]]  # each of these columns has one of its values


class Row(NamedTuple):
    """One version of an account. A further column ``xN`` always holds N.

    Attributes:
        id: 0 in a write that lets TiDB generate it.
        u: no two rows have the same positive value; a free one is used again. Rows may share a negative value.
        p: decides the partition.
        bal: the balance.
        ver: unique among all versions of the episode.
    """

    id: int
    u: int | None
    p: int
    bal: int
    ver: int


def index_way(name: str) -> str:
    """Return the ``way`` of a read that names this index."""
    return f"the index {name}"


class _Tagged(msgspec.Struct, frozen=True, omit_defaults=True, tag=str.lower, tag_field="is"):
    pass


class Begin(_Tagged, frozen=True):
    """Begins a transaction, and takes its snapshot."""


class Commit(_Tagged, frozen=True):
    """Commits the transaction."""


class Read(_Tagged, frozen=True):
    """Selects rows.

    Attributes:
        way: how it reaches them, such as ``the index k_u_idx``.
        is_locking: it sees current data instead of the snapshot.
        with_side: it also reads the table with which a partition was exchanged.
        is_settled: no change has run since the last ``Show``, so the rows must fit that shape.
    """

    way: str
    columns: tuple[str, ...] = Row._fields
    where: Where = {}
    is_locking: bool = False
    with_side: bool = False
    is_settled: bool = False


class Write(_Tagged, frozen=True):
    """Replaces the versions ``old`` by ``new``, and should report ``count`` rows. None: a constraint must refuse it."""

    old: list[Row]
    new: list[Row]
    count: int | None
    where: Where = {}

    def made(self, first_id: int) -> list[Row]:
        """Return the new versions with their generated IDs, which are consecutive within one statement."""
        return [row._replace(id=row.id or first_id + at) for at, row in enumerate(self.new)]


class Separate(_Tagged, frozen=True):
    """From now on, rows of the bank may be in a side table."""


class Reunite(_Tagged, frozen=True):
    """Empties the side table. When its transaction has committed, the table has all rows again."""


class Change(_Tagged, frozen=True):
    """Creates or alters the table. ``kind`` is a phrase such as ``add index``, and ``group`` one of ``GROUPS``."""

    number: int
    kind: str
    edits: dict[str, Part | None] = {}
    group: str = ""


class Show(_Tagged, frozen=True):
    """Shows the definition of the table while no change runs."""

    database: str


class Verify(_Tagged, frozen=True):
    """Lets TiDB compare the indexes with the table."""


type Intent = Begin | Commit | Read | Write | Separate | Reunite | Change | Show | Verify


class Statement(_Tagged, frozen=True):
    """A statement and its answer, recorded at its end.

    Attributes:
        sql: has ``?`` for each argument.
        intent: None if only an error can matter.
        count: the number of rows that it has changed.
        first_id: the first ID that it has generated.
        error: empty if it has succeeded.
        code: the number of the error; None if the server has not answered, and then the connection is closed.
    """

    session: str
    node: str
    start: int
    end: int
    sql: str
    intent: Intent | None = None
    arguments: tuple[int | None, ...] = ()
    is_prepared: bool = False
    rows: list[tuple[Value, ...]] = []
    count: int = 0
    first_id: int = 0
    error: str = ""
    code: int | None = None

    @property
    def is_unanswered(self) -> bool:
        """Whether the connection was lost."""
        return bool(self.error) and self.code is None

    @property
    def shape(self) -> Shape:
        """The shape in the answer to a ``Show``."""
        assert isinstance(self.intent, Show)
        return shown_shape(self.intent.database, str(self.rows[0][1]))

    @property
    def text(self) -> str:
        """The SQL with its arguments in place."""
        pieces = self.sql.split("?")
        values = ("NULL" if value is None else str(value) for value in self.arguments)
        return "".join(piece + next(values, "") for piece in pieces)


class State(_Tagged, frozen=True):
    """The job of a change was in this state at each look from ``since`` to ``until``."""

    change: int
    state: str
    since: int
    until: int


class Outcome(_Tagged, frozen=True):
    """What TiDB's history of jobs says of a change. ``state`` is empty if it has no such job."""

    change: int
    state: str
    backfill: str = ""


class Start(_Tagged, frozen=True):
    """Begins an episode. The seed of the run and its ``number`` decide all its draws, but not its timing."""

    number: Annotated[int, msgspec.Meta(ge=0)]
    time: int
    total: int


class End(_Tagged, frozen=True):
    """Ends an episode; the record has all its statements. ``why`` says what has cut it short, if anything has."""

    time: int
    why: str = ""


type Entry = Start | Statement | State | Outcome | End

SCHEMA_RECORD: Final = Record[Entry]("schema.jsonl", Entry)
