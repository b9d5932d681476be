"""What TiKV promised at the moment of a disaster. If the record leaves that in doubt, the weaker promise counts."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from quorumquake.checkers.drill.attempts import NEVER
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.disaster_entries import Apart, State
from quorumquake.harness.records.drill.disasters import DISASTERS, STRICT_STATES

_TWO_SITES: Final = "https://docs.pingcap.com/tidb/stable/two-data-centers-in-one-city-deployment#disaster-recovery"
_SAFE_TS: Final = "https://docs.pingcap.com/tidb/stable/troubleshoot-stale-read"
_UNSAFE: Final = "https://docs.pingcap.com/tidb/stable/online-unsafe-recovery"
_CHECKPOINT: Final = "https://docs.pingcap.com/tidb/stable/br-log-architecture"
_NO_DETOUR_NS: Final = SECOND  # PD needs three ticks of 0.5 s to leave the strict states and return

Span = tuple[int, int]


class Promise(NamedTuple):
    """``keeps`` says what must be left: all that was acknowledged, exactly the commits up to ``point``, or nothing."""

    keeps: Literal["all", "point", "nothing"]
    sentence: str
    source: str
    point: int = 0


def promise_of(name: str, record: DrillRecord) -> Promise:
    """Return the promise for the disaster with this name, which has struck."""
    disaster, recovered = DISASTERS[name], record.recovered
    if not disaster.is_final:
        return Promise("all", "The first site has a majority, so TiKV promises to lose nothing.", _TWO_SITES)
    if recovered and recovered.origin == "checkpoint":
        sentence = "The log backup promises all commits up to its checkpoint, and none after it."
        return Promise("point", sentence, _CHECKPOINT, recovered.point)
    if recovered and recovered.origin == "survivors":
        sentence = "The survivors promise all commits up to their safe timestamp, and the flashback removes later ones."
        return Promise("point", sentence, _SAFE_TS, recovered.point)
    if not disaster.needs_sites:
        return Promise("nothing", "An unsafe recovery promises nothing about the data.", _UNSAFE)
    return _promise_of_state(record.states[-1] if record.states else None, record.started[name].time)


def _promise_of_state(last: State | None, started: int) -> Promise:
    """Return what PD's last known state promises.

    The state must have been read after the disaster had ``started`` and killed the clients. PD could have left an
    earlier state while payments were still acknowledged.
    """
    if last is None or last.time < started:
        return Promise("nothing", "PD's state at the disaster is not known, so no promise counts.", _TWO_SITES)
    if last.state in STRICT_STATES:
        return Promise("all", f"PD was in the state {last.state}, in which TiKV promises to lose nothing.", _TWO_SITES)
    return Promise("nothing", f"PD was in the state {printable(last.state, 20)}, which promises no data.", _TWO_SITES)


def strict_since(states: Sequence[State]) -> int:
    """Return when PD had returned to the strict states for the last time, at the latest; 0 if it never left them."""
    returns = (now.time for before, now in pairwise(states) if before.state not in STRICT_STATES)
    return max(returns, default=0)


def strict_until(states: Sequence[State]) -> int:
    """Return the last look at PD before it first left the strict states; ``NEVER`` if it did not leave them."""
    return next((each.since for each in states if each.state not in STRICT_STATES), NEVER)


def forbidden_spans(states: Sequence[State], links: Sequence[Apart]) -> list[Span]:
    """Return the times in which the sites were certainly apart, while PD's state certainly demanded both."""
    strict: list[Span] = []
    for before, now in pairwise(states):
        if before.state in STRICT_STATES:
            is_unbroken = now.number == before.number or (now.state in STRICT_STATES and _is_quick(now))
            _extend(strict, before.time, now.time if is_unbroken else now.since)
    apart: list[Span] = []
    for link, later in zip(links, [*links[1:], None], strict=False):
        if link.link != "up":
            _extend(apart, link.time, later.time if later else NEVER)
    common = ((max(one[0], other[0]), min(one[1], other[1])) for one in strict for other in apart)
    return [(begin, end) for begin, end in common if begin < end]


def _is_quick(change: State) -> bool:
    return change.time - change.since < _NO_DETOUR_NS


def _extend(spans: list[Span], begin: int, end: int) -> None:
    if spans and spans[-1][1] >= begin:
        spans[-1] = (spans[-1][0], end)
    else:
        spans.append((begin, end))
