"""Reads when the operations began and ended: from numbers, dates with times, times of day, and durations."""

import itertools
import operator
import re
import statistics
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.history.importers.names import AGAINST_VALID, UNIT_OF
from quorumquake.harness.history.importers.spreadsheet.alike import groups, objects, part
from quorumquake.harness.history.importers.spreadsheet.columns import Cell, CellError, Column, Sheet
from quorumquake.harness.history.importers.spreadsheet.dates import Shaped, read_dates
from quorumquake.harness.history.importers.spreadsheet.literals import decimal_sign, read_number
from quorumquake.harness.history.importers.spreadsheet.moments import SECOND, ColumnTimes, with_resolution
from quorumquake.harness.history.importers.translation import Doubt
from quorumquake.harness.history.importers.words import NULLS

_SIZES: Final = frozendict({"s": SECOND, "ms": 10**9, "us": 10**6, "ns": 10**3})
_SINCE_1970: Final = range(1_262_304_000 * SECOND, 2_208_988_800 * SECOND)  # the years 2010 to 2039
_MOST_DIGITS: Final = 20
_PLAIN: Final = frozendict({sign: re.compile(rf"[0-9]+(?:[{sign}]([0-9]+))?") for sign in ".,"})
_NO_TIME: Final = NULLS | {"nat", "na", "-"}
_LEAST_ROOM: Final = 0.5  # 1 if a process calls without a pause; less is allowed for rounding
_CLOSE: Final = 20  # with more room, the pauses say nothing about the unit


def read_clock(sheet: Sheet, processes: Sequence[int]) -> tuple[ColumnTimes, ColumnTimes]:
    """Return when the operations began and ended."""
    used = {role: _shaped(sheet, role) for role in [role for role in ("start", "end", "duration") if role in sheet][:2]}
    sign = decimal_sign((cell for each in used.values() for cell in each.samples), ordered=True)
    duration = used.pop("duration", None)
    clock = list(used.values())
    forms = [(text, count) for each in clock for (_, _, text), count in zip(each.samples, each.counts, strict=True)]
    numbers = sum(count for text, count in forms if text.isdecimal() or read_number(text, sign) is not None)
    numeric = 2 * numbers >= sum(count for _, count in forms)
    epochs = [_unit_since_1970(each, sign) if numeric else "" for each in clock]
    units = [each.column.unit or epoch for each, epoch in zip(clock, epochs, strict=True)]
    whole = all(text.isdecimal() for text, _ in forms)
    unit = next(filter(None, units), "ns" if whole else "s")  # without durations, the order does not depend on it
    if numeric:
        times = [_scaled(each, sign, own or unit) for each, own in zip(clock, units, strict=True)]
        times = [with_resolution(each) if any(epochs) else each for each in times]
    else:
        times = read_dates(clock, trusted="order" in sheet.given)
    if duration is None:
        return times[0], times[1]
    (role,) = used
    (shaped,) = clock
    (known,) = times
    column = shaped.column
    lengths = duration.column
    shares_unit = whole and not epochs[0] and all(text.isdecimal() for _, _, text in duration.samples)
    took = _scaled(duration, sign, lengths.unit or (unit if shares_unit else ""), what="duration")
    if shares_unit and not lengths.unit:
        _doubt_shared_unit(role, column._replace(unit=unit), lengths, _gap_ratio(known, took, processes), sheet)
    elif numeric and not units[0]:
        # Without a process that calls twice, the whole history must be longer than one call.
        own = _gap_ratio(known, took, processes)
        room = (own or _gap_ratio(known, took, [0] * len(processes), span=True)) / _SIZES[unit]
        unit = (lengths.unit or "ms") if whole else "s"
        known = _scaled(shaped, sign, unit)
        sheet.assume(f"the column {column.name!r} in {unit}", needed=True)
        # Many calls that follow each other closely, on a clock that is finer than they are, confirm the unit.
        is_fine = statistics.median(each or 0 for each in took.as_list()) >= 5 * known.step and len(processes) >= 10
        if not (own and is_fine and 1 <= room * _SIZES[unit] <= _CLOSE):
            question = f"the unit of {column.name!r} is open: say it as in --columns {role}_ms={column.label}"
            fit = [each for each, size in _SIZES.items() if each != unit and not 0 < room * size < _LEAST_ROOM]
            sheet.doubts += [Doubt(question, {f"{role}_{each}": column.label}) for each in fit]
    if role == "start":
        return known, known.plus(took, 1)
    if not took.known.all():
        raise CellError(lengths, int(took.known.argmin()), "the duration is missing")
    starts = known.plus(took, -1)
    return starts._replace(origin=starts.origin - took.step), known


def _shaped(sheet: Sheet, role: str) -> Shaped:
    """Return the time column for ``role`` (start, end or duration), with its cells grouped by their format.

    Words such as null become empty cells. If the sheet has a date column, its date precedes each start or end.
    """
    column = sheet[role]
    shaped = Shaped(column)
    cells = column.cells
    if any(text.lower() in _NO_TIME for _, _, text in shaped.samples):
        cells = ["" if text.lower() in _NO_TIME else text for text in cells]
    if "date" in sheet and role != "duration":
        cells = [text and f"{day} {text}" for day, text in zip(sheet["date"].cells, cells, strict=True)]
    return shaped if cells is column.cells else Shaped(column._replace(cells=cells))


def _gap_ratio(times: ColumnTimes, took: ColumnTimes, processes: Sequence[int], *, span: bool = False) -> float:
    """Return the median ratio of the time between two calls of a process to the duration of the shorter call.

    The result is 0 if no process has two calls. An implausible ratio suggests a wrong unit.

    Args:
        times: when each call began, or when each ended.
        took: the duration of each call.
        processes: the process of each call.
        span: compare only the first call with the last one.
    """
    each = zip(processes, times.as_list(), took.as_list(), strict=True)
    calls = sorted((p, t, d) for p, t, d in each if t is not None and d)
    pairs = itertools.pairwise([*calls[:1], *calls[1:][-1:]] if span else calls)
    rooms = [(b[1] - a[1] + times.step) / min(a[2], b[2]) for a, b in pairs if a[0] == b[0]]
    return statistics.median(rooms or [0])


def _doubt_shared_unit(role: str, clock: Column, duration: Column, room: float, sheet: Sheet) -> None:
    """Record an ambiguity in ``sheet`` if the durations may have another unit than the times.

    Args:
        role: what the clock shows: ``start`` or ``end``.
        clock: the column of times.
        duration: the column of durations.
        room: how many durations fit between two calls of a process if both columns have one unit.
        sheet: receives the doubts.
    """
    option = f"{role}_ms={clock.label},duration_ms={duration.label}"
    question = f"the unit of the column {duration.name!r} is open: say it as in --columns {option}"
    if 0 < room < _LEAST_ROOM:
        sheet.doubts.append(Doubt(question, None, AGAINST_VALID))
    for unit, size in _SIZES.items():
        if size > _SIZES[clock.unit] and room * _SIZES[clock.unit] / size >= _LEAST_ROOM:
            units = {f"{role}_{clock.unit}": clock.label, f"duration_{unit}": duration.label}
            sheet.doubts.append(Doubt(question, units))


def _unit_since_1970(shaped: Shaped, sign: str) -> str:
    """Return the unit in which all numbers are times since 1970; empty if there is none."""
    units: dict[str, Cell] = {}
    column = shaped.column
    cells = shaped.column.cells
    last = next(filter(None, reversed(cells)), "")
    if not _epoch_unit(last, sign):
        return ""  # the usual case, which needs no look at the other cells
    if len(shaped.samples) == 1 and min(filter(None, cells))[:4] == max(cells)[:4]:
        return _epoch_unit(last, sign)
    magnitudes = zip(map(len, cells), map(operator.itemgetter(slice(4)), cells), strict=True)
    for at in dict(zip(magnitudes, itertools.count())).values():  # the last cell of each
        if cells[at]:
            units.setdefault(_epoch_unit(cells[at], sign), (column, at, cells[at]))
        if "" in units:
            return ""
    if len(units) > 1:
        other, cell = list(units.items())[1]
        raise CellError(*cell[:2], f"{cell[2]!r} counts {other} since 1970, and other rows count {next(iter(units))}")
    return next(iter(units), "")


def _epoch_unit(text: str, sign: str) -> str:
    number = int(text[:30] if text.isdecimal() else read_number(text, sign) or 0)
    return next((unit for unit, size in _SIZES.items() if number * size in _SINCE_1970), "")


def _scaled(shaped: Shaped, sign: str, unit: str, what: str = "time") -> ColumnTimes:
    """Convert a column of numbers in ``unit`` to picoseconds.

    ``sign`` is the decimal sign. ``what`` is ``time`` or ``duration``.
    """
    cells = shaped.column.cells
    parts: list[tuple[Longs, NDArray[Any], int]] = []
    others: list[int] = []
    for places in groups(shaped.first):
        texts = part(cells, places)
        plain = _PLAIN[sign].fullmatch(texts[0])
        step, rest = divmod(_SIZES.get(unit, 0), 10 ** len(plain[1] or "")) if plain else (0, 0)
        if step and not rest and len(texts[0].replace(sign, "")) < _MOST_DIGITS:
            parts.append((places, np.fromstring(" ".join(texts).replace(sign, ""), np.uint64, sep=" "), step))
        elif texts[0]:
            others += places.tolist()
    steps = [step for _, _, step in parts]
    if others:
        others.sort()
        times, own = zip(*(_number(shaped.column, at, sign, unit, what) for at in others), strict=True)
        parts.append((np.array(others), objects(times), 1))
        steps += own
    return ColumnTimes.of(parts, len(cells), max(min(steps, default=1), 1))


def _number(column: Column, place: int, sign: str, unit: str, what: str) -> tuple[int, int]:
    """Parse the cell at ``place`` as a number of ``unit``; return its value and its resolution, in picoseconds.

    A cell such as ``12.5 ms`` has its own unit. ``sign`` is the decimal sign, and ``what`` is ``time`` or ``duration``.
    Raise a CellError if the cell is no such number.
    """
    text = column.cells[place]
    if unit and text.isdecimal() and len(text) <= _MOST_DIGITS:
        return int(text) * _SIZES[unit], _SIZES[unit]
    digits = text.rstrip("abcdefghijklmnopqrstuvwxyzµμ")
    own = UNIT_OF.get(text[len(digits) :], "")
    number = read_number(digits.rstrip() if own else text, sign)
    if number is None or number.adjusted() > _MOST_DIGITS or (number < 0 and what == "duration"):
        raise CellError(column, place, f"{text!r} is not a {what}")
    if not (own or unit):
        raise CellError(column, place, f"{text!r} has no unit: say it as in --columns duration_ms={column.label}")
    exponent = int(number.as_tuple().exponent)
    if exponent > 0 and what == "time":
        raise CellError(column, place, f"{text!r} has lost its last digits: save the column with all digits")
    size = _SIZES[own or unit]
    return int(number * size), size * 10 ** max(exponent, 0) // 10 ** max(-exponent, 0)
