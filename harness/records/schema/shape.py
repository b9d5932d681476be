"""The shape of an episode's table: its parts by name, what a change does to them, and how TiDB shows them."""

import re
from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

PRIMARY: Final = "PRIMARY"
BY_ID: Final = "by_id"  # the index on ``id`` of a table without a primary key
PARTITIONS: Final = "partitions"
HOME: Final = "database"


class _Part(msgspec.Struct, frozen=True, omit_defaults=True, tag=str.lower, tag_field="is"):
    pass


class Column(_Part, frozen=True):
    """A column. Its ``type`` is in lower case."""

    type: str
    is_required: bool = False
    default: int | None = None
    generated: str = ""  # AUTO_INCREMENT or AUTO_RANDOM

    def sql(self, name: str) -> str:
        """Return its definition."""
        default = "" if self.default is None else f" DEFAULT {self.default}"
        return f"{name} {self.type.upper()}{' NOT NULL' * self.is_required}{default} {self.generated}".rstrip()


class Index(_Part, frozen=True):
    """An index, or the primary key."""

    columns: tuple[str, ...]
    is_unique: bool = False
    is_global: bool = False
    is_clustered: bool = False

    def sql(self, name: str) -> str:
        """Return its definition."""
        columns = f"({', '.join(self.columns)})"
        if name == PRIMARY:
            return f"PRIMARY KEY {columns} {'NON' * (not self.is_clustered)}CLUSTERED{' GLOBAL' * self.is_global}"
        return f"{'UNIQUE ' * self.is_unique}INDEX {name} {columns}{' GLOBAL' * self.is_global}"


class Check(_Part, frozen=True):
    """A constraint on the smallest value of a column."""

    column: str
    least: int

    def sql(self, name: str) -> str:
        """Return its definition."""
        return f"CONSTRAINT {name} CHECK ({self.column} >= {self.least})"


class Partitions(_Part, frozen=True):
    """The partitions. HASH and KEY have a ``count``. RANGE and LIST have ``bounds``: pN has the values below N."""

    method: str
    column: str
    count: int = 0
    bounds: tuple[int, ...] = ()

    def sql(self, _: str = "") -> str:
        """Return the clause that creates them."""
        each = self.definitions(0, self.bounds) if self.bounds else f"PARTITIONS {self.count}"
        return f"PARTITION BY {self.method} ({self.column}) {each}"

    def definitions(self, low: int, bounds: tuple[int, ...]) -> str:
        """Return the list of the partitions with these bounds, which begin at ``low``."""
        each = (
            f"PARTITION p{end} VALUES "
            + (f"LESS THAN ({end})" if self.method == "RANGE" else f"IN ({', '.join(map(str, range(start, end)))})")
            for start, end in zip((low, *bounds), bounds, strict=False)
        )
        return f"({', '.join(each)})"


class Database(_Part, frozen=True):
    """The database that has the table."""

    name: str

    def sql(self, _: str = "") -> str:
        """Return the words for it."""
        return f"in the database {self.name}"


type Part = Column | Index | Check | Partitions | Database
type Shape = Mapping[str, Part]
type Edits = Mapping[str, Part | None]  # None removes a part

_COLUMN: Final = re.compile(r"(?m)^  `(\w+)` (\S+?),?(?: (.*))?$")
_INDEX: Final = re.compile(r"(?m)^  (PRIMARY |UNIQUE |)KEY (?:`(\w+)` )?\((.*?)\)(.*)$")
_CHECK: Final = re.compile(r"(?m)^  CONSTRAINT `(\w+)` CHECK \(\(`(\w+)` >= (\d{1,9})\)\)")
_PARTITIONS: Final = re.compile(r"PARTITION BY (\w+) ?\(`(\w+)`\)(?: PARTITIONS (\d{1,9}))?")
_WIDTH: Final = re.compile(r"(?<=int)\(\d+\)")  # releases before v8.5 show it


def parts[P](shape: Edits, kind: type[P]) -> dict[str, P]:
    """Return the parts of one kind."""
    return {name: part for name, part in shape.items() if isinstance(part, kind)}


def edited(shape: Shape, edits: Edits) -> Shape:
    """Return the shape after a change. An index goes with its column, and is global only among partitions."""
    after = {name: part for name, part in {**shape, **edits}.items() if part}
    for name, index in parts(after, Index).items():
        if not after.keys() >= set(index.columns):
            del after[name]
        elif PARTITIONS not in after:
            after[name] = replace(index, is_global=False)
    return after


def shown_shape(database: str, text: str) -> Shape:
    """Parse the answer to SHOW CREATE TABLE. The columns keep their order."""
    shape: dict[str, Part] = {HOME: Database(database)}
    for name, kind, rest in _COLUMN.findall(text):
        default = re.search(r"DEFAULT '(\d{1,18})'", rest)
        generated = "".join(re.findall(r"AUTO_INCREMENT|AUTO_RANDOM", rest))
        shape[name] = Column(_WIDTH.sub("", kind), "NOT NULL" in rest, int(default[1]) if default else None, generated)
    for unique, name, columns, rest in _INDEX.findall(text):
        on = tuple(re.findall(r"\w+", columns))
        shape[name or PRIMARY] = Index(on, bool(unique), " GLOBAL" in rest, " CLUSTERED" in rest)
    shape |= {name: Check(column, int(least)) for name, column, least in _CHECK.findall(text)}
    if found := _PARTITIONS.search(text):
        bounds = tuple(map(int, re.findall(r"PARTITION `p(\d{1,9})` VALUES", text)))
        count = 0 if bounds else int(found[3] or text.count("PARTITION `"))
        shape[PARTITIONS] = Partitions(found[1], found[2], count, bounds)
    return shape
