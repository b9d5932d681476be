"""Reads durations, in options and in the settings of servers.

This is our own code, because durationpy refuses ``60`` and ``90 s``, and rounds off the nanoseconds of a scenario.
"""

import re
from typing import Final

from quorumquake.harness.core.time import MICROSECOND, MILLISECOND, SECOND

_UNITS: Final = frozendict({
    "ns": 1,
    "us": MICROSECOND,
    "\N{MICRO SIGN}s": MICROSECOND,
    "ms": MILLISECOND,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3600 * SECOND,
    "d": 86_400 * SECOND,
})
_NUMBER: Final = r"\+?(?:\d{1,30}(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d\d?)?"
_PART: Final = re.compile(rf"\s*({_NUMBER})\s*({'|'.join(_UNITS)})")


def parse_duration(duration: object) -> int | None:
    """Return the nanoseconds of ``500ms``, ``1m30s`` or a bare number of seconds. None if it is no duration."""
    text = str(duration).strip()
    if re.fullmatch(_NUMBER, text):
        text += "s"
    if not re.fullmatch(f"(?:{_PART.pattern})+", text):
        return None
    return sum(round(float(number) * _UNITS[unit]) for number, unit in _PART.findall(text))
