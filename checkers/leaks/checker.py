"""Decides from the readings of idle stores which resources (holdings) they have released, and which have leaked.

One reading of zero proves that a store has released a holding. A leak needs many readings over a whole bound, because a
store's own work can take a snapshot or a command at any time.
"""

import itertools
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, Literal, NamedTuple

from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.text import duration, length, listed, printable
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.leaks import HOLDINGS, NO_GAUGE, REPLICAS, SNAPSHOTS, Entry, Idle, Leaks, Reading
from quorumquake.harness.records.usage import MEASURES, Usage

FEWEST_READINGS: Final = 5
NOT_IDLE: Final = "the run did not end with a settled cluster"


class Standing(NamedTuple):
    """What the readings of one store say about one holding.

    Attributes:
        state: ``open`` if later readings may decide, and ``unseen`` if the last reading lacks the holding.
        why: why it is open or unseen, as a phrase.
        kept: the last readings, which prove a leak.
    """

    state: Literal["released", "leaked", "open", "unseen"]
    why: str = ""
    kept: Sequence[Reading] = ()


def standing_of(holding: str, readings: Sequence[Reading], bound_ms: int) -> Standing:
    """Judge one holding by the readings of one store, of which there is at least one."""
    last = readings[-1]
    if any(reading.held.get(holding, 1) <= 0 for reading in readings):
        return Standing("released")
    if holding not in last.held:
        return Standing("unseen", last.unseen.get(holding, "the record lacks it"))
    kept = _kept_since(holding, readings)
    span_ns = last.time - kept[0].time
    if span_ns < bound_ms * MILLISECOND or len(kept) < FEWEST_READINGS:
        return Standing("open", f"the run ended before its bound of {length(bound_ms * MILLISECOND)}")
    if holding == SNAPSHOTS and 2 * (last.oldest_s - kept[0].oldest_s) * SECOND < span_ns:
        return Standing("open", "no snapshot was old")  # they are different ones, or the gauges are stale
    if holding == REPLICAS and not last.named.get(holding):
        return Standing("open", "the store's status port showed no such replica")
    return Standing("leaked", kept=kept)


def _kept_since(holding: str, readings: Sequence[Reading]) -> list[Reading]:
    """Return the last readings in a row that have the same process, and no sign of a release.

    A larger earlier amount is such a sign, except for snapshots. If the holding follows regions, these must be the
    same.
    """
    last = readings[-1]

    def is_alike(reading: Reading) -> bool:
        has_same_regions = reading.regions == last.regions or not HOLDINGS[holding].follows_regions
        is_draining = holding != SNAPSHOTS and reading.held[holding] > last.held[holding]
        return reading.process == last.process and has_same_regions and not is_draining

    measured = [reading for reading in readings if holding in reading.held]
    return list(itertools.takewhile(is_alike, reversed(measured)))[::-1]


def judge_leaks(entries: Iterable[Entry]) -> Leaks:
    """Return the leaks in the entries of ``usage.jsonl``, what else was judged, and the highest usage."""
    leaks = Leaks()
    bounds_ms: dict[str, int] = {}
    by_node: defaultdict[str, list[Reading]] = defaultdict(list)
    for entry in entries:
        if isinstance(entry, Usage):
            measured = {name: amount for name in MEASURES if (amount := getattr(entry, name)) is not None}
            leaks.peaks |= {name: max(amount, leaks.peaks.get(name, 0)) for name, amount in measured.items()}
        elif isinstance(entry, Idle):
            bounds_ms = entry.bounds_ms
        else:
            by_node[entry.node].append(entry)
    for holding in HOLDINGS:
        if holding not in bounds_ms or not by_node:
            leaks.not_judged[holding] = NOT_IDLE
            continue
        standings = {node: standing_of(holding, by_node[node], bounds_ms[holding]) for node in sorted(by_node)}
        if released := [node for node, standing in standings.items() if standing.state == "released"]:
            leaks.released[holding] = released
        if leaked := [standing.kept for standing in standings.values() if standing.state == "leaked"]:
            leaks.found.append(_leak(holding, leaked, bounds_ms[holding]))
        if reasons := _reasons(standings):
            leaks.not_judged[holding] = reasons
        if all(standing.why == NO_GAUGE for standing in standings.values()):
            leaks.without_gauge.append(holding)
    return leaks


def _reasons(standings: dict[str, Standing]) -> str:
    nodes = group_pairs((standing.why, node) for node, standing in standings.items() if standing.why)
    return printable("; ".join(f"{listed(names)}: {why}" for why, names in nodes.items()), 600)


def _leak(holding: str, of_stores: Sequence[Sequence[Reading]], bound_ms: int) -> Anomaly:
    name, noun, _ = HOLDINGS[holding]
    sentences = [f"{name}: an idle store keeps {noun}."]
    for kept in of_stores:
        last = kept[-1]
        named = f": {', '.join(last.named[holding])}" if last.named.get(holding) else ""
        oldest = f"; the oldest is {last.oldest_s:,} s old" if holding == SNAPSHOTS else ""
        span = duration(last.time - kept[0].time)
        amount = f"{last.held[holding]:,} after {span}{oldest}{named}"
        sentences.append(printable(f"The store {last.node} still had {amount}.", 600))
    sentences.append(f"All faults and clients had ended, and the bound is {duration(bound_ms * MILLISECOND)}.")
    return Anomaly(name, [], " ".join(sentences))
