"""The figures of a drill as text. No figure has more digits than its bounds support, and only 0 is shown as 0."""

import math
from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.figure import Figure
from quorumquake.harness.records.drill.table import Down

UNKNOWN: Final = "unknown"
# The states of ``Down`` that have no upper bound.
NO_FAILOVER: Final = frozendict({
    "until-repair": "not back while the fault lasted",
    "never": "not back after the repair",
})
FORCED: Final = "forced by the faults"  # the words for the state ``forced``


def seconds(least: float, most: float | None) -> str:
    """Format a time from its bounds: ``11.3 s``, ``11 s``, ``11 ±3 s``, ``< 0.5 s`` or, without ``most``, ``> 60 s``.

    Both bounds lie within one unit of the last digit, or within the stated distance.
    """
    if most is None:
        return f"> {_round_down(least, _digits(least))} s"
    middle = (least + most) / 2
    if least > 0:
        for digits in (1, 0):
            shown = round(middle, digits)
            if shown and round(max(shown - least, most - shown), 6) <= 10**-digits:
                return f"{shown:.{digits}f} s"
    if least < 1:
        return f"< {_round_up(max(most, 0.1), _digits(most))} s"
    return f"{round(middle)} \N{PLUS-MINUS SIGN}{_round_up(max(round(middle) - least, most - round(middle)), 0)} s"


def seconds_range(least: float, highest: Figure) -> str:
    """Format the range of a time over repeats, such as ``10-14 s`` or, without an upper bound, ``10-60+ s``."""
    if (most := highest.most) is None:
        return f"{_round_down(least, 0)}-{_round_down(highest.least, 0)}+ s"
    return f"{_round_down(least, _digits(most)) if least >= 0.1 else 0}-{_round_up(most, _digits(most))} s"


def bounds(least: float, most: float | None) -> str:
    """Say what the record proves of a time: ``11.2 to 11.7 s``."""
    if most is None:
        return f"at least {_round_down(least, 1)} s"
    low, high = _round_down(least, 2 if most - least < 0.1 else 1), _round_up(most, 2 if most - least < 0.1 else 1)
    if low == high:
        return f"{high} s"
    return f"{low} to {high} s" if float(low) else f"at most {high} s"


def _digits(value: float) -> int:
    return 1 if value < 10 else 0


def _round_down(value: float, digits: int) -> str:
    return f"{math.floor(round(value * 10**digits, 6)) / 10**digits:.{digits}f}"


def _round_up(value: float, digits: int) -> str:
    return f"{math.ceil(round(value * 10**digits, 6)) / 10**digits:.{digits}f}"


def latency(value: float) -> str:
    """Format seconds with two significant digits, or in whole units if there are more: ``8.4 ms``, ``1.2 s``."""
    amount, unit = (value * 1000, "ms") if value < 0.9995 else (value, "s")
    return f"{max(amount, 0.1):.{1 if amount < 9.95 else 0}f} {unit}"


def share(value: float) -> str:
    """Format a share in per cent. Only exactly 0 is ``0 %``, and only exactly 1 is ``100 %``."""
    if 0 < value < 0.001:
        return "< 0.1 %"
    if 0.99 < value < 1:
        return "> 99 %"
    return f"{value * 100:.{1 if 0 < value < 0.0995 else 0}f} %"


def forced_words(downs: Sequence[Down | None]) -> str:
    """Say how much of an outage the faults forced, given its figure in each run; empty if they forced none."""
    forced = [down for down in downs if down and down.state == "forced"]
    parts = [down.forced for down in forced if down.forced]
    if forced and len(downs) > 1:
        return f"{'partly ' if parts else ''}{FORCED} in {len(forced)} of {len(downs)} runs"
    if parts:
        return f"{seconds(parts[0].least, parts[0].most)} of it {FORCED}"
    return FORCED if forced else ""
