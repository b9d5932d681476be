"""The types of the values that options accept."""

import os
import re
import shlex
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeGuard
lazy import ipaddress

import msgspec

from quorumquake.harness.config.cluster_choice import CLUSTER_FORMS, checked_cluster
from quorumquake.harness.config.database_url import DATABASE_URLS, take_password
from quorumquake.harness.config.server_settings import read_settings_list
from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.sizes import parse_size
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.traces import PLACEHOLDER
lazy from quorumquake.harness.records.drill.disasters import PreludeStep

NONE: Final = "none"  # stands for an empty list of names
MIXED: Final = "mixed"  # each transaction draws its own mode
AUTO: Final = "auto"  # the harness chooses the rate
ASGI: Final = "asgi:"  # precedes the path of a service that runs in the simulation
ISOLATION_LEVELS: Final = ("read-uncommitted", "read-committed", "repeatable-read", "serializable")
LARGEST: Final = 2**53 - 1  # JSON readers that only know doubles round larger whole numbers


class OptionType(NamedTuple):
    """What an option accepts, from the command line, from a TOML file or from Python.

    Attributes:
        metavar: the placeholder in the help text.
        expected: completes the sentence "--rate must be ...".
        convert: returns the value to use; raises ValueError or TypeError if the given one is wrong.
        is_secret: a value may contain a password, so errors quote only a single word.
    """

    metavar: str
    expected: str
    convert: Callable[[Any], Any]
    is_secret: bool = False

    def read(self, value: Any, name: str) -> Any:
        """Check and convert the value of the option ``name``.

        Raises:
            UsageError: the value is wrong.
        """
        if not is_unicode(value):
            raise UsageError(f"{name} must be text in UTF-8")
        try:
            return self.convert(value)
        except ValueError, TypeError, AttributeError, OverflowError:
            shown = " ".join(value) if isinstance(value, tuple) else value
            quoted = "" if self.is_secret and not str(shown).isalnum() else f", not {shown!r}"
            raise UsageError(f"{name} must be {self.expected}{quoted}") from None


def is_unicode(value: Any) -> bool:
    """Return whether files can store a value. Python turns other bytes of a command line into lone surrogates."""
    if isinstance(value, Mapping):
        return is_unicode([*value, *value.values()])
    if isinstance(value, list | tuple):
        return all(map(is_unicode, value))
    return not (isinstance(value, str | Path) and re.search(r"[\ud800-\udfff]", str(value)))


def whole_number(low: int, high: int = LARGEST) -> OptionType:
    """Return the type of an option that accepts a whole number from ``low`` to ``high``."""
    return OptionType("N", f"a whole number from {low} to {high}", lambda value: _within(int(str(value)), low, high))


def number(metavar: str, low: int, high: int) -> OptionType:
    """Return the type of an option that accepts a number from ``low`` to ``high``."""
    return OptionType(metavar, f"a number from {low} to {high}", lambda value: _within(float(str(value)), low, high))


def _within(value: Any, low: int, high: int) -> Any:
    if not low <= value <= high:  # also refuses NaN
        raise ValueError
    return value


def choice(*names: str) -> OptionType:
    """Return the type of an option that accepts one of these names."""
    return OptionType("|".join(names), f"one of {', '.join(names)}", lambda value: names[names.index(value)])


def text(metavar: str) -> OptionType:
    """Return the type of an option that accepts any text, or a ``Path``."""
    return OptionType(metavar, "text", os.fspath)


def _flag(value: Any) -> bool:
    if not isinstance(value, bool):
        raise TypeError
    return value


def _file(value: Any) -> str:
    if value and not os.path.isfile(value):  # noqa: PTH113 (Path raises an error for a very long name)
        raise ValueError
    return os.fspath(value)


def _folder(value: Any) -> str:
    return os.fspath(value) and str(Path(value).absolute())


def _command(value: Any) -> str:
    line = shlex.join(map(os.fspath, value)) if isinstance(value, list | tuple) else os.fspath(value)
    if (line and not shlex.split(line)) or "\0" in line:
        raise ValueError
    return line


def _names(value: Any) -> tuple[str, ...]:
    names = [str(part).strip() for part in (value.split(",") if isinstance(value, str) else value)]
    if names == [NONE]:
        return ()
    if "" in names or NONE in names:
        raise ValueError
    return tuple(dict.fromkeys(names))


def _prelude(value: Any) -> tuple[str, ...]:
    steps = tuple(str(part).strip() for part in (value.split(",") if isinstance(value, str) else value))
    return () if steps == (NONE,) else tuple(step for step in steps if PreludeStep.read(step))


def _target(value: str) -> str:
    if value and not re.fullmatch(rf"https?://[^/\s]+/?|{ASGI}[\w.]+:\w+", value):
        raise ValueError
    return value.rstrip("/")


def is_trace_url(value: Any) -> TypeGuard[str]:
    """Return whether a value is an HTTP or HTTPS URL with the placeholder for the id of a trace."""
    if not isinstance(value, str) or PLACEHOLDER not in value or not value.isprintable():
        return False
    return re.fullmatch(r"(?i)https?://[^/\s]\S{,2000}", value) is not None


def _trace_url(value: Any) -> str:
    if value != "" and not is_trace_url(value):
        raise ValueError
    return value


_ZONE: Final = "[a-z][a-z0-9]{0,19}"
_MOST_ZONES: Final = 9
_LONGEST_ROUND_TRIP_MS: Final = 500  # twice around the earth


def _zones(value: Any) -> str:
    names = _names(value) if value else ()
    if value and not (2 <= len(names) <= _MOST_ZONES and all(re.fullmatch(_ZONE, name) for name in names)):
        raise ValueError
    return ",".join(names)


def round_trips_ms(value: str) -> dict[frozenset[str], int]:
    """Parse ``60ms,east-west=10ms`` into milliseconds by pair of zones. Raises ValueError.

    The default time, which names no zones, has the empty set as its key.
    """
    found = {}
    for part in value.split(",") if value else ():
        match = re.fullmatch(rf"(?:({_ZONE})-({_ZONE})=)?(\d+)ms", part.strip())
        if match is None or (match[1] and match[1] == match[2]) or int(match[3]) > _LONGEST_ROUND_TRIP_MS:
            raise ValueError
        found[frozenset(filter(None, match.group(1, 2)))] = int(match[3])
    return found


def _round_trips(value: Any) -> str:
    joined = value if isinstance(value, str) else ",".join(value)
    round_trips_ms(joined)
    return joined


def _scheduler(value: str) -> str:
    if value and not re.fullmatch(r"(tcp|tls)://[^/\s@]+:\d{1,5}", value):
        raise ValueError
    return value


def _listener(value: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:\[([0-9a-f:]+)\]|([\w.-]+)):(\d{1,5})", value, re.ASCII | re.IGNORECASE)
    if match is None:
        raise ValueError
    return match[1] or match[2], _within(int(match[3]), 1, 65_535)


def _pairs(value: Any) -> dict[str, Any]:
    """Parse ``NAME=VALUE`` texts into a dict. A dict from a file or from Python is returned as it is."""
    if isinstance(value, dict):
        return value
    pairs = [pair.partition("=") for pair in value]
    if not all(name and equals for name, equals, _ in pairs):
        raise ValueError
    return {name.strip(): text.strip() for name, _, text in pairs}


def _columns(value: Any) -> dict[str, str]:
    """Parse ``--columns`` into the names of columns by their meaning. A name may contain a comma."""
    return value if isinstance(value, dict) else _pairs(re.split(r",(?=[^,=]+=)", value))


LONGEST_NS: Final = 30 * 86_400 * SECOND


def _moment(value: Any) -> int:
    """Convert a time such as ``12.5s`` to nanoseconds. Unlike a duration it may be 0."""
    if (time_ns := parse_duration(value)) is None or time_ns > LONGEST_NS:
        raise ValueError
    return time_ns


def _seconds(value: Any) -> float:
    return _within(_moment(value), 1, LONGEST_NS) / SECOND


_LEAST_MEMORY: Final = 64 << 20  # the program itself needs this much


def _bytes(value: Any) -> int:
    if (size := parse_size(value) or 0) < _LEAST_MEMORY:
        raise ValueError
    return size


_LONGEST_VALUE: Final = 1 << 20


def _value_size(value: Any) -> str:
    """Convert a size such as ``40KB`` to its bytes, as text. ``mixed``, ``none`` and an empty text stay as they are."""
    if value in (MIXED, NONE, ""):
        return value
    return str(_within(parse_size(value) or 0, 1, _LONGEST_VALUE))


_MOST_SEEDS: Final = 100_000


def _seeds(value: Any) -> tuple[int, ...]:
    if not isinstance(value, str):
        return tuple(_within(int(seed), 0, LARGEST) for seed in value)
    seeds: dict[int, None] = {}
    for part in value.split(","):
        match = re.fullmatch(r"(\d+)(?:-(\d+))?", part.strip())
        first, last = (int(match[1]), int(match[2] or match[1])) if match else (1, 0)
        if not first <= last < first + _MOST_SEEDS or last > LARGEST:
            raise ValueError
        seeds |= dict.fromkeys(range(first, last + 1))
    return tuple(seeds)


def _value(value: Any) -> tuple[Any, ...]:
    """Parse a scalar such as ``nil``, ``3`` or a text into a tuple of one element. An empty text gives ``()``."""
    if not isinstance(value, str) or value in ("", "nil"):
        return () if value == "" else (None if value == "nil" else value,)
    try:
        found = msgspec.json.decode(value)
    except msgspec.DecodeError:
        return (value,)
    except RecursionError:  # a list or a map
        raise TypeError from None
    if isinstance(found, list | dict):
        raise TypeError
    return (found,)


_HIGHEST_RATE: Final = 1_000_000


def _rate(value: Any) -> float | str:
    return AUTO if value == AUTO else _within(float(str(value)), 0, _HIGHEST_RATE)


RATE: Final = OptionType("HZ|auto", f"auto, or a number from 0 to {_HIGHEST_RATE}", _rate)
FLAG: Final = OptionType("", "true or false", _flag)
VALUE: Final = OptionType("VALUE", "a number, a text or nil", _value)
FILE: Final = OptionType("FILE", "the path of an existing file", _file)
KEY_FILE: Final = FILE._replace(is_secret=True)  # the user may have given its content
FOLDER: Final = OptionType("DIR", "the path of a folder", _folder)
COMMAND: Final = OptionType("COMMAND", "a program with its arguments, quoted as in a shell", _command, is_secret=True)
NAMES: Final = OptionType("a,b", "names separated by commas, or none", _names)
PAIRS: Final = OptionType("NAME=VALUE", "NAME=VALUE", _pairs)
SETTINGS: Final = OptionType(
    "ROLE.KEY=VALUE",
    "tikv.KEY=VALUE, or the same with pd, tidb or global, in a file as a list of texts",
    read_settings_list,
    is_secret=True,
)
COLUMNS: Final = OptionType("start=NAME,...", "names such as start=Begin,end=Finish", _columns)
DURATION: Final = OptionType("TIME", "a time such as 60, 90s, 2m or 1h (above 0, and at most 30d)", _seconds)
MOMENT: Final = OptionType("TIME", "a time such as 0, 12.5s or 2m (at most 30d)", _moment)
SEEDS: Final = OptionType(
    "1-20", f"seeds up to {LARGEST}, at most {_MOST_SEEDS} in a range, such as 1-20 or 3,7,10-12", _seeds
)
MEMORY: Final = OptionType("SIZE", "an amount of memory such as 500M or 2G (at least 64M)", _bytes)
VALUE_SIZE: Final = OptionType("SIZE|mixed", "a size such as 256 or 40KB (from 1 to 1MB), or mixed", _value_size)
SUBNET: Final = OptionType(
    "CIDR", "an IPv4 network such as 198.18.0.0/24", lambda value: str(ipaddress.IPv4Network(value))
)
DATABASE: Final = OptionType("URL", DATABASE_URLS, take_password, is_secret=True)
READER: Final = OptionType("URL", DATABASE_URLS, lambda url: url and take_password(url), is_secret=True)
CLUSTER: Final = OptionType("sim|docker[:NAME]|URL", CLUSTER_FORMS, checked_cluster, is_secret=True)
ZONES: Final = OptionType(
    "a,b,c",
    f"2 to {_MOST_ZONES} names, each of up to 20 small letters and digits, with a letter first, as in edge,east,west",
    _zones,
)
ROUND_TRIPS: Final = OptionType(
    "60ms,a-b=10ms",
    f"times in whole milliseconds of at most {_LONGEST_ROUND_TRIP_MS}ms, such as 60ms or 60ms,east-west=10ms",
    _round_trips,
)
AUTO_JOBS: Final = 0  # as many as fit
MOST_JOBS: Final = 256
JOB_COUNT: Final = OptionType(
    "N|auto",
    f"a whole number from 1 to {MOST_JOBS}, or auto",
    lambda value: AUTO_JOBS if value == "auto" else _within(int(str(value)), 1, MOST_JOBS),
)
LISTENER: Final = OptionType("HOST:PORT", "a host and a port, such as 127.0.0.1:9464", _listener)
SCHEDULER: Final = OptionType("tcp://HOST:PORT", "an address such as tcp://HOST:8786", _scheduler, is_secret=True)
TRACE_URL: Final = OptionType(
    "TEMPLATE", f"an http or https URL that contains {PLACEHOLDER}", _trace_url, is_secret=True
)
TARGET: Final = OptionType("URL|asgi:MODULE:APP", "http://HOST:PORT or asgi:MODULE:APP", _target, is_secret=True)
REPORT_OR_FAIL: Final = choice("report", "fail")  # an option of a run with this type belongs to an advisory check
PRELUDE: Final = OptionType("STEPS", "steps such as cut:async,up:5s,split, or none", _prelude)
