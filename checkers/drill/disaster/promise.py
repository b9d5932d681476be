"""What TiKV promised at the moment of a disaster. If the record is unclear, the weaker promise applies."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.outages.regions import NEVER
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.disaster_entries import Apart, State
from quorumquake.harness.records.drill.disasters import DISASTERS, STRICT_STATES

_TWO_SITES: Final = "https://docs.pingcap.com/tidb/stable/two-data-centers-in-one-city-deployment#disaster-recovery"
_SAFE_TS: Final = "https://docs.pingcap.com/tidb/stable/troubleshoot-stale-read"
_UNSAFE: Final = "https://docs.pingcap.com/tidb/stable/online-unsafe-recovery"
_CHECKPOINT: Final = "https://docs.pingcap.com/tidb/stable/br-log-architecture"
# PD needs three ticks of 0.5 s to leave the strict states and return, so a shorter gap between polls cannot hide that.
_SAFE_POLL_GAP_NS: Final = SECOND

Span = tuple[int, int]


class Promise(NamedTuple):
    """Which transfers must survive a disaster.

    Attributes:
        keeps: ``all`` acknowledged transfers, exactly the commits up to the timestamp ``point``, or ``nothing``.
        sentence: the promise in words, for the report.
        source: the address of TiKV's documentation of the promise.
    """

    keeps: Literal["all", "point", "nothing"]
    sentence: str
    source: str
    point: int = 0


def promise_of(name: str, record: DrillRecord) -> Promise:
    """Return the promise for the disaster with this name. The disaster must have taken place."""
    disaster, recovered = DISASTERS[name], record.recovered
    if not disaster.is_final:
        return Promise("all", "The first site has a majority, so TiKV must lose nothing.", _TWO_SITES)
    if recovered and recovered.origin == "checkpoint":
        sentence = "The log backup guarantees all commits up to its checkpoint, and none after it."
        return Promise("point", sentence, _CHECKPOINT, recovered.point)
    if recovered and recovered.origin == "survivors":
        sentence = "The survivors guarantee all commits up to their safe timestamp; the flashback removes later ones."
        return Promise("point", sentence, _SAFE_TS, recovered.point)
    if not disaster.needs_sites:
        return Promise("nothing", "An unsafe recovery guarantees nothing about the data.", _UNSAFE)
    return _promise_of_state(record.states[-1] if record.states else None, record.started[name].time)


def _promise_of_state(last: State | None, started: int) -> Promise:
    """Return what PD's last known state promises.

    The state must have been read after the disaster had ``started`` and killed the clients. An earlier poll proves
    nothing, because PD could have changed its state afterwards while the stores still acknowledged payments.
    """
    if last is None or last.time < started:
        return Promise("nothing", "PD's state at the disaster is not known, so no guarantee counts.", _TWO_SITES)
    if last.state in STRICT_STATES:
        return Promise("all", f"PD was in the state {last.state}, in which TiKV must lose nothing.", _TWO_SITES)
    return Promise("nothing", f"PD was in the state {printable(last.state, 20)}, which guarantees no data.", _TWO_SITES)


def strict_since(states: Sequence[State]) -> int:
    """Return the time of the poll that saw PD's last return to the strict states; 0 if PD never left them."""
    returns = (now.time for before, now in pairwise(states) if before.state not in STRICT_STATES)
    return max(returns, default=0)


def strict_until(states: Sequence[State]) -> int:
    """Return the time of the last poll before PD first left the strict states; ``NEVER`` if PD never left them."""
    return next((change.since for change in states if change.state not in STRICT_STATES), NEVER)


def forbidden_spans(states: Sequence[State], links: Sequence[Apart]) -> list[Span]:
    """Return the spans in which no write may succeed: the sites were apart, and PD's state required both sites."""
    strict: list[Span] = []
    for before, now in pairwise(states):
        if before.state in STRICT_STATES:
            is_unbroken = now.number == before.number or (now.state in STRICT_STATES and _has_short_poll_gap(now))
            _extend(strict, before.time, now.time if is_unbroken else now.since)
    apart: list[Span] = []
    for link, later in zip(links, [*links[1:], None], strict=False):
        if link.link != "up":
            _extend(apart, link.time, later.time if later else NEVER)
    common = ((max(span[0], outage[0]), min(span[1], outage[1])) for span in strict for outage in apart)
    return [(begin, end) for begin, end in common if begin < end]


def _has_short_poll_gap(change: State) -> bool:
    return change.time - change.since < _SAFE_POLL_GAP_NS


def _extend(spans: list[Span], begin: int, end: int) -> None:
    if spans and spans[-1][1] >= begin:
        spans[-1] = (spans[-1][0], end)
    else:
        spans.append((begin, end))
