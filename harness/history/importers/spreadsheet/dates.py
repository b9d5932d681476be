"""Reads dates with times, and times of day. What one row leaves open, such as day and month, another may decide.

We do not use dateutil: it drops nanoseconds, reads ``UTC+01:00`` as -01:00, and refused 7 of our 18 forms in a trial.
"""

import datetime as dt
import functools
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np

from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.history.importers.spreadsheet import alike
from quorumquake.harness.history.importers.spreadsheet.columns import Cell, CellError, Column
from quorumquake.harness.history.importers.spreadsheet.moments import SECOND, ColumnTimes, with_resolution

_HOUR: Final = 3600 * SECOND
_DAY: Final = 24 * _HOUR
_EPOCH: Final = dt.date(1970, 1, 1).toordinal()
_MONTHS: Final = ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"]
_NAMED_DATE: Final = re.compile(
    r"(?:[A-Za-z]{3,9},?\s+)?(?:(?P<d>\d{1,2})[\s./-]*(?P<m>[A-Za-z]{3,9})\.?|(?P<m2>[A-Za-z]{3,9})\.?\s+(?P<d2>\d{1,2})),?"
    r"[\s/-]*(?P<y>\d{4})[\s:,]*"
)
_DATE: Final = re.compile(r"(\d{1,4})([-/.])(\d{1,2})\2(\d{1,4})|(\d{4})(\d\d)(\d\d)(?=[T ])")
_CLOCK: Final = re.compile(
    r"(?P<h>\d{1,2}):?(?P<m>\d\d)(?::?(?P<s>\d\d)(?:[.,:](?P<fraction>\d+))?)?(?:\s*(?P<half>[AaPp])\.?[Mm]\.?)?"
    r"\s*(?P<zone>[A-Z]{1,5}|(?:UTC|GMT)?[+-]\d\d(?::?\d\d)?)?(?:\s*\[(?P<place>[\w/]+)\])?"
    r"(?:(?<=[+-]\d{4}) (?:[A-Z]{1,5}|[+-]\d{2,4})(?: m=[+-][\d.]+)?| \([\w ]+\))?"  # what Go and JavaScript add
)
_MINUTES: Final = re.compile(r"\d{1,2}:\d\d[.,]\d+")  # what Excel shows instead of a time
_ORDERS: Final = frozendict({
    "year, month, day": (0, 1, 2),
    "day, month, year": (2, 1, 0),
    "month, day, year": (2, 0, 1),
})
# Hours ahead of UTC. Names that several zones share, such as CST and IST, are not here.
_ZONES: Final = frozendict({
    "": 0, "Z": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3,
    "MSK": 3, "JST": 9, "KST": 9, "EDT": -4, "EST": -5, "MDT": -6, "MST": -7, "PDT": -7,
})  # fmt: skip
_Date = tuple[str, str, str, str]  # three numbers, and what separates them


class Shaped:
    """A column whose cells are grouped by shape: texts that differ only in their digits belong together.

    Attributes:
        first: for each cell the position of the first with its shape.
        samples: these first cells, except for an empty one.
        counts: how many cells have the shape of each sample.
    """

    def __init__(self, column: Column) -> None:
        self.column = column
        self.first = alike.first_of_shape(column.cells)
        places = [at for at in alike.firsts(self.first) if column.cells[at]]
        self.samples: list[Cell] = [(column, at, column.cells[at]) for at in places]
        self.counts: list[int] = np.bincount(self.first)[places].tolist()


class _Parsed(NamedTuple):
    """A cell with a time."""

    date: _Date | None
    clock: int  # picoseconds since midnight, or since the full hour
    step: int
    zone: str  # a name or an offset; may be empty
    period: int  # after how long ``clock`` begins anew
    seconds: tuple[int, ...] = ()  # where the digits of seconds and fraction are, counted back from the end


_Times = Sequence[tuple[Cell, _Parsed]]


class _Minutes(NamedTuple):
    """The times in a column. Of the cells that differ only in their seconds, only the first is parsed."""

    column: Column
    parsed: _Times  # those first cells
    places: Longs  # the positions of the cells that are not empty
    minute: Longs  # for each of them, its position in ``parsed``
    clock: Longs  # and its own time of day


def _parse(text: str) -> _Parsed | None:
    """Parse a date, a time of day, or both; return None for any other text."""
    if (named := _NAMED_DATE.match(text)) and (month := (named["m"] or named["m2"])[:3].lower()) in _MONTHS:
        text = f"{named['y']}-{_MONTHS.index(month) + 1:02}-{named['d'] or named['d2']} {text[named.end() :]}".rstrip()
    date = None
    period = _DAY
    if match := _DATE.match(text):
        date = (match[1], match[3], match[4], match[2]) if match[1] else (match[5], match[6], match[7], "-")
        text = text[match.end() :].lstrip("T ,")
        if not text:
            return _Parsed(date, 0, _DAY, "", _DAY)
    elif _MINUTES.fullmatch(text):
        text = f"0:0{text}" if text[1] == ":" else f"0:{text}"
        period = _HOUR
    clock = _CLOCK.fullmatch(text)
    if clock is None:
        return None
    hours, minutes, seconds = (int(clock[name] or 0) for name in "hms")
    if hours not in (range(1, 13) if clock["half"] else range(24)) or minutes > 59 or seconds > 60:
        return None
    if clock["half"]:
        hours = hours % 12 + (12 if clock["half"] in "Pp" else 0)
    fraction = (clock["fraction"] or "")[:12]
    time = ((hours * 60 + minutes) * 60 + seconds) * SECOND + int(fraction.ljust(12, "0"))
    step = SECOND // 10 ** len(fraction) if clock["s"] else 60 * SECOND
    digits = [*range(*clock.span("s")), *range(*clock.span("fraction"))[:12]]
    zone = clock["zone"] or clock["place"] or ""
    return _Parsed(date, time, step, zone, period, tuple(at - len(text) for at in digits))


def instant_of(text: str) -> tuple[str, int] | None:
    """Return ``zoned`` or ``local``, and the nanoseconds since 1970 of a time whose date begins with the year."""
    time = _parse(text.strip()) if len(text) < 100 else None
    if time is None or time.date is None or len(time.date[0]) != 4 or (offset := _offset(time.zone)) is None:
        return None
    days = _day(time.date, (0, 1, 2)) - _EPOCH
    return None if days < 0 else ("zoned" if time.zone else "local", (days * _DAY + time.clock - offset) // 1000)


def read_dates(columns: Sequence[Shaped], *, trusted: bool) -> list[ColumnTimes]:
    """Parse columns of dates or times of day that come from one clock.

    Unless ``trusted``, raise a CellError if the clock may have turned back, as at midnight.
    """
    times: list[tuple[Cell, _Parsed]] = []
    minutes = [_read_minutes(column, times) for column in columns]
    order = _date_order(times)
    found = []
    for column, parsed, places, minute, clock in minutes:
        days = [(_day(t.date, order) * _DAY if t.date else 0) - (_offset(t.zone) or 0) for _, t in parsed]
        step = min((time.step for _, time in parsed), default=SECOND)
        midnights = ColumnTimes.of([(np.arange(len(days)), alike.objects(days), 1)] if days else [], len(days), step)
        at = np.zeros(len(column.cells), midnights.at.dtype)
        known = np.zeros(len(column.cells), bool)
        at[places] = midnights.at[minute] + clock
        known[places] = True
        found.append(with_resolution(ColumnTimes(midnights.origin, at, known, step)))
    if times and not trusted:
        _check_turns(minutes)
    return found


def _read_minutes(shaped: Shaped, times: list[tuple[Cell, _Parsed]]) -> _Minutes:
    """Parse the times of a column, one cell for each minute, and append the parsed cells to ``times``.

    Raise a CellError if a cell is no time, or cannot be compared with the first of ``times``.
    """
    column = shaped.column
    begin = len(times)
    first, seconds = _split_seconds(shaped)
    places = np.flatnonzero(first >= 0)
    own = alike.firsts(first)
    for cell in ((column, at, column.cells[at]) for at in own):
        if (time := _parse(cell[2])) is None:
            raise CellError(*cell[:2], f"{cell[2]!r} is not a time")
        times.append((cell, time))
        if (bool(time.date), *time[3:5]) != (bool(times[0][1].date), *times[0][1][3:5]):
            _check_form(cell, time, times[0][1])
    parsed = times[begin:]
    minute = np.searchsorted(own, first[places])
    clock = np.array([time.clock for _, time in parsed], np.int64) - seconds[own]
    return _Minutes(column, parsed, places, minute, clock[minute] + seconds[places])


def _split_seconds(shaped: Shaped) -> tuple[Longs, Longs]:
    """Split a column of times into minutes and seconds, so that only one cell of each minute needs parsing.

    Return two arrays: for each cell, the position of the first cell with the same minute and format (-1 if empty), and
    its picoseconds within the minute. A cell that must be parsed has its own position.
    """
    cells = shaped.column.cells
    first = np.arange(len(cells))
    seconds = np.zeros(len(cells), np.int64)
    for places in alike.groups(shaped.first):
        texts = alike.part(cells, places)
        if not texts[0]:
            first[places] = -1
        elif texts[1:] and texts[0].isascii() and (sample := _parse(texts[0])):
            letters = np.frombuffer(bytearray("".join(texts), "ascii"), np.uint8).reshape(len(texts), -1)
            digits = np.array(sample.seconds, np.int64)
            worth = 10 ** np.arange(13, 13 - len(digits), -1)
            seconds[places] = own = (letters[:, digits] - ord("0")) @ worth
            usual = np.flatnonzero(own < 60 * SECOND)  # a leap second may be in the next hour
            letters[np.ix_(usual, digits)] = ord("s")
            first[places] = places[alike.first_alike(letters.view(f"S{len(texts[0])}").ravel().tolist())]
    return first, seconds


def _check_form(cell: Cell, time: _Parsed, first: _Parsed) -> None:
    """Raise a CellError if a time cannot be compared with the first one."""
    has = [{"date": bool(t.date), "time zone": bool(t.zone), "hour": t.period == _DAY} for t in (time, first)]
    if differences := [what for what in has[0] if has[0][what] != has[1][what]]:
        what = differences[0]
        who = ("a", "none") if has[0][what] else ("no", "one")
        raise CellError(*cell[:2], f"{cell[2]!r} has {who[0]} {what}, and others have {who[1]}")
    if time.zone != first.zone and (names := [zone for zone in (time.zone, first.zone) if _offset(zone) is None]):
        raise CellError(*cell[:2], f"the time zone {names[0]} is not known: write the offset, such as +01:00")


@functools.cache
def _offset(zone: str) -> int | None:
    """Return the picoseconds by which a time zone is ahead of UTC; None if the zone is not known."""
    if match := re.fullmatch(r"(?:UTC|GMT)?([+-])(\d\d):?(\d*)", zone):
        return int(f"{match[1]}60") * (int(match[2]) * 60 + int(match[3] or 0)) * SECOND
    return _ZONES[zone] * _HOUR if zone in _ZONES else None


@functools.lru_cache
def _day(date: _Date, order: tuple[int, int, int]) -> int:
    """Return the ordinal of a date whose year, month and day are at the positions ``order``; 0 if it is invalid."""
    lengths = [len(number) for number in date[:3]]
    day_first = date[3] == "." and lengths[0] != 4
    if lengths[order[0]] != (4 if 4 in lengths else 2) or (day_first and order != (2, 1, 0)):
        return 0
    year, month, day = (int(date[at]) for at in order)
    try:
        return dt.date(year + (2000 if year < 100 else 0), month, day).toordinal()
    except ValueError:
        return 0


def _date_order(times: _Times) -> tuple[int, int, int]:
    """Return the positions of year, month and day that fit all dates.

    Raise a CellError if that is ambiguous or impossible.
    """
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


def _check_turns(columns: Sequence[_Minutes]) -> None:
    """Raise a CellError if the clock may have turned back: at midnight, at noon, or at the end of summer time."""
    remedy = "or say --columns order=times if the times are right"
    parsed = [each for column in columns for each in column.parsed]
    starts = np.cumsum([0, *(len(column.parsed) for column in columns)])
    minute = np.concatenate([column.minute + start for column, start in zip(columns, starts, strict=False)])
    places = np.concatenate([each.places for each in columns])
    clock = np.concatenate([each.clock for each in columns])

    def error(n: int, reason: str) -> CellError:
        column = parsed[minute[n]][0][0]
        at = int(places[n])
        return CellError(column, at, f"{reason.replace('{}', repr(column.cells[at]))}, {remedy}")

    latest = int(clock.argmax())
    (column, _, _), last = parsed[minute[latest]]
    if last.date is None and clock[latest] - clock.min() > last.period // 2:
        what, border = ("date", "midnight") if last.period == _DAY else ("hour", "a full hour")
        raise error(latest, f"{{}} has no {what}, so it may be before or after {border}: add it")
    hours = [(time.date, time.clock // _HOUR) for _, time in parsed]
    known = dict.fromkeys(hours)
    text = column.cells[places[latest]]
    if {hour for _, hour in known} <= {1, 2, 3, 4, 9, 10, 11, 12} and not re.search(r"(?i)\d ?[ap]\.?m", text):
        for date, hour in known:
            if hour < 5 and any((date, late) in known for late in range(9, 13)):
                is_in_hour = np.array([each == (date, hour) for each in hours])[minute]
                raise error(int(np.flatnonzero(is_in_hour)[-1]), "{} may be from a 12-hour clock: add AM or PM")
    back = clock[:-1] - clock[1:]
    turns = (clock[1:] < 4 * _HOUR) & (places[:-1] < places[1:]) & (back > _HOUR * 5 // 6) & (back <= _HOUR)
    for n in np.flatnonzero(turns).tolist():
        old, new = parsed[minute[n]][1], parsed[minute[n + 1]][1]
        if not new.zone and new.date == old.date:
            raise error(n + 1, "the clock turns back by an hour: add the time zone")
