"""Finds out what each column of a spreadsheet means: from its name, from its cells, or from ``--columns``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.harness.core.errors import UsageError, similar_name, unknown_name
from quorumquake.harness.history.spreadsheet.words import is_operation, is_outcome, plain

# The usual names of each column, without spaces and punctuation. The first one is what ``--columns`` calls it.
_NAMES: Final = {
    "process": "process proc processid pid client clientid clientname worker workerid workername thread threadid "
    "threadname tid session sessionid connection conn actor goroutine",
    "operation": "operation op f function func action command cmd method verb optype operationtype operationname",
    "key": "key k register object obj item keyname",
    "value": "value val v argument arg args input newvalue new written element payload data",
    "output": "output out returnvalue returnedvalue readvalue valueread observed balances",
    "expected": "expected expect old oldvalue expectedvalue compare previous",
    "outcome": "outcome status state ok success succeeded successful code resultcode responsecode statuscode "
    "httpstatus httpcode",
    "error": "error err errormessage errormsg exception",
    "start": "start started begin began beginning invoke invoked invocation issued sent t0",
    "end": "end ended finish stop stopped completion t1",
    "duration": "duration latency elapsed took taken rtt runtime",
    "from": "fromaccount source sender",
    "to": "toaccount target receiver",
    "amount": "amount",
    "node": "node server",
}
ROLES: Final = tuple(_NAMES)
_ROLE_OF: Final = {name: role for role, names in _NAMES.items() for name in names.split()}
# Names with several meanings, of which the cells decide.
_EITHER: Final = {
    "type": ("operation", "outcome"),
    "event": ("operation", "outcome"),
    "request": ("operation", "start"),
    "call": ("start", "operation"),
    "called": ("start",),
    "result": ("outcome", "output"),
    "response": ("end", "outcome", "output"),
    "return": ("end", "outcome", "output"),
    "returned": ("end", "outcome", "output"),
    "ret": ("end", "outcome", "output"),
    "done": ("end", "outcome"),
    "complete": ("end", "outcome"),
    "completed": ("end", "outcome"),
    "finished": ("end", "outcome"),
    "responsetime": ("end", "duration"),
    "from": ("start", "from"),
    "to": ("end", "to"),
    **dict.fromkeys(("time", "timestamp", "ts", "date", "datetime", "at", "when"), ("start", "end")),
}
_UNITS: Final = {
    "s": "s sec secs second seconds",
    "ms": "ms msec msecs milli millis millisecond milliseconds",
    "us": "us µs μs usec micro micros microsecond microseconds",
    "ns": "ns nsec nano nanos nanosecond nanoseconds",
}
UNIT_OF: Final = {name: unit for unit, names in _UNITS.items() for name in names.split()}
_OF_TIMES: Final = {"t", "time", "timestamp", "ts", "at", "date", "datetime", "utc", "epoch", "unix", "in", "since"}
_WORD: Final = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-zµμ]+|\d+")
_TIME_OF_DAY: Final = re.compile(r"\d{1,2}:\d")
_TIME: Final = re.compile(r"[\d+-][\w\d:.,'+ /-]*\d\s*\w{0,3}|\d")
_NEEDED: Final = {"operation": "operation", "start": "start", "end": "end (or duration)"}


class Column(NamedTuple):
    """A column.

    Attributes:
        name: its name in the file.
        cells: its texts, without blanks around them.
        unit: the unit of time that its name states; may be empty.
    """

    name: str
    cells: Sequence[str]
    unit: str = ""


Cell = tuple[Column, int, str]  # a column, a position in it, and the text there


def cells_of(*columns: Column) -> Iterator[Cell]:
    """Yield the cells that are not empty."""
    return ((column, at, text) for column in columns for at, text in enumerate(column.cells) if text)


class TableError(ValueError):
    """The table is not a history."""


class CellError(TableError):
    """A cell cannot be read, or not in one way only. ``at`` is its position in the column."""

    def __init__(self, column: Column, at: int, reason: str) -> None:
        super().__init__(reason)
        self.column = column
        self.at = at


def meanings(name: str) -> tuple[str, ...]:
    """Return what a column with this name may mean; empty if the name is not known."""
    words = [word.lower() for word in _WORD.findall(name)]
    for kept in (words, [word for word in words if word not in _OF_TIMES and word not in UNIT_OF]):
        joined = "".join(kept)
        if joined in _ROLE_OF:
            return (_ROLE_OF[joined],)
        if joined in _EITHER:
            return _EITHER[joined]
    without_unit = "".join(word for word in words if word not in UNIT_OF)
    return _EITHER.get(without_unit, ())


def _unit(name: str) -> str:
    """Return the unit that a name states, as in ``start_ms`` or ``Start (ms)``."""
    words = [word.lower() for word in _WORD.findall(name)]
    return next((UNIT_OF[word] for word in reversed(words[1:]) if word in UNIT_OF), "")


def assign(header: Sequence[str], cells: Callable[[int], Sequence[str]], given: Mapping[str, str]) -> dict[str, Column]:
    """Return the columns by meaning.

    Args:
        header: the names of all columns.
        cells: returns the texts of a column.
        given: the names of some columns by their meaning, from ``--columns``.

    Raises:
        TableError: a column is missing, or its meaning is open.
        UsageError: ``given`` has an unknown name.
    """
    columns = [Column(name, cells(at), _unit(name)) for at, name in enumerate(header) if name]
    found = dict(_chosen(columns, given))
    left = [column for column in columns if column not in found.values()]
    for role in ROLES:
        own = [column for column in left if meanings(column.name) == (role,)]
        exact = [column for column in own if plain(column.name) == role]
        if role not in found and own:
            found[role] = _only(role, exact or own)
    left = [column for column in left if len(meanings(column.name)) > 1 and column not in found.values()]
    for role in ("operation", "start", "end", "duration", "outcome", "from", "to", "output"):
        own = [column for column in left if role in meanings(column.name) and _fits(role, column, found)]
        if role not in found and own:
            found[role] = _only(role, own)
            left.remove(found[role])
    _require(found, header)
    _add_dates(found, columns)
    return found


def _add_dates(found: dict[str, Column], columns: Sequence[Column]) -> None:
    """Put the date from a column of its own before the times of day."""
    dates = [column for column in columns if plain(column.name) in ("date", "day") and column not in found.values()]
    for role in ("start", "end"):
        if dates and role in found and all(_TIME_OF_DAY.match(text) for text in found[role].cells if text):
            cells = [
                f"{day} {text}" if text else "" for day, text in zip(dates[0].cells, found[role].cells, strict=True)
            ]
            found[role] = found[role]._replace(cells=cells)
            found["date"] = dates[0]


def without_meaning(header: Sequence[str], columns: Iterable[Column]) -> list[str]:
    """Return the names of the columns that are not among these."""
    known = {column.name for column in columns}
    return [name for name in header if name and name not in known]


def _chosen(columns: Sequence[Column], given: Mapping[str, str]) -> list[tuple[str, Column]]:
    by_name = {column.name.casefold(): column for column in reversed(columns)}
    chosen = []
    for meaning, name in given.items():
        role = _ROLE_OF.get(plain(meaning)) or next(iter(meanings(meaning)), "")
        if meaning in ROLES:
            role = meaning
        if not role:
            raise unknown_name("column in --columns", meaning, ROLES)
        column = by_name.get(name.strip().casefold())
        if column is None:
            near = similar_name(name.casefold(), by_name)
            hint = f"did you mean {by_name[near].name!r}?" if near else f"there are {_list(columns)}"
            raise UsageError(f"--columns {meaning}={name}: there is no column {name!r}; {hint}")
        chosen.append((role, column._replace(unit=_unit(meaning) or column.unit)))
    return chosen


def _only(role: str, columns: Sequence[Column]) -> Column:
    if len(columns) > 1:
        raise TableError(f"the columns {_list(columns)} may all be the {role}: choose with --columns {role}=NAME")
    return columns[0]


def _list(columns: Sequence[Column]) -> str:
    return ", ".join(repr(column.name) for column in columns[:20])


def _fits(role: str, column: Column, found: Mapping[str, Column]) -> bool:
    """Whether the cells of a column may mean this.

    Raises:
        TableError: the column may be the start or the end.
    """
    texts = {text for text in column.cells[:1000] if text}
    if role == "operation":
        return any(map(is_operation, texts)) and not all(map(is_outcome, texts))
    if role == "outcome":
        return bool(texts) and all(map(is_outcome, texts))
    if role in ("from", "to"):
        return "amount" in found
    if role not in ("start", "end", "duration"):
        return True
    # A column "time" is what the others are not.
    if meanings(column.name) == ("start", "end") and not {"start", "end"} & found.keys():
        raise TableError(
            f"the column {column.name!r} may be the start or the end of the operations: "
            f"say --columns start={column.name} or --columns end={column.name}"
        )
    return bool(texts) and all(map(_TIME.fullmatch, texts))


def _require(found: Mapping[str, Column], header: Sequence[str]) -> None:
    """Raise a TableError if a column is missing that each table needs."""
    missing = [role for role in _NEEDED if role not in found]
    if "duration" in found and len({"start", "end"} & found.keys()) == 1:
        missing = [role for role in missing if role == "operation"]
    if missing:
        needed = " nor ".join(_NEEDED[role] for role in missing)
        example = ",".join(f"{role}=NAME" for role in missing)
        names = ", ".join(repr(name) for name in header[:20] if name)
        raise TableError(f"no column is the {needed}: choose with --columns {example} from {names}")
