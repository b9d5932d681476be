"""Values, times and lists as text that is safe to print.

The system under test made the values of operations, so they may be hostile. ``printable`` removes what escaping for
HTML leaves: control characters, lone surrogates, characters that reverse the direction of writing, and sheer length.
"""

import re
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import CI_COMMAND, json_escape
from quorumquake.harness.core.time import MICROSECOND, MILLISECOND, SECOND

ELLIPSIS: Final = "\N{HORIZONTAL ELLIPSIS}"
_LIMIT: Final = 400  # characters

# C0 and C1 controls, zero-width and direction marks, separators, lone surrogates, non-characters.
_HIDDEN: Final = "\x00-\x1f\x7f-\x9f\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ud800-\udfff\ufff9-\uffff"
# Emoji, Persian and Indic words need a joiner or a non-joiner. After ASCII, it would only hide a difference.
_NEEDED_JOINER: Final = f"[^ -~{_HIDDEN}][\u200c\u200d]"
_UNSAFE: Final = re.compile(f"[{_HIDDEN}](?<!{_NEEDED_JOINER})|{CI_COMMAND}")


class WarningText(str):
    """A line of progress that reports a problem. A log may leave out other such lines, but never this one."""

    __slots__ = ()


def printable(value: Any, limit: int = _LIMIT) -> str:
    """Return a string, or any other value as JSON, in at most ``limit`` characters; unsafe ones become escapes."""
    text = value if isinstance(value, str) else _json(value)
    if len(text) <= limit and text.isascii() and text.isprintable() and "##" not in text:
        return text  # the usual case, for which the search for unsafe characters is slow
    text = escaped(text[: limit + 1])
    return text if len(text) <= limit else text[: limit - 1] + ELLIPSIS


def escaped(text: str) -> str:
    """Write unsafe characters in the way of JSON: a line feed becomes ``u000a`` after a backslash."""
    return _UNSAFE.sub(json_escape, text)


def _json(value: Any) -> str:
    try:
        return msgspec.json.encode(value).decode()
    except msgspec.MsgspecError, TypeError, UnicodeEncodeError, RecursionError:
        return repr(value)


def duration(ns: int) -> str:
    """Format nanoseconds with a unit and three significant digits: ``12.3 ms``."""
    for unit, name in ((SECOND, "s"), (MILLISECOND, "ms"), (MICROSECOND, "\N{MICRO SIGN}s")):
        if abs(ns) >= unit:
            value = ns / unit
            return f"{value:.0f} {name}" if value >= 100 else f"{value:.3g} {name}"
    return f"{ns} ns"


def length(ns: int) -> str:
    """Format a long time in hours and minutes: ``3 h 20 min``. Below ten minutes, format it as ``duration`` does."""
    hours, minutes = divmod(round(ns / (60 * SECOND)), 60)
    if not hours and minutes < 10:
        return duration(ns)
    return " ".join(f"{number} {unit}" for number, unit in ((hours, "h"), (minutes, "min")) if number)


def size(number: float) -> str:
    """Format a number of bytes: ``640 MB``, ``12.5 GB``."""
    return f"{number / 1e6:.0f} MB" if number < 999.5e6 else f"{number / 1e9:,.1f} GB"


def instant(ns: int) -> str:
    """Format nanoseconds since the start of the run as seconds: ``12.304 s``."""
    return f"{ns / SECOND:.3f} s"


def period(begin: int, end: int) -> str:
    """Format two times in nanoseconds since the start of the run: ``12.304 to 15.100 s``."""
    return f"{begin / SECOND:.3f} to {instant(end)}"


def count(number: int, noun: str, plural: str = "") -> str:
    """Format a number with its noun in the singular or plural: ``1 fault``, ``10,000 operations``."""
    return f"{number:,} {noun if number == 1 else plural or noun + 's'}"


def listed(words: Sequence[str], conjunction: str = "and") -> str:
    """Join words as in a sentence: ``a, b and c``. The result is empty without words."""
    *first, last = words or [""]
    return f"{', '.join(first)} {conjunction} {last}" if first else last


def abridged(words: Sequence[str], most: int, before: str = "") -> list[str]:
    """Keep the first ``most`` words, and count the others after the text ``before``: ``["a", "b", "3 more"]``."""
    return [*words[:most], f"{before}{len(words) - most:,} more"] if len(words) > most else list(words)


def either(words: Sequence[str]) -> str:
    """Join words as alternatives: ``a, b or c``."""
    return listed(words, "or")


def upper_first(text: str) -> str:
    """Return the text with its first letter in upper case."""
    return text[:1].upper() + text[1:]


def lower_first(text: str) -> str:
    """Return the text with its first letter in lower case; names such as ``G0`` and ``TSO`` stay as they are."""
    return text if text[:2].isupper() or text[1:2] in "0123456789-" else text[:1].lower() + text[1:]
