"""Finds out what each column of a spreadsheet means: from its name, or from ``--columns``."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.harness.core.errors import UsageError, similar_name, unknown_name
from quorumquake.harness.core.op import INVOKE
from quorumquake.harness.history.importers.spreadsheet.words import INCREMENTS, RETURNS, is_operation, is_outcome, plain

# The usual names of each column, without spaces and punctuation. The first one is what ``--columns`` calls it.
_NAMES: Final = {
    "process": "process proc processid pid client clientid clientname worker workerid workername thread threadid "
    "threadname tid session sessionid connection conn actor goroutine",
    "operation": "operation op f function func action command cmd method verb optype operationtype operationname",
    "key": "key k register object obj item keyname",
    "namespace": "namespace table tablename keyspace tenant",
    "transaction": "transaction transactionid txn txnid tx txid trx trxid xid",
    "value": "value val v argument arg args input newvalue new written element payload data",
    "output": "output out returnvalue returnedvalue readvalue valueread observed balances",
    "expected": "expected expect old oldvalue expectedvalue compare previous",
    "outcome": "outcome status state ok success succeeded successful code resultcode responsecode statuscode "
    "httpstatus httpcode",
    "error": "error err errormessage errormsg exception",
    "start": "start started begin began beginning invoke invoked invocation issued sent called t0",
    "end": "end ended finish stop stopped completion t1",
    "duration": "duration latency elapsed took taken rtt runtime",
    "from": "fromaccount source sender",
    "to": "toaccount target receiver",
    "amount": "amount delta",
    "date": "",
    "node": "node server host replica region",
}
ROLES: Final = tuple(_NAMES)
_ROLE_OF: Final = {name: role for role, names in _NAMES.items() for name in names.split()}
# Names with several meanings. A column gets the first one that no other column has, and that its cells allow.
_EITHER: Final = {
    **dict.fromkeys(("type", "event"), ("operation", "outcome")),
    **dict.fromkeys(("request", "call"), ("operation", "start")),
    **dict.fromkeys(("response", "return", "returned", "ret"), ("end", "outcome", "output")),
    **dict.fromkeys(("done", "complete", "completed", "finished"), ("end", "outcome")),
    "result": ("outcome", "output"),
    "responsetime": ("end", "duration"),
    "from": ("from", "start"),
    "to": ("to", "end"),
    **dict.fromkeys(("time", "timestamp", "ts", "date", "datetime", "at", "when"), ("start", "end")),
}
# What ``--columns`` takes besides names of columns.
SETTINGS: Final = {"order": ("times", "rows"), "missing": ("absent", "fail"), "unclear": ("info", "ok"),
                   "values": ("numbers", "text"), "writes": ("plain", "cas"), "commit": ("later", "last-row"),
                   "sums": ("ignored",)}  # fmt: skip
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
_MOST: Final = 64  # columns that are read; first those whose names have a meaning
_CLOCK: Final = frozenset(("start", "end", "duration"))


class Column(NamedTuple):
    """A column."""

    name: str
    label: str  # what ``--columns`` calls it: its name, or its number as in ``#3``
    cells: Sequence[str]
    unit: str = ""  # of its times, if its name states one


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
        self.column, self.at = column, at


def meanings(name: str) -> tuple[str, ...]:
    """Return what a column with this name may mean; empty if the name is not known."""
    words = [word.lower() for word in _WORD.findall(name)]
    without_unit = [word for word in words if word not in UNIT_OF]
    for kept in (words, [word for word in without_unit if word not in _OF_TIMES], without_unit):
        if (joined := "".join(kept)) in _ROLE_OF or joined in _EITHER:
            return _EITHER.get(joined) or (_ROLE_OF[joined],)
    return ()


def _unit(name: str) -> str:
    """Return the unit that a name states, as in ``start_ms`` or ``Start (ms)``."""
    words = [word.lower() for word in _WORD.findall(name)]
    return next((UNIT_OF[word] for word in reversed(words[1:]) if word in UNIT_OF), "")


def assign(
    header: Sequence[str], cells: Callable[[int], Sequence[str]], given: Mapping[str, str]
) -> tuple[dict[str, Column], list[Column]]:
    """Return the columns by meaning, and those without one. ``given`` is from ``--columns``."""
    folded, named = [name.casefold() for name in header], {name.casefold() for name in given.values()}
    places = [at for at, name in enumerate(header) if name]
    places.sort(key=lambda at: (not {folded[at], f"#{at + 1}"} & named, not meanings(header[at])))
    numbered = {}
    for at in sorted(places[:_MOST]):
        name, number = header[at], f"#{at + 1}"
        is_plain = name.isprintable() and "=" not in name and folded.count(folded[at]) == 1
        numbered[number] = Column(name, name if is_plain else number, cells(at), _unit(name))
    columns = list(numbered.values())
    if both := [each for each in columns if {"operation", "outcome"} & {*meanings(each.name)} and INVOKE in each.cells]:
        needs = "a spreadsheet needs one row for each operation, with its start and end: save it as JSON lines"
        raise TableError(f"the column {both[0].name!r} has invocations and completions, and {needs}")
    chosen = _chosen(numbered, given)
    found = {role: column for role, column in chosen.items() if column}
    late = ("from", "to", "start", "end", "duration", "outcome", "output")  # also from names with several meanings
    passes = [("operation", False), ("operation", True), *((role, False) for role in ROLES)]
    for role, several in [*passes, *((role, True) for role in late)]:
        if role not in found and role not in chosen and _is_used(role, found):
            own = [each for each in _left(columns, found) if role in meanings(each.name)]
            own = [each for each in own if not meanings(each.name)[1:] or (several and _allows(role, each, found))]
            own = [each for each in own if plain(each.name) == role] or own
            if own[1:]:
                raise TableError(f"the columns {_list(own)} may all be the {role}: choose with --columns {role}=NAME")
            found.update(zip([role], own, strict=False))
    missing = [role for role in ("operation", "start", "end") if role not in found]
    if missing := [role for role in missing if role == "operation" or len(_CLOCK & found.keys()) < 2]:
        needed = " nor ".join(missing).replace("end", "end (or duration)")
        example = ",".join(f"{role}=NAME" for role in missing)
        raise TableError(f"no column is the {needed}: choose with --columns {example} from {_list(columns)}")
    days = [column for column in _left(columns, found) if plain(column.name) in ("date", "day")]
    times = [text for role in ("start", "end") if role in found for text in found[role].cells[:1000]] if days else []
    if "date" not in chosen and any(map(_TIME_OF_DAY.match, times)):
        found["date"] = days[0]
    return found, [column for column in _left(columns, found) if not {"node", "duration"} & {*meanings(column.name)}]


def _left(columns: Sequence[Column], found: Mapping[str, Column]) -> list[Column]:
    return [column for column in columns if all(column.label != taken.label for taken in found.values())]


def _chosen(numbered: Mapping[str, Column], given: Mapping[str, str]) -> dict[str, Column | None]:
    """Return the columns that the user names. None says that the table has no such column."""
    by_name = {**numbered, **{column.name.casefold(): column for column in reversed(list(numbered.values()))}}
    chosen: dict[str, Column | None] = {}
    for meaning, name in (pair for pair in given.items() if pair[0] not in SETTINGS):
        role = meaning if meaning in ROLES else _ROLE_OF.get(plain(meaning)) or next(iter(meanings(meaning)), "")
        if not role:
            raise unknown_name("column in --columns", meaning, [*ROLES, *SETTINGS])
        column = by_name.get(name.strip().casefold())
        if column is None and name:
            near = similar_name(name.casefold(), by_name)
            hint = f"did you mean {by_name[near].name!r}?" if near else f"there are {_list([*numbered.values()])}"
            raise UsageError(f"--columns {meaning}={name}: there is no column {name!r}; {hint}")
        chosen[role] = column and column._replace(unit=_unit(meaning) or column.unit)
    return chosen


def as_option(found: Mapping[str, Column], given: Mapping[str, str]) -> str:
    """Return the value of ``--columns`` that reads the table in the same way."""
    units = {role: f"_{column.unit}" for role, column in found.items() if column.unit and role in _CLOCK}
    pairs = [f"{role}{units.get(role, '')}={found[role].label}" for role in ROLES if role in found]
    return ",".join([*pairs, *(f"{key}={name}" for key, name in given.items() if key in SETTINGS or not name)])


def _list(columns: Sequence[Column]) -> str:
    return ", ".join(repr(column.label) for column in columns[:20])


def _is_used(role: str, found: Mapping[str, Column]) -> bool:
    """Whether an operation of the table has a use for such a column."""
    if role not in ("from", "to", "amount") or "operation" not in found:
        return role != "node" and (role != "duration" or not {"start", "end"} <= found.keys())
    names = set(map(plain, set(found["operation"].cells)))
    return "transfer" in names or (role == "amount" and ("value" not in found or bool(names & {"add", *INCREMENTS})))


def _allows(role: str, column: Column, found: Mapping[str, Column]) -> bool:
    """Whether the cells of a column allow this meaning."""
    texts = {text for text in column.cells[:1000] if text}
    if role == "operation":
        return any(map(is_operation, texts)) and not all(map(is_outcome, texts))
    if role == "outcome":
        only_outcomes = bool(texts) and all(map(is_outcome, filter(None, set(column.cells))))
        return only_outcomes and ("output" not in meanings(column.name) or not has_results(column, found))
    if role not in _CLOCK:
        return True
    if len(_CLOCK & found.keys()) > 1 and {"output", "start"} & {*meanings(column.name)}:
        return False  # the times are complete without it
    if meanings(column.name) == ("start", "end") and not {"start", "end"} & found.keys():
        say = f"say --columns start={column.label} or --columns end={column.label}"
        raise TableError(f"the column {column.name!r} may be the start or the end of the operations: {say}")
    return bool(texts) and all(map(_TIME.fullmatch, texts))


def has_results(column: Column, found: Mapping[str, Column]) -> bool:
    """Whether the column has what reads returned. It has not if it has only outcomes, and another one has results."""
    names = found["operation"].cells if "operation" in found else ()
    if not any(column.cells):
        return False
    returning = {name for name in set(names) if plain(name) in RETURNS}
    reads = [at for at, name in enumerate(names) if name in returning]
    texts = {column.cells[at] for at in reads} - {""}
    if not all(map(is_outcome, texts)):
        return True
    others = [found[role] for role in ("value", "output") if role in found and found[role].label != column.label]
    elsewhere = any(other.cells[at] for other in others for at in reads) or "ok" in map(plain, texts)
    return bool(texts) and not elsewhere
