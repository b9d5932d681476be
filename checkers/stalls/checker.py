"""The checker of stalls, which reads ``probes.jsonl``. Stored results name it ``progress``."""

import itertools
from collections.abc import Iterator
from typing import Any, Final, cast

from quorumquake.checkers.client_library import VERDICTS
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.stalls.explain import describe_look, describe_probes, explain, facts_of, name_of, summary_of
from quorumquake.checkers.stalls.sweeps import Stall, StallFinder
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.record import Entries, UnusableRecord
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.stalls.probes import (
    PROBES,
    WITHOUT_WRITE,
    Begin,
    Comparison,
    End,
    Entry,
    FirstLook,
    ReplicaRecords,
    Sweep,
)

NAME: Final = "progress"
PROBING: Final = (NAME, "settling")  # the checkers that judge probes
DIVERGED: Final = "diverged-records"
UNJUDGED: Final = "unjudged"  # in the details: the probes of the first look that have no verdict
_OF_LIBRARY: Final = "stalled-library"
_MOST_VOTERS: Final = 12  # the search for a majority is exponential in them
FOREIGN: Final = "the run did not create this cluster, so it knows neither its timers nor all its faults"
MOST_ROWS: Final = 24
MOST_SPANS: Final = 200  # of a row
_GAP_NS: Final = 3 * SECOND  # a longer time without a probe stays empty

Span = list[int]  # its start and its end


class StallChecker:
    """Reports stalls, and replicas whose records differ."""

    name = NAME

    def __init__(self, record: Entries[Entry]) -> None:
        self._record = record

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge the record up to its end, or up to a damaged line."""
        entries = self._entries()
        begin = next(entries)
        if not isinstance(begin, Begin):
            reason = begin.failure if isinstance(begin, End) else ""
            return Verdict(NAME, "unknown", note=reason or f"{PROBES.name} lacks its first line")
        finder = StallFinder(begin.bound_ms * MILLISECOND)
        availability = Availability()
        found = FoundAnomalies()
        look = None
        while not isinstance(entry := next(entries), End):
            if isinstance(entry, Sweep):
                finder.add(entry)
                availability.add(entry)
            elif isinstance(entry, Comparison):
                add_difference(found, entry)
            look = entry if isinstance(entry, FirstLook) else look

        doubts = [entry.failure] if entry.failure else []
        faults = faults_of(cast("History", history))
        of_library = VERDICTS[context.client_anomalies]
        for stall in _without_repeats(finder.found()):
            if stall.last.kind == "library" and of_library is True:
                continue
            if stall.proof is None or not begin.knows_faults:
                doubts.append(f"{summary_of(stall)}, but {stall.doubt if begin.knows_faults else FOREIGN}")
            else:
                text = explain(stall, faults)
                found.add_timed(name_of(stall), text, stall.start, stall.end, facts=facts_of(stall))
        doubts += _doubts_of(look)

        details = availability.details() | {"bound_ms": begin.bound_ms, "bound": begin.timers.describe()}
        if not any(row["region"] and row["served"] for row in details["availability"]):
            doubts.append("no region served a probe")
        details[MEASURED] = (
            f"{count(details['regions'], 'region')} probed; the probes' longest outage was "
            f"{details['longest_outage_ns'] / SECOND:.0f} s, the bound for stalls {begin.bound_ms / 1000:g} s"
        )
        details |= _with_look(details[MEASURED], look)
        verdict = found.verdict(NAME, doubts[0] if doubts else "", details=details)
        if set(found.counts) == {_OF_LIBRARY}:
            verdict.valid = of_library
            verdict.note = verdict.note or "the client library stalled, and not TiKV"
        return verdict

    def _entries(self) -> Iterator[Entry]:
        """Yield the entries. If they end early, yield an ``End`` that says why."""
        time = 0
        try:
            for entry in self._record:
                if isinstance(entry, Sweep):
                    if why := _why_implausible(entry, time):
                        raise self._record.damage(why)
                    time = entry.end
                yield entry
        except UnusableRecord as error:
            yield End(str(error))
        else:
            yield End(f"{PROBES.name} ends before the probes did")


def _doubts_of(look: FirstLook | None) -> list[str]:
    undecided = describe_probes(look.undecided) if look else ""
    return [f"probes without a write neither passed nor proved a stall: {undecided}"] if undecided else []


def _with_look(measured: str, look: FirstLook | None) -> dict[str, str]:
    return {MEASURED: f"{measured}; {describe_look(look)}", UNJUDGED: describe_probes(look.unjudged)} if look else {}


def _without_repeats(stalls: list[Stall]) -> Iterator[Stall]:
    """Yield the stalls, except each stall of the first look that a later stall of the writing probes explains."""
    with_writes = [stall for stall in stalls if stall.proof and stall.last.kind not in WITHOUT_WRITE]
    for stall in stalls:
        later = (other.last for other in with_writes if other.end > stall.end and stall.last.kind in WITHOUT_WRITE)
        if not any(
            attempt.region == stall.last.region or attempt.kind in ("timestamps", "region") for attempt in later
        ):
            yield stall


def comparable(comparison: Comparison) -> Iterator[tuple[str, str]]:
    """Yield the pairs of stores whose replicas had the same applied index, before and after their scans."""
    applied = {
        store: records.applied for store, records in comparison.replicas.items() if isinstance(records, ReplicaRecords)
    }
    return ((a, b) for a, b in itertools.combinations(sorted(applied), 2) if len({*applied[a], *applied[b]}) == 1)


def add_difference(found: FoundAnomalies, comparison: Comparison) -> None:
    """Add an anomaly for the first key in which comparable replicas differ, if there is one."""
    for a, b in comparable(comparison):
        first, second = (cast("ReplicaRecords", comparison.replicas[store]) for store in (a, b))
        for key in sorted(first.keys | second.keys):
            if first.keys.get(key) != second.keys.get(key):
                of_a, of_b = (printable(records.keys.get(key, "nothing"), 200) for records in (first, second))
                text = (
                    f"the replicas of region {comparison.region} on {a} and {b} have both applied index "
                    f"{first.applied[0]}, but differ in key {printable(key)} above the safe point "
                    f"{comparison.safe_point}: {a} has {of_a}; {b} has {of_b}."
                )
                facts = Facts(
                    nodes=(a, b), regions=(comparison.region,), stored_keys=(key,), timestamps=(comparison.safe_point,)
                )
                found.add_timed(DIVERGED, text, comparison.time, comparison.time, facts=facts)
                return


def _why_implausible(sweep: Sweep, last_end: int) -> str:
    if not last_end <= sweep.start <= sweep.end:  # a repeated line must not count twice
        return "its time goes back"
    if any(len({node for voters in attempt.voters for node in voters}) > _MOST_VOTERS for attempt in sweep.attempts):
        return f"a region has more than {_MOST_VOTERS} voters"
    return ""


class Availability:
    """Joins the attempts of consecutive sweeps into spans when a region served or failed. They decide no verdict."""

    def __init__(self) -> None:
        self._spans: dict[int, list[tuple[bool, Span]]] = {}  # by region; 0 is PD

    def add(self, sweep: Sweep) -> None:
        """Add the next sweep. Skip the probes that had an outdated route."""
        for attempt in sweep.attempts:
            if attempt.kind in ("timestamps", "region") and not attempt.mark:
                spans = self._spans.setdefault(attempt.region, [])
                served = not attempt.error
                if spans and spans[-1][0] == served and sweep.start - spans[-1][1][1] < _GAP_NS:
                    spans[-1][1][1] = sweep.end
                else:
                    spans.append((served, [sweep.start, sweep.end]))

    def details(self) -> dict[str, Any]:
        """Return the number of regions, the longest outage, and rows for PD and the regions with the longest ones."""
        outages = {region: max(map(_length, self._of(region, served=False)), default=0) for region in self._spans}
        shown = sorted(outages, key=lambda region: (region != 0, -outages[region]))[:MOST_ROWS]
        rows = [
            {"region": region, "served": self._of(region, served=True), "failed": self._of(region, served=False)}
            for region in sorted(shown)
        ]
        return {
            "regions": len(outages.keys() - {0}),
            "longest_outage_ns": max(outages.values(), default=0),
            "availability": rows,
        }

    def _of(self, region: int, *, served: bool) -> list[Span]:
        spans = [span for has_served, span in self._spans[region] if has_served == served]
        return sorted(sorted(spans, key=_length)[-MOST_SPANS:])


def _length(span: Span) -> int:
    return span[1] - span[0]
