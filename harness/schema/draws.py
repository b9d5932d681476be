"""Draws the table of an episode, and changes for the shape that it has. TiDB refuses some of them."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.core.rng import Stream
from quorumquake.harness.records.schema.shape import (
    BY_ID,
    HOME,
    PARTITIONS,
    PRIMARY,
    Check,
    Column,
    Database,
    Index,
    Part,
    Partitions,
    Shape,
    parts,
)

DATABASES: Final = ("qq_schema_a", "qq_schema_b")
PLACES: Final = 12  # the values of p
_TYPES: Final = ("int", "bigint", "decimal(20,0)", "varchar(20)")
_TOO_NARROW: Final = "tinyint"  # for each further column
_KEYS: Final = (
    (PRIMARY, Index(("id",), is_unique=True, is_clustered=True)),
    (PRIMARY, Index(("id", "p"), is_unique=True, is_clustered=True)),
    (PRIMARY, Index(("id",), is_unique=True)),
    (PRIMARY, Index(("id", "p"), is_unique=True)),
    (BY_ID, Index(("id",), is_unique=True)),
    (BY_ID, Index(("id",))),
)
_ID_CACHES: Final = ("", "AUTO_ID_CACHE 100", *["AUTO_ID_CACHE 1"] * 2)  # half for each of TiDB's two allocators
_WEIGHTS: Final = frozendict(index=3, column=2, partitions=4, rename=2)  # of groups; the others have 1


class Setting(NamedTuple):
    """What is drawn once for an episode.

    Attributes:
        key: the index on ``id``, which no change removes.
        options: those of CREATE TABLE.
        size: the number of accounts at first.
        has_nulls, has_twins: whether rows may have no ``u``, or share one. Some changes must then fail.
        groups: the group of each change.
    """

    shape: Shape
    key: Index
    options: str
    size: int = 0
    has_nulls: bool = False
    has_twins: bool = False
    writers: int = 0
    first_server: int = 0
    groups: Sequence[str] = ()

    def create(self, table: str) -> str:
        """Return the statement that creates the table."""
        each = (part.sql(name) for name, part in self.shape.items() if name not in (HOME, PARTITIONS))
        partitions = self.shape[PARTITIONS].sql("") if PARTITIONS in self.shape else ""
        return " ".join(filter(None, (f"CREATE TABLE {table} ({', '.join(each)})", self.options, partitions)))


class Clause(NamedTuple):
    """A clause of ALTER TABLE, with its kind and its effect."""

    kind: str
    sql: str
    edits: dict[str, Part | None]


def draw_setting(draw: Stream, groups: Sequence[str], name: str) -> Setting:
    """Draw a table of this name, and the groups of its changes from ``groups``."""
    weighted = [group for group in groups for _ in range(_WEIGHTS.get(group, 1))]
    drawn = [draw.choice(weighted) for _ in range(draw.between(2, 4))]
    key_name, key = draw.choice(_KEYS)
    generated = draw.choice(("", "AUTO_INCREMENT", "AUTO_INCREMENT", *["AUTO_RANDOM"] * key.is_clustered))
    shape: dict[str, Part] = {
        HOME: Database(DATABASES[0]),
        "id": Column("bigint", is_required=True, generated=generated),
        "u": Column("int"),
        "p": Column("int", is_required=True),
        "bal": Column("bigint", is_required=True, default=0),
        "ver": Column("bigint"),
        key_name: key,
    }
    if "exchange" in drawn or draw.chance(2, 3):
        shape[PARTITIONS] = scheme = _draw_partitions(draw, key)
        shape[key_name] = replace(key, is_global=_must_be_global(key, scheme))
    shape |= dict(_draw_index(draw, shape) for _ in range(draw.below(3)))
    if draw.chance(1, 4):
        shape[f"check_{name}"] = Check("p", 0)  # such a name must be unique in the database
    caches = _ID_CACHES if generated == "AUTO_INCREMENT" else ("",)
    return Setting(
        shape,
        key,
        options=draw.choice(caches),
        size=draw.choice((16, 30, 30, 100, 400)),
        has_nulls=draw.chance(1, 3),
        has_twins=draw.chance(1, 4),
        writers=draw.between(2, 4),
        first_server=draw.below(12),
        groups=drawn,
    )


def _draw_partitions(draw: Stream, key: Index) -> Partitions:
    if key.columns == ("id",) and (key.is_clustered or draw.chance(1, 3)):  # a clustered key cannot be global
        return Partitions(draw.choice(("HASH", "KEY")), "id", draw.between(2, 4))
    method = draw.choice(("HASH", "KEY", "RANGE", "RANGE", "LIST", "LIST"))
    if method in ("HASH", "KEY"):
        return Partitions(method, "p", draw.between(2, 4))
    return Partitions(method, "p", bounds=_draw_bounds(draw, 0, PLACES))


def _draw_bounds(draw: Stream, low: int, high: int) -> tuple[int, ...]:
    return (*sorted(draw.sample(range(low + 1, high), min(high - low - 1, draw.below(4)))), high)


def _must_be_global(index: Index, scheme: Partitions) -> bool:
    return index.is_unique and scheme.column not in index.columns


def further_columns(names: Sequence[str]) -> list[str]:
    """Return those of the names that belong to added columns."""
    return [name for name in names if name.startswith("x")]


def _draw_index(draw: Stream, shape: Shape) -> tuple[str, Index]:
    """Draw an index. Only twins can keep a unique one from being added."""
    if draw.chance(1, 2):
        index = Index(draw.choice((("u",), ("u",), ("u", "p"), ("ver",))), is_unique=True)
    else:
        index = Index(tuple(draw.sample(["u", "p", "bal", "ver", *further_columns([*shape])], draw.between(1, 2))))
    if isinstance(scheme := shape.get(PARTITIONS), Partitions):
        index = replace(index, is_global=_must_be_global(index, scheme) or draw.chance(1, 4))
    # A hint also matches the prefix of a name, so no name may be a prefix of another.
    return f"{'uk' if index.is_unique else 'k'}_{'_'.join(index.columns)}_idx", index


def _own_indexes(shape: Shape) -> list[str]:
    return sorted(parts(shape, Index).keys() - {PRIMARY, BY_ID})


class Clauses:
    """Draws clauses for the shape that the table has."""

    def __init__(self, draw: Stream, table: str, key: Index, serial: Iterator[int]) -> None:
        self._table = table
        self._draw = draw
        self._key = key
        self._serial = serial

    def of(self, group: str, shape: Shape) -> Clause:
        """Draw a clause of one of the groups ``index``, ``column``, ``check``, ``several`` and ``partitions``."""
        method: Callable[[Shape], Clause] = getattr(self, f"_{group}")
        return method(shape)

    def rename_index(self, shape: Shape) -> Clause | None:
        """Draw a new name for an index, if the table has one."""
        if not (names := _own_indexes(shape)):
            return None
        old, new = self._draw.choice(names), f"k_{next(self._serial)}_idx"
        return Clause("rename index", f"RENAME INDEX {old} TO {new}", {old: None, new: shape[old]})

    def _index(self, shape: Shape) -> Clause:
        name, index = _draw_index(self._draw, shape)
        own = _own_indexes(shape)
        if name in own or self._draw.chance(len(own), 6):
            name = self._draw.choice(own)
            return Clause("drop index", f"DROP INDEX {name}", {name: None})
        kind = f"add {'unique ' * index.is_unique}{'global ' * index.is_global}index"
        return Clause(kind, f"ADD {index.sql(name)}", {name: index})

    def _column(self, shape: Shape) -> Clause:
        draw, further = self._draw, further_columns([*shape])
        place = draw.choice(("", "", " FIRST", " AFTER id"))
        kind, is_required = draw.choice(_TYPES), draw.chance(1, 2)
        if draw.chance(1, 2):
            name = draw.choice(["u", "bal", "ver", *further])
            column = replace(parts(shape, Column)[name], type=kind, is_required=is_required)
            if name in further and draw.chance(1, 3):
                column = Column(_TOO_NARROW, is_required)
            return Clause("modify column", f"MODIFY COLUMN {column.sql(name)}{place}", {name: column})
        if draw.chance(len(further), 2):
            name = draw.choice(further)
            return Clause("drop column", f"DROP COLUMN {name}", {name: None})
        value = 200 + next(self._serial)
        column = Column(kind, is_required, value)
        return Clause("add column", f"ADD COLUMN {column.sql(f'x{value}')}{place}", {f"x{value}": column})

    def _check(self, shape: Shape) -> Clause:
        if name := next(iter(parts(shape, Check)), ""):
            return Clause("drop check", f"DROP CHECK {name}", {name: None})
        name, check = f"check_{self._table}", Check("p", self._draw.choice((0, PLACES // 2)))
        return Clause("add check", f"ADD {check.sql(name)}", {name: check})

    def _several(self, shape: Shape) -> Clause:
        drawn = (self.of(self._draw.choice(("index", "index", "column")), shape) for _ in range(3))
        each = {tuple(clause.edits): clause for clause in drawn}.values()
        edits = {name: part for clause in each for name, part in clause.edits.items()}
        kind = "several in one statement" if len(each) > 1 else next(iter(each)).kind
        return Clause(kind, ", ".join(clause.sql for clause in each), edits)

    def _partitions(self, shape: Shape) -> Clause:
        draw, old = self._draw, shape.get(PARTITIONS)
        if isinstance(old, Partitions) and draw.chance(2, 3):
            if draw.chance(1, 3):
                return Clause("remove partitioning", "REMOVE PARTITIONING", {PARTITIONS: None})
            return self._reorganize(old)
        new = _draw_partitions(draw, self._key)
        indexes = parts(shape, Index).items()
        wide = {name: replace(index, is_global=True) for name, index in indexes if _must_be_global(index, new)}
        update = f" UPDATE INDEXES ({', '.join(f'`{name}` GLOBAL' for name in wide)})" if wide else ""
        return Clause("partition by", new.sql() + update, {PARTITIONS: new, **wide})

    def _reorganize(self, old: Partitions) -> Clause:
        if not old.bounds:
            more = 1 if old.count < 2 else self._draw.choice((1, -1))
            sql = "ADD PARTITION PARTITIONS 1" if more > 0 else "COALESCE PARTITION 1"
            return Clause("add or coalesce partitions", sql, {PARTITIONS: replace(old, count=old.count + more)})
        low, high = sorted(self._draw.sample([0, *old.bounds], 2))
        gone, added = [bound for bound in old.bounds if low < bound <= high], _draw_bounds(self._draw, low, high)
        sql = f"REORGANIZE PARTITION {', '.join(f'p{bound}' for bound in gone)} INTO {old.definitions(low, added)}"
        bounds = tuple(sorted({*old.bounds} - {*gone} | {*added}))
        return Clause("reorganize partitions", sql, {PARTITIONS: replace(old, bounds=bounds)})
