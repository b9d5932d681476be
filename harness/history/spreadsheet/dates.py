"""Reads dates with times, and times of day. What one row leaves open, such as day and month, another may decide."""

from __future__ import annotations

import datetime as dt
import functools
import itertools
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from quorumquake.harness.history.spreadsheet.columns import Cell, CellError, Column, cells_of

SECOND: Final = 10**12  # times are integers of picoseconds
_HOUR: Final = 3600 * SECOND
_DAY: Final = 24 * _HOUR
_MONTHS: Final = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]
_NAMED_DATE: Final = re.compile(
    r"(?:[A-Za-z]{3,9},?\s+)?(?:(?P<d>\d{1,2})[\s./-]*(?P<m>[A-Za-z]{3,9})\.?|(?P<m2>[A-Za-z]{3,9})\.?\s+(?P<d2>\d{1,2})),?"
    r"[\s/-]*(?P<y>\d{4})[\s:,]*"
)
_DATE: Final = re.compile(r"(\d{1,4})([-/.])(\d{1,2})\2(\d{1,4})|(\d{4})(\d\d)(\d\d)(?=[T ])")
_CLOCK: Final = re.compile(
    r"(?P<h>\d{1,2}):?(?P<m>\d\d)(?::?(?P<s>\d\d)(?:[.,:](?P<fraction>\d+))?)?(?:\s*(?P<half>[AaPp])\.?[Mm]\.?)?"
    r"\s*(?P<zone>[A-Z]{1,5}|(?:UTC|GMT)?[+-]\d\d(?::?\d\d)?)?(?:\s*\[(?P<place>[\w/]+)\])?"
)
_MINUTES: Final = re.compile(r"\d{1,2}:\d\d[.,]\d+")  # what Excel shows instead of a time
_ORDERS: Final = {"year, month, day": (0, 1, 2), "day, month, year": (2, 1, 0), "month, day, year": (2, 0, 1)}
# Hours ahead of UTC. Names that several zones share, such as CST and IST, are not here.
_ZONES: Final = {"": 0, "Z": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3,
                 "MSK": 3, "JST": 9, "KST": 9, "EDT": -4, "EST": -5, "MDT": -6, "MST": -7, "PDT": -7}  # fmt: skip
_Date = tuple[str, str, str, str]  # three numbers, and what separates them


class Moments(NamedTuple):
    """The times in a column."""

    at: list[int | None]  # picoseconds since some moment; None: the cell is empty
    step: int  # the resolution: the true time lies between ``at`` and ``at + step``


def with_resolution(times: Moments) -> Moments:
    """Return the times with a resolution of one second if so many are whole seconds that it is no coincidence."""
    known = [time for time in times.at if time is not None]
    is_whole = times.step < SECOND and len(known) >= 8 and not any(time % SECOND for time in known)
    return times._replace(step=SECOND) if is_whole else times


class _Parsed(NamedTuple):
    """A cell with a time."""

    date: _Date | None
    clock: int  # picoseconds since midnight, or since the full hour
    step: int
    zone: str  # a name or an offset; may be empty
    period: int  # after how long ``clock`` begins anew


_Times = Sequence[tuple[Cell, _Parsed]]


def _parse(text: str) -> _Parsed | None:
    """Parse a time; return None if it is none."""
    if (named := _NAMED_DATE.match(text)) and (month := (named["m"] or named["m2"])[:3].lower()) in _MONTHS:
        text = f"{named['y']}-{_MONTHS.index(month) + 1:02}-{named['d'] or named['d2']} {text[named.end() :]}".rstrip()
    date, period = None, _DAY
    if match := _DATE.match(text):
        date = (match[1], match[3], match[4], match[2]) if match[1] else (match[5], match[6], match[7], "-")
        text = text[match.end() :].lstrip("T ,")
        if not text:
            return _Parsed(date, 0, _DAY, "", _DAY)
    elif _MINUTES.fullmatch(text):
        text, period = f"0:{'0' * (text[1] == ':')}{text}", _HOUR
    clock = _CLOCK.fullmatch(text)
    if clock is None:
        return None
    hours, minutes, seconds = (int(clock[part] or 0) for part in "hms")
    if hours not in (range(1, 13) if clock["half"] else range(24)) or minutes > 59 or seconds > 60:
        return None
    if clock["half"]:
        hours = hours % 12 + (12 if clock["half"] in "Pp" else 0)
    fraction = (clock["fraction"] or "")[:12]
    time = ((hours * 60 + minutes) * 60 + seconds) * SECOND + int(fraction.ljust(12, "0"))
    step = SECOND // 10 ** len(fraction) if clock["s"] else 60 * SECOND
    return _Parsed(date, time, step, clock["zone"] or clock["place"] or "", period)


def read_dates(columns: Sequence[Column], *, trusted: bool) -> list[Moments]:
    """Return the times of columns that have one clock. If it is ``trusted``, it never turned back."""
    times: list[tuple[Cell, _Parsed]] = []
    for cell in cells_of(*columns):
        if (time := _parse(cell[2])) is None:
            raise CellError(*cell[:2], f"{cell[2]!r} is not a time")
        times.append((cell, time))
        if (bool(time.date), *time[3:]) != (bool(times[0][1].date), *times[0][1][3:]):
            _check_form(cell, time, times[0][1])
    order, found = _date_order(times), []
    for column in columns:
        at: list[int | None] = [None] * len(column.cells)
        own = [(cell[1], time) for cell, time in times if cell[0] is column]
        for place, time in own:
            at[place] = (_day(time.date, order) * _DAY if time.date else 0) + time.clock - (_offset(time.zone) or 0)
        found.append(with_resolution(Moments(at, min((time.step for _, time in own), default=SECOND))))
    if times and not trusted:
        _check_turns(times)
    return found


def _check_form(cell: Cell, time: _Parsed, first: _Parsed) -> None:
    """Raise a CellError if a time cannot be compared with the first one."""
    has = [{"date": bool(t.date), "time zone": bool(t.zone), "hour": t.period == _DAY} for t in (time, first)]
    for what in (what for what in has[0] if has[0][what] != has[1][what]):
        who = ("a", "none") if has[0][what] else ("no", "one")
        raise CellError(*cell[:2], f"{cell[2]!r} has {who[0]} {what}, and others have {who[1]}")
    if time.zone != first.zone and (names := [zone for zone in (time.zone, first.zone) if _offset(zone) is None]):
        raise CellError(*cell[:2], f"the time zone {names[0]} is not known: write the offset, such as +01:00")


@functools.cache
def _offset(zone: str) -> int | None:
    """Return how far the local time is ahead of UTC; None if that is not known."""
    if match := re.fullmatch(r"(?:UTC|GMT)?([+-])(\d\d):?(\d*)", zone):
        return int(f"{match[1]}60") * (int(match[2]) * 60 + int(match[3] or 0)) * SECOND
    return _ZONES[zone] * _HOUR if zone in _ZONES else None


@functools.lru_cache
def _day(date: _Date, order: tuple[int, int, int]) -> int:
    """Return the number of the day; 0 if the numbers are no date in this order."""
    lengths = [len(part) for part in date[:3]]
    day_first = date[3] == "." and lengths[0] != 4
    if lengths[order[0]] != (4 if 4 in lengths else 2) or (day_first and order != (2, 1, 0)):
        return 0
    year, month, day = (int(date[part]) for part in order)
    try:
        return dt.date(year + (2000 if year < 100 else 0), month, day).toordinal()
    except ValueError:
        return 0


def _date_order(times: _Times) -> tuple[int, int, int]:
    """Return where the dates have year, month and day."""
    places: dict[_Date, Cell] = {}
    orders = _ORDERS
    for cell, time in times:
        if time.date and places.setdefault(time.date, cell) is cell:
            orders = {name: order for name, order in orders.items() if _day(time.date, order)}
            if not orders:
                raise CellError(*cell[:2], f"{cell[2]!r} has no date that fits the others")
    for date, (column, at, text) in places.items():
        if len({_day(date, order) for order in orders.values()}) > 1:
            ways = f"can be {' or '.join(orders)}, and no other row decides it"
            raise CellError(column, at, f"{text!r} {ways}: write the date as 2026-12-31")
    return next(iter(orders.values()))


def _check_turns(times: _Times) -> None:
    """Raise a CellError if the clock may have turned back: at midnight, at noon, or at the end of summer time."""
    remedy = "or say --columns order=times if the times are right"
    (column, at, text), last = max(times, key=lambda each: each[1].clock)
    if last.date is None and last.clock - min(time.clock for _, time in times) > last.period // 2:
        what, border = ("date", "midnight") if last.period == _DAY else ("hour", "a full hour")
        raise CellError(column, at, f"{text!r} has no {what}, so it may be before or after {border}: add it, {remedy}")
    hours = {(time.date, time.clock // _HOUR): cell for cell, time in times}
    if {hour for _, hour in hours} <= {1, 2, 3, 4, 9, 10, 11, 12} and not re.search(r"(?i)\d ?[ap]\.?m", text):
        for (date, hour), cell in hours.items():
            if hour < 5 and any((date, late) in hours for late in range(9, 13)):
                raise CellError(*cell[:2], f"{cell[2]!r} may be from a 12-hour clock: add AM or PM, {remedy}")
    for (above, old), (cell, new) in itertools.pairwise(times):
        is_night = not new.zone and new.date == old.date and new.clock < 4 * _HOUR and above[1] < cell[1]
        if is_night and _HOUR * 5 // 6 < old.clock - new.clock <= _HOUR:
            raise CellError(*cell[:2], f"the clock turns back by an hour: add the time zone, {remedy}")
