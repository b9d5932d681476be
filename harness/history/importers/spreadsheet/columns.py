"""Finds out what each column of a table means, from its name or from ``--columns``, and what it may mean instead."""

import itertools
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.harness.core.errors import UsageError, similar_name
from quorumquake.harness.core.op import INVOKE
from quorumquake.harness.history.importers.names import (
    AGAINST_INVALID,
    ROLES,
    Given,
    doubted_by_key,
    meanings,
    role_of,
    unit_in,
)
from quorumquake.harness.history.importers.translation import Doubt, Doubts
from quorumquake.harness.history.importers.words import NULLS, RETURNS, is_outcome, operation_of, plain
from quorumquake.harness.history.source import Source

_TIME_OF_DAY: Final = re.compile(r"\d{1,2}:\d")
_TIME: Final = re.compile(r"[\d+-][\w\d:.,'+= /-]*\d\s*\w{0,4}|\d")
_MOST: Final = 64  # columns that are read; first those whose names have a meaning
_CLOCK: Final = frozenset(("start", "end", "duration"))
# Spreadsheet programs show an integer of 12 digits or more with an exponent, and keep only 15 digits of it.
_ROUNDED: Final = re.compile(r"-?\d(?:[.,]\d{1,14}[eE]\+?|[eE]\+)(?:1[1-9]|[23]\d)")
_DIGITS: Final = 15
_MAY_BE: Final = "the column {0!r} may be the {1}: say {{}}, or {1}= if it is not"


class Column(NamedTuple):
    """A column of a table: its name and the texts of its cells."""

    name: str
    label: str  # what ``--columns`` calls it: its name, or its number as in ``#3``
    cells: Sequence[str]
    unit: str = ""  # of its times, if its name states one


Cell = tuple[Column, int, str]  # a column, a position in it, and the text there


class TableError(ValueError):
    """The table is not a history."""


class CellError(TableError):
    """A cell cannot be read, or not in one way only. ``at`` is its position in the column."""

    def __init__(self, column: Column, at: int, reason: str) -> None:
        super().__init__(reason)
        self.column = column
        self.at = at


def assign(
    header: Sequence[str], cells: Callable[[int], Sequence[str]], given: Given
) -> tuple[dict[str, Column], list[Column]]:
    """Give each column its role; return the columns by role, and the unused columns.

    Raise a TableError if a necessary role has no column, or a role has several.

    Args:
        header: the names of the columns.
        cells: returns the cells of the column at a position.
        given: what the user has said about the columns.
    """
    folded = [name.casefold() for name in header]
    named = {name.casefold() for name, _ in given.fields.values()}
    places = [at for at, name in enumerate(header) if name and name not in given.ignored]
    places.sort(key=lambda at: (not {folded[at], f"#{at + 1}"} & named, not meanings(header[at])))
    numbered = {}
    for at in sorted(places[:_MOST]):
        name = header[at]
        number = f"#{at + 1}"
        is_plain = name.isprintable() and "=" not in name and folded.count(folded[at]) == 1
        numbered[number] = Column(name, name if is_plain else number, cells(at), unit_in(name))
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
            if own:
                found[role] = own[0]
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


def _chosen(numbered: Mapping[str, Column], given: Given) -> dict[str, Column | None]:
    """Return the column that ``--columns`` names for each role; None where it says that there is none."""
    by_name = {**numbered, **{column.name.casefold(): column for column in reversed(list(numbered.values()))}}
    chosen: dict[str, Column | None] = {}
    for role, (name, unit) in given.fields.items():
        column = by_name.get(name.casefold())
        if column is None and name:
            near = similar_name(name.casefold(), by_name)
            hint = f"did you mean {by_name[near].name!r}?" if near else f"there are {_list([*numbered.values()])}"
            raise UsageError(f"--columns {role}={name}: there is no column {name!r}; {hint}")
        chosen["start" if role == "time" else role] = column and column._replace(unit=unit or column.unit)
    return chosen


def as_option(found: Mapping[str, Column], given: Given) -> str:
    """Return the value of ``--columns`` that assigns these columns to their roles and keeps the user's settings."""
    units = {role: f"_{column.unit}" for role, column in found.items() if column.unit and role in _CLOCK}
    pairs = [f"{role}{units.get(role, '')}={found[role].label}" for role in ROLES if role in found]
    others = [f"{key}={name}" for key, name in given.columns.items() if not name or not (meanings(key) or key in ROLES)]
    return ",".join([*pairs, *others])


def _list(columns: Sequence[Column]) -> str:
    return ", ".join(repr(column.label) for column in columns[:20])


def _is_used(role: str, found: Mapping[str, Column]) -> bool:
    """Whether the table needs a column with this role, given its operations and the columns ``found`` so far."""
    if role not in ("from", "to", "amount") or "operation" not in found:
        return role != "node" and (role != "duration" or not {"start", "end"} <= found.keys())
    names = set(map(operation_of, set(found["operation"].cells)))
    return "transfer" in names or (role == "amount" and ("value" not in found or bool(names & {"add", "increment"})))


def _allows(role: str, column: Column, found: Mapping[str, Column]) -> bool:
    """Whether a column's cells fit ``role``, as times fit ``start``, given the columns already ``found`` by role.

    Raise a TableError if the column may be either the start or the end of the operations.
    """
    texts = {text for text in column.cells[:1000] if text}
    if role == "operation":
        return any(map(operation_of, texts)) and not all(map(is_outcome, texts))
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
    """Whether a column holds the values that reads returned, and not only outcomes such as "ok"."""
    names = found["operation"].cells if "operation" in found else ()
    if not any(column.cells):
        return False
    returning = {name for name in set(names) if operation_of(name) in RETURNS}
    reads = [at for at, name in enumerate(names) if name in returning]
    texts = {column.cells[at] for at in reads} - {""}
    if not all(map(is_outcome, texts)):
        return True
    others = [found[role] for role in ("value", "output") if role in found and found[role].label != column.label]
    elsewhere = any(other.cells[at] for other in others for at in reads) or "ok" in map(plain, texts)
    return bool(texts) and not elsewhere


class Sheet(dict[str, Column]):
    """The columns of a table by role. A missing role gives an empty column. ``given`` is from ``--columns``."""

    def __init__(self, columns: Mapping[str, Column], rows: Sequence[int], given: Given, file: Source) -> None:
        super().__init__(columns)
        self.rows = rows
        self.given = given.columns
        self.assume = file.assume
        names = {text: given.operation(text) or plain(text) for text in set(self["operation"].cells)}
        self.names = list(map(names.__getitem__, self["operation"].cells))
        self.known = set(names.values())
        if self.known <= {"acquire", "release"} and "value" in self and "output" not in self:
            self["output"] = self.pop("value")  # these take nothing
        self.doubts = Doubts(given)
        self._empty = Column("value", "value", [""] * len(rows))
        self.doubts.of_unchecked(names)

    def __missing__(self, role: str) -> Column:
        return self._empty

    def drop_cells(self) -> None:
        """Free the memory of the cells. The columns keep their names."""
        self.update({role: column._replace(cells=()) for role, column in self.items()})
        self.names = []
        self._empty = self._empty._replace(cells=())

    def doubt_columns(self, unused: Sequence[Column]) -> None:
        """Record an ambiguity for each unused column that may be the outcome, the output or a part of the key."""
        settled = {*self, *self.doubts.given.fields}
        keys = dict[str, Doubt]()
        part = "namespace" if "key" in self else "key"
        for column in unused:
            texts = set(column.cells)
            hint = role_of(column.name)
            rows = zip(column.cells, self.names, self["value"].cells, strict=True)
            answers = (text for text, name, own in rows if name in RETURNS and (not own or own.lower() in NULLS))
            has_outcomes = all(map(is_outcome, texts)) and ("200" in texts or not any(map(str.isdecimal, texts)))
            is_output = hint == "output?" or (not hint and "" in texts and any(answers))
            role = "outcome" if has_outcomes or hint == "outcome?" else "output" if is_output else part
            if role != part and role not in settled:
                question = _MAY_BE.format(column.name, role).replace("{}", f"--columns {role}={column.label}")
                self.doubts.append(Doubt(question, {role: column.label}))
            is_flag = has_outcomes and not hint and {*map(plain, texts)} == {"true", "false"}
            may_be_key = part not in settled and (role == part or is_flag) and (hint or "" not in texts)
            if may_be_key and (against := doubted_by_key(column.name, texts, len(self.names))):
                keys[column.label] = Doubt(_MAY_BE.format(column.name, part), None, against)
        self.doubts.of_keys(keys, part)

    def doubt_cells(self) -> None:
        """Record ambiguities: numbers that may have lost digits, and increments whose amounts may really be results."""
        for column in (self[role] for role in ("key", "value", "output", "expected") if role in self):
            others = itertools.filterfalse(str.isdecimal, filter(None, column.cells))
            has_whole = max(map(len, column.cells)) > _DIGITS + 1
            whole = [text for text in column.cells if text[_DIGITS + 1 :] and text.isdecimal()] if has_whole else []
            is_cut = max((len(text.rstrip("0")) for text in whole), default=0) in (_DIGITS - 1, _DIGITS)
            text = whole[0] if is_cut else next(filter(_ROUNDED.fullmatch, others), "")
            if text and "values" not in self.given:
                question = f"{text!r} in the column {column.name!r} may have lost its last digits: save the column"
                self.doubts.append(Doubt(f"{question} as text, or say --columns values=numbers if it has not", None))
        value = self["value"]
        pairs = zip(value.cells, self.names, strict=True) if "increment" in self.known else ()
        amounts = [text for text, name in pairs if name == "increment" and text]
        if len(set(amounts)) == len(amounts) > 1 and not {"amount", "output"} & {*self, *self.given}:
            say = f"say --columns output= for amounts, or value=,output={value.label} for results"
            question = f"the column {value.name!r} may have the amounts or the results of increments: {say}"
            self.doubts.append(Doubt(question, {"value": "", "output": value.label}, AGAINST_INVALID))
