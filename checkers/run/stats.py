"""Figures on a run: outcomes, latencies, errors, the longest outage, and how fast the clients recovered from faults."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from quorumquake.checkers.arrays import Calls, calls_of, distinct, f_code, grouped
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.figure import PERCENTILES, percentile
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import DUE, READBACK
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, INVOKE_CODE, OK_CODE, UNCOUNTED_FLAG
from quorumquake.harness.history.faults import InjectedFault, ThreadRecovery, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_notes import REQUEST_ROUND
from quorumquake.harness.records.drill.disasters import DISASTER

NOTABLE_NS: Final = SECOND  # shorter outages are not reported
_NEVER: Final = np.iinfo(np.int64).max
QUANTILES: Final = PERCENTILES | {"max": 1.0}
_ERRORS_READ: Final = 2000  # of a history with more errors, evenly spread: only the JSON lines hold them
OUTCOMES: Final = frozendict({"ok": OK_CODE, "fail": FAIL_CODE, "info": INFO_CODE})


class Stats:
    """Measures a run, in ``Verdict.details``, with times in ns. It makes no demands, so its verdict is always valid."""

    name = "stats"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return a valid verdict whose ``details`` hold the history's outcomes, latencies and availability."""
        del context
        details = {"operations": outcomes(history), "by_f": by_kind(history), "errors": count_errors(history)}
        return Verdict(self.name, valid=True, details=details | availability(history))


def availability(history: History, threads: int = 0) -> dict[str, Any]:
    """Return the longest outage, the share of the time without outages, and the recoveries from the faults.

    ``threads`` is the number of client threads; with 0, each process counts as one.
    """
    faults = faults_of(history)
    measure_recovery(faults, history, threads)
    longest = max(outages(history, ()), key=lambda outage: outage.length, default=None)
    return {
        "longest_outage": longest and {"begin_ns": longest.begin, "end_ns": longest.end},
        "served_share": served_share(history),
        "recoveries": [
            {"kind": fault.kind, "end_ns": fault.end_ns, "first_ns": found.first_ns, "last_ns": found.last_ns}
            for fault in faults
            if (found := fault.recovery)
        ],
    }


def outcomes(history: HistoryLike) -> dict[str, Any]:
    """Count the clients' operations by outcome; pending ones count as ``info``.

    Reads that only verify commits after the run are left out.
    """
    invocations, _, kinds = calls_of(history)
    return _counts(kinds[clients_work(history)[invocations]])


def by_kind(history: HistoryLike) -> dict[str, dict[str, Any]]:
    """Return for each kind of operation the outcomes, and ``latency_ns`` by outcome."""
    invocations, completions, kinds = _counted_calls(history)
    found = {}
    for code, name in enumerate(history.f_names):
        own = history.f[invocations] == code
        if own.any():
            done = own & (completions >= 0)
            took = history.time[completions[done]] - history.time[invocations[done]]
            found[name] = _counts(kinds[own]) | {"latency_ns": _latencies(took, kinds[done])}
    return found


def _counts(kinds: NDArray[Any]) -> dict[str, Any]:
    return with_info_share({name: int((kinds == code).sum()) for name, code in OUTCOMES.items()})


def with_info_share(counts: Mapping[str, int]) -> dict[str, Any]:
    """Return the number of operations with each outcome, and the share of those whose outcome is unknown."""
    found = {name: counts.get(name, 0) for name in OUTCOMES}
    return found | {"info_share": round(found["info"] / max(sum(found.values()), 1), 6)}


def _latencies(took: Longs, kinds: NDArray[Any]) -> dict[str, dict[str, int]]:
    found = {}
    for name, code in OUTCOMES.items():
        own = took[kinds == code]
        if len(own):
            found[name] = {key: int(percentile(own, share)) for key, share in QUANTILES.items()}
    return found


def count_errors(history: HistoryLike) -> dict[str, Any]:
    """Count the clients' errors by their short names, under the keys ``fail`` and ``info``.

    A long history is sampled: ``looked_at`` is the size of the sample, and ``of`` the number of all errors.
    """
    work = clients_work(history)
    at = np.flatnonzero(work & np.isin(history.type, (FAIL_CODE, INFO_CODE)) & (history.pair >= 0))
    picked = at[:: max(-(-len(at) // _ERRORS_READ), 1)]
    counts: dict[str, Counter[str]] = {"fail": Counter(), "info": Counter()}
    for index in picked.tolist():
        op = history.op(index)
        counts.setdefault(op.type, Counter())[str(op.error_word)] += 1
    return {"looked_at": len(picked), "of": len(at)} | {kind: dict(c.most_common()) for kind, c in counts.items()}


class Outage(msgspec.Struct, frozen=True):
    """A time in which operations were tried and none succeeded, in ns since the start of the run.

    Attributes:
        begin: the last success before it, or the first invocation after a time without operations.
        end: the next success, or the last completion before a time without operations.
        faults: those in force at any time in it.
        last: if no fault was in force when it began, the last one that had ended before; None if there was none.
    """

    begin: int
    end: int
    faults: tuple[InjectedFault, ...]
    last: InjectedFault | None

    @property
    def length(self) -> int:
        """Length in ns."""
        return self.end - self.begin


def clients_work(history: HistoryLike) -> Mask:
    """Mark the entries of the clients, without the uncounted reads and those that read commits back after the run."""
    return _counted(history) & (history.process >= 0) & (history.f != f_code(history, READBACK))


def _counted(history: HistoryLike) -> Mask:
    flags = history.fields.get("flags")
    return np.ones(history.n, bool) if flags is None else flags & UNCOUNTED_FLAG == 0


def _counted_calls(history: HistoryLike) -> Calls:
    calls = calls_of(history)
    return calls.where(_counted(history)[calls.invoked])


def outages(history: HistoryLike, faults: Sequence[InjectedFault]) -> list[Outage]:
    """Return the longest outage and all others of more than ``NOTABLE_NS``, in order."""
    begins, ends = _between_successes(history)
    if not len(begins):
        return []
    lengths = ends - begins
    found = np.union1d(np.flatnonzero(lengths > NOTABLE_NS), np.argmax(lengths))
    return with_causes(zip(begins[found].tolist(), ends[found].tolist(), strict=True), faults)


def served_share(history: HistoryLike) -> float | None:
    """Return the share of the time without outages of more than ``NOTABLE_NS``; None if no time passed.

    Only time in which operations were tried counts.
    """
    begins, ends = _between_successes(history)
    lengths = ends - begins
    return 1.0 - float(lengths[lengths > NOTABLE_NS].sum() / lengths.sum()) if len(lengths) else None


def _between_successes(history: HistoryLike) -> tuple[Longs, Longs]:
    """Return the begins and ends of the times between two successes, without those in which nothing was tried.

    Clients pause between operations, so only a pause of all of them for more than ``NOTABLE_NS`` counts as such a time.
    """
    work = clients_work(history)
    times, kinds = history.time[work], history.type[work]
    begins, ends = _idle_times(times, kinds)
    is_idle = ~_has_disaster(history, begins, ends)
    marks = distinct(np.concatenate((times[:1], times[kinds == OK_CODE], begins[is_idle], ends[is_idle], times[-1:])))
    tried = ~np.isin(marks[:-1], begins[is_idle])
    return marks[:-1][tried], marks[1:][tried]


def _idle_times(times: Longs, kinds: NDArray[np.integer]) -> tuple[Longs, Longs]:
    open_after = np.cumsum(np.where(kinds == INVOKE_CODE, 1, -1))  # the operations under way after each entry
    idle = np.flatnonzero((open_after[:-1] == 0) & (np.diff(times) > NOTABLE_NS))
    return times[idle], times[idle + 1]


def _has_disaster(history: HistoryLike, begins: Longs, ends: Longs) -> Mask:
    """Mark the idle times in which the clients waited for a forced recovery. They are outages all the same."""
    struck = history.time[history.f == f_code(history, f"start-{DISASTER}")]
    return np.searchsorted(struck, begins) < np.searchsorted(struck, ends)


def forced_recoveries(history: HistoryLike) -> list[tuple[int, int]]:
    """Return the times in which no client ran, because a disaster had killed them."""
    if f"start-{DISASTER}" not in history.f_names:
        return []
    work = clients_work(history)
    begins, ends = _idle_times(history.time[work], history.type[work])
    is_forced = _has_disaster(history, begins, ends)
    return list(zip(begins[is_forced].tolist(), ends[is_forced].tolist(), strict=True))


def with_causes(spans: Iterable[tuple[int, int]], faults: Sequence[InjectedFault]) -> list[Outage]:
    """Return an outage for each (begin, end) in ``spans``, with the faults that overlap it.

    If no fault was active when an outage began, it also gets the last fault that had ended.
    """
    faults = [fault for fault in faults if fault.error is None]
    starts, ends = np.array([(fault.start_ns, fault.end_ns) for fault in faults], np.int64).reshape(-1, 2).T

    def outage(begin: int, end: int) -> Outage:
        active = np.flatnonzero((starts <= end) & (ends >= begin))
        ended = np.flatnonzero(ends < begin)
        last = faults[ended[np.argmax(ends[ended])]] if len(ended) and (starts[active] > begin).all() else None
        return Outage(begin, end, tuple(faults[at] for at in active.tolist()), last)

    return [outage(*span) for span in spans]


def measure_recovery(faults: Sequence[InjectedFault], history: HistoryLike, threads: int = 0) -> None:
    """Set ``recovery`` of each fault that was in force and ended.

    Process ``p`` belongs to the client thread ``p % threads``. If ``threads`` is 0, each process counts as a thread.
    """
    # Rounds of disturbed requests end in the middle of other faults, which would be blamed on them.
    ended = [fault for fault in faults if fault.healed and fault.error is None and fault.kind != REQUEST_ROUND]
    ends = np.array([fault.end_ns for fault in ended], np.int64)
    times: list[list[tuple[int, int | None]]] = [[] for _ in ended]  # for each fault: (thread, time until its success)
    if ended:
        for thread, invoked, succeeded in _by_thread(history, threads):
            earliest = np.minimum.accumulate(succeeded[::-1])[
                ::-1
            ]  # success of the operations invoked at or after each
            for number, place in enumerate(np.searchsorted(invoked, ends).tolist()):
                if place < len(invoked):
                    at = int(earliest[place])
                    times[number].append((thread, at - int(ends[number]) if at < _NEVER else None))
    for fault, found in zip(ended, times, strict=True):
        fault.recovery = _recovery(found)


def _by_thread(history: HistoryLike, threads: int) -> list[tuple[int, Longs, Longs]]:
    """Return (thread, invocation times, success times) per client thread; ``_NEVER`` stands for no success.

    Process ``p`` belongs to thread ``p % threads``. If ``threads`` is 0, each process is a thread. At a fixed rate,
    all count as one: most of them wait in reserve, and would seem to recover only when they are next needed.
    """
    invoked, completed, outcome = _counted_calls(history)
    # The outline of a long run has no values, and no fixed rate either.
    first = history.op(int(invoked[0])).value if len(invoked) and isinstance(history, History) else None
    if isinstance(first, dict) and DUE in first:
        threads = 1
    succeeded = np.where(outcome == OK_CODE, history.time[completed], _NEVER)
    thread = history.process[invoked] % threads if threads > 0 else history.process[invoked]
    parts = grouped(np.arange(len(thread)), thread)
    return [(int(thread[part[0]]), history.time[invoked[part]], succeeded[part]) for part in parts]


def _recovery(found: Sequence[tuple[int, int | None]]) -> ThreadRecovery:
    recovered = sorted((took, thread) for thread, took in found if took is not None)
    if not recovered:
        return ThreadRecovery(None, None, None, None, 0, len(found))
    last = recovered[-1][0]
    return ThreadRecovery(
        first_ns=recovered[0][0],
        median_ns=int(percentile([took for took, _ in recovered], 0.5)),
        last_ns=last,
        last_thread=min(thread for took, thread in recovered if took == last),
        recovered=len(recovered),
        failed=len(found) - len(recovered),
    )
