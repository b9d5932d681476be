"""Reads when the operations began and ended: from numbers, dates with times, times of day, and durations."""

from __future__ import annotations

import itertools
import statistics
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Final

from quorumquake.harness.history.spreadsheet.choices import Choices, Doubt
from quorumquake.harness.history.spreadsheet.columns import UNIT_OF, Cell, CellError, Column, cells_of
from quorumquake.harness.history.spreadsheet.dates import SECOND, Moments, read_dates, with_resolution
from quorumquake.harness.history.spreadsheet.literals import decimal_sign, read_number

SIZES: Final = {"s": SECOND, "ms": 10**9, "us": 10**6, "ns": 10**3}
_SINCE_1970: Final = range(1_262_304_000, 2_208_988_800)  # seconds since 1970 in the years 2010 to 2039
_MOST_DIGITS: Final = 20
_NO_TIME: Final = frozenset(("null", "nil", "none", "nan", "nat", "n/a", "na", "-"))
_LEAST_ROOM: Final = 0.5  # 1 if a process calls without a pause; less is allowed for rounding


def read_clock(columns: Mapping[str, Column], processes: Sequence[int], choices: Choices) -> tuple[Moments, Moments]:
    """Return when the operations began and ended."""
    used = {role: columns[role] for role in [role for role in ("start", "end", "duration") if role in columns][:2]}
    for role, column in used.items():
        cells = ["" if text.lower() in _NO_TIME else text for text in column.cells]
        if "date" in columns and role != "duration":
            cells = [text and f"{day} {text}" for day, text in zip(columns["date"].cells, cells, strict=True)]
        used[role] = column._replace(cells=cells)
    sign = decimal_sign(cells_of(*used.values()), ordered=True)
    duration = used.pop("duration", None)
    clock = list(used.values())
    numeric = _are_numbers(clock, sign)
    epochs = [_unit_since_1970(column, sign) if numeric else "" for column in clock]
    units = [column.unit or epoch for column, epoch in zip(clock, epochs, strict=True)]
    whole = all(text.isdecimal() for _, _, text in cells_of(*clock))
    unit = next(filter(None, units), "ns" if whole else "s")  # without durations, the order does not depend on it
    if numeric:
        times = [_scaled(column, sign, own or unit) for column, own in zip(clock, units, strict=True)]
        times = [with_resolution(each) if any(epochs) else each for each in times]
    else:
        times = read_dates(clock, trusted="order" in choices.given)
    if duration is None:
        return times[0], times[1]
    (role,), (column,), (known,) = used, clock, times
    shares_unit = whole and not epochs[0] and all(text.isdecimal() for _, _, text in cells_of(duration))
    took = _scaled(duration, sign, duration.unit or (unit if shares_unit else ""), what="duration")
    if shares_unit and not duration.unit:
        _doubt_shared_unit(role, column._replace(unit=unit), duration, _room(known, took, processes), choices)
    elif numeric and not units[0]:
        # Without a process that calls twice, the whole history must be longer than one call.
        room = _room(known, took, processes) or _room(known, took, [0] * len(processes), span=True)
        fit = [each for each, size in SIZES.items() if not room or room * size / SIZES[unit] >= _LEAST_ROOM]
        first, *others = dict.fromkeys([(duration.unit or "ms") if whole else "s", *fit])
        question = f"the unit of the column {column.name!r} is open: say it as in --columns {role}_ms={column.label}"
        choices.doubts += [Doubt(question, {f"{role}_{other}": column.label}) for other in others]
        known = _scaled(column, sign, first)
    pairs = list(zip(known.at, took.at, strict=True))
    if role == "start":
        return known, Moments([None if d is None or t is None else t + d for t, d in pairs], known.step + took.step)
    if None in took.at:
        raise CellError(duration, took.at.index(None), "the duration is missing")
    return Moments([None if t is None else t - (d or 0) - took.step for t, d in pairs], known.step + took.step), known


def _room(times: Moments, took: Moments, processes: Sequence[int], *, span: bool = False) -> float:
    """Return how many calls usually fit between two calls of a process, or its first and last; 0 if none has two."""
    calls = sorted((p, t, d) for p, t, d in zip(processes, times.at, took.at, strict=True) if t is not None and d)
    pairs = itertools.pairwise([*calls[:1], *calls[1:][-1:]] if span else calls)
    rooms = [(b[1] - a[1] + times.step) / min(a[2], b[2]) for a, b in pairs if a[0] == b[0]]
    return statistics.median(rooms or [0])


def _doubt_shared_unit(role: str, clock: Column, duration: Column, room: float, choices: Choices) -> None:
    """Doubt that the durations have the unit of the clock if the processes have far too little or too much time."""
    option = f"{role}_ms={clock.label},duration_ms={duration.label}"
    question = f"the unit of the column {duration.name!r} is open: say it as in --columns {option}"
    if 0 < room < _LEAST_ROOM:
        choices.doubts.append(Doubt(question, None, (True,)))
    for unit, size in SIZES.items():
        if size > SIZES[clock.unit] and room * SIZES[clock.unit] / size >= _LEAST_ROOM:
            units = {f"{role}_{clock.unit}": clock.label, f"duration_{unit}": duration.label}
            choices.doubts.append(Doubt(question, units))


def _are_numbers(columns: Sequence[Column], sign: str) -> bool:
    """Whether all times are numbers. Raise a CellError if only some are."""
    forms: dict[bool, list[Cell]] = {True: [], False: []}
    for cell in cells_of(*columns):
        forms[cell[2].isdecimal() or read_number(cell[2], sign) is not None].append(cell)
    if fewer := min(forms.values(), key=len):
        (column, at, text), article = fewer[0], "a" if fewer is forms[True] else "no"
        raise CellError(column, at, f"{text!r} is {article} number, unlike the other times")
    return not forms[False]


def _unit_since_1970(column: Column, sign: str) -> str:
    """Return the unit in which all numbers are times since 1970; empty if there is none."""
    units: dict[str, Cell] = {}
    for cell in cells_of(column):
        number = int(read_number(cell[2], sign) or 0)
        unit = next((unit for unit, size in SIZES.items() if number * size // SECOND in _SINCE_1970), "")
        if not unit:
            return ""
        units.setdefault(unit, cell)
    if len(units) > 1:
        (first, _), (other, cell) = list(units.items())[:2]
        raise CellError(*cell[:2], f"{cell[2]!r} counts {other} since 1970, and other rows count {first}")
    return next(iter(units), "")


def _scaled(column: Column, sign: str, unit: str, what: str = "time") -> Moments:
    """Read numbers in this unit. A cell such as ``12.5 ms`` has a unit of its own."""
    at: list[int | None] = [None] * len(column.cells)
    steps: set[Decimal] = set()
    for _, place, text in cells_of(column):
        digits = text.rstrip("abcdefghijklmnopqrstuvwxyzµμ")
        own = UNIT_OF.get(text[len(digits) :], "")
        number = read_number(digits.rstrip() if own else text, sign)
        if number is None or number.adjusted() > _MOST_DIGITS or (number < 0 and what == "duration"):
            raise CellError(column, place, f"{text!r} is not a {what}")
        if not (own or unit):
            raise CellError(column, place, f"{text!r} has no unit: say it as in --columns duration_ms={column.label}")
        exponent = 0 if text.isdecimal() else int(number.as_tuple().exponent)
        if exponent > 0 and what == "time":
            raise CellError(column, place, f"{text!r} has lost its last digits: save the column with all digits")
        steps.add(Decimal(SIZES[own or unit]).scaleb(exponent))
        at[place] = int(number * SIZES[own or unit])
    return Moments(at, max(int(min(steps, default=1)), 1))
