"""For how long nodes have been down, and when that endangers their data.

TiDB Operator v1 deletes a member of PD with its volume if it has not seen it healthy for 5 minutes. It looks only every
30 s, so outages with short gaps between them can count as one.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

DOWN_S: Final = 120.0  # of any node without a gap, before the run ends
REST_S: Final = 60.0  # of health, which the Operator is sure to see
SPARED_S: Final = 90.0  # since a member's first outage without such a rest, before it gets no more faults
UNRESTED_S: Final = SPARED_S + DOWN_S  # the same, before the run ends
PD: Final = "PD"  # is down if no member answers, so that the Operator sees none as healthy


class DownTimes:
    """Follows the outages of all nodes. ``members`` are those of PD, and all times are in seconds."""

    def __init__(self, members: Collection[str]) -> None:
        self._members = members
        self._down_since: dict[str, float] = {}
        self._unrested: dict[str, tuple[float, float]] = {}  # when a member was down first, and last

    def note(self, down: Collection[str], now: float) -> str:
        """Take note of the nodes that are down now; return why the run must end, or an empty text."""
        self._down_since = {name: self._down_since.get(name, now) for name in down}
        self._unrested = {name: times for name, times in self._unrested.items() if now - times[1] < REST_S}
        for name in self._members:
            if name in down or (PD in down and name in self._unrested):
                self._unrested[name] = (self._unrested.get(name, (now, now))[0], now)
        reasons = [f"{name} was down for {DOWN_S:g} s" for name, at in self._down_since.items() if now - at >= DOWN_S]
        reasons += [
            f"{name} was down again and again for {UNRESTED_S:g} s"
            for name, (first, last) in self._unrested.items()
            if name in down and last - first >= UNRESTED_S
        ]
        return next(iter(reasons), "")

    def why_spared(self, name: str, now: float) -> str:
        """Return why no fault may hit this node now; empty if one may."""
        if name in self._unrested and now - self._unrested[name][0] >= SPARED_S:
            return f"{name} must first be healthy for {REST_S:g} s, or TiDB Operator may delete it"
        return ""
