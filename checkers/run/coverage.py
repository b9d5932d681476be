"""Whether a run did enough for a valid verdict: a run that tried nothing proves nothing.

The same holds for ways to commit and to read. Client libraries fall back to others without an error, so what counts is
how transactions really committed, and which replicas really answered.
"""

import builtins
import itertools
import math
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from textwrap import shorten
from typing import Final, Literal

import msgspec
import numpy as np

from quorumquake.checkers.arrays import calls_of
from quorumquake.checkers.run.fault_proofs import FaultProofs
from quorumquake.checkers.run.stats import clients_work, outcomes
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import NEMESIS, OPEN_US, READ, WORKLOAD_ERROR, transactions_in
from quorumquake.harness.core.time import SECOND, merge_spans
from quorumquake.harness.core.user_errors import MISTAKES
from quorumquake.harness.core.verdict import Doubt, Verdict
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, OK_CODE
from quorumquake.harness.history.fault_table import OUTAGE, OUTAGE_KINDS
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_notes import count_request_faults
from quorumquake.harness.records.drill.disasters import DISASTER, SITE_LINK

LEAST_PER_S: Final = 2  # successful operations in the main phase, on average
MOST_INFO: Final = 0.2  # share of operations with an unknown outcome, which can hide anything
_FIRST_LOOK: Final = 200  # operations; most runs have an overlap among these


class Shown(msgspec.Struct):
    """What the clients did in a history, as far as ``Coverage`` asks. That of a long run is the sum of its epochs.

    Attributes:
        main: successful operations before the final phase.
        final: successful operations of the final phase.
        info: operations with an unknown outcome, except during outages.
        span: the times of the first and the last entry of the main phase.
        modes: how many transactions committed and read in each way.
        overlapped: whether two of them overlapped, if that is required.
        unfinished: why the final phase proves too little.
        mistake: the first error in the code of the workload.
        first_error: the first error of an operation with an unknown outcome.
    """

    main: int = 0
    final: int = 0
    operations: int = 0
    info: int = 0
    span: list[int] = []
    modes: dict[str, int] = {}
    overlapped: bool = False
    unfinished: str = ""
    mistake: str = ""
    first_error: str = ""

    def __add__(self, later: Shown) -> Shown:
        """Return the combined operation counts, time span and first errors of this part of a run and a ``later`` one.

        ``unfinished``, the reason why a final phase proves too little, is dropped: the checker ``epochs`` judges that.
        """
        times = [*self.span, *later.span]
        modes = Counter(self.modes) + Counter(later.modes)
        return Shown(
            self.main + later.main,
            self.final + later.final,
            self.operations + later.operations,
            self.info + later.info,
            [min(times), max(times)] if times else [],
            {mode: modes[mode] for mode in _MODES if modes[mode]},
            self.overlapped or later.overlapped,
            mistake=self.mistake or later.mistake,
            first_error=self.first_error or later.first_error,
        )


class Coverage:
    """Answers ``unknown`` if too few operations succeeded, or if faults are not proved to have been in force."""

    name = "coverage"

    def __init__(
        self,
        main: int,
        final: int = 0,
        faults: Mapping[str, Sequence[str]] | None = None,
        modes: Sequence[str] = (),
        limit_ns: float = math.inf,
        *,
        overlap: Literal["", "operations", "transactions"] = "",
        counts_modes: bool = False,
        optional: Collection[str] = (),
        named: Collection[str] | None = None,
        only_tried: bool = False,
    ) -> None:
        """Set the minimum.

        Args:
            main: successful operations before the final phase; a long run needs ``LEAST_PER_S``. 0: no minimum.
            final: successful operations of the final phase.
            faults: the kinds of each requested fault; at least one of them must be verified.
            modes: the requested ways to commit and to read; each of them must have happened.
            limit_ns: the time limit of the main phase. If it went on, it needs no more operations.
            overlap: two of these must have overlapped; otherwise the run says nothing on isolation.
            counts_modes: count the ways to commit and to read even if none is required.
            optional: those of ``faults`` that the user did not ask for; the verdict does not depend on them.
            named: the names that the user gave in ``--nemesis``. If given, they decide instead of ``optional``, and
                a few unverified faults leave the run valid.
            only_tried: ignore those of ``faults`` that the history lacks.
        """
        self._main = main
        self._final = final
        self._faults = faults or {}
        self._optional = optional
        self._named = named
        self._only_tried = only_tried
        self._modes = modes
        self._counts_modes = counts_modes or bool(modes)
        self._limit_ns = limit_ns
        self._overlap = overlap

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Measure the operations and faults of a history; return unknown if they prove too little, else valid."""
        del context
        return self.judge(self.measure(history), faults_of(history) if self._faults else [])

    def measure(self, history: History) -> Shown:
        """Return the clients' operation counts by phase, their time span, modes and overlap, and the first errors."""
        work = clients_work(history)
        ok = work & (history.type == OK_CODE)
        begin = begin_of_final_phase(history)
        main = int(ok[:begin].sum())
        final = int(ok[begin:].sum())
        counts = outcomes(history)
        times = history.time[:begin][work[:begin]]
        return Shown(
            main,
            final,
            operations=counts["ok"] + counts["fail"] + counts["info"],
            info=counts["info"] - (_unknown_in_outages(history) if OUTAGE in self._faults else 0),
            span=[int(times[0]), int(times[-1])] if len(times) else [],
            modes=modes_used(history) if self._counts_modes else {},
            overlapped=bool(main) and self._has_overlap(history, begin),
            unfinished=_unfinished(history, begin) if final >= self._final > 0 else "",
            mistake=_first_error(history, _is_mistake),
            first_error=_first_error(history),
        )

    def judge(self, shown: Shown, injected: Sequence[InjectedFault]) -> Verdict:
        """Return unknown, with the reasons, if the operations or the verified faults are too few; else valid."""
        main = shown.main
        final = shown.final
        modes = shown.modes
        mistake = shown.mistake
        length_ns = min(shown.span[1] - shown.span[0], self._limit_ns) if shown.span else 0
        length_ns -= _excused_ns(injected)
        least_main = max(self._main, int(length_ns) * LEAST_PER_S // SECOND) if self._main else 0
        share = round(shown.info / shown.operations, 6) if shown.operations else 0.0
        tried = {fault.kind for fault in injected}
        faults = {name: kinds for name, kinds in self._faults.items() if not self._only_tried or tried & {*kinds}}
        proofs = FaultProofs(injected, faults, self._optional, self._named)
        reasons: dict[str, Doubt] = {}
        if main < least_main:
            reasons[f"{main} successful operations in the main phase, at least {least_main} required"] = (
                Doubt.FEW_OPERATIONS
            )
        if final < self._final:
            reason = f"{final} successful operations in the final phase, at least {self._final} required"
            reasons[reason] = Doubt.FEW_FINAL_READS
        if shown.unfinished:
            reasons[shown.unfinished] = Doubt.FEW_FINAL_READS
        reasons |= dict.fromkeys(proofs.missing(), Doubt.FAULT_MISSED)
        if missing := modes_missed(modes, self._modes):
            reasons[f"requested, but never happened: {', '.join(missing)}"] = Doubt.NEVER_HAPPENED
        if mistake:
            reasons[f"the workload could not carry out an operation: {mistake}"] = Doubt.ERROR_IN_CODE
        if share > MOST_INFO:
            reason = f"{share:.0%} of the operations have an unknown outcome, at most {MOST_INFO:.0%} allowed"
            first = "" if mistake else shown.first_error
            reasons[f"{reason} (the first error: {first})" if first else reason] = Doubt.UNKNOWN_OUTCOMES
        if main and not shown.overlapped:
            reasons[_NO_OVERLAP + (_CONNECTIONS if self._overlap == "transactions" else "")] = Doubt.NO_OVERLAP
        reasons |= dict.fromkeys(proofs.doubts(), Doubt.FAULTS_UNVERIFIED)
        details = {"ok_main": main, "ok_final": final, "info_share": share, **proofs.details(), "modes": modes}
        if requests := count_request_faults(injected):
            details["requests"] = requests
        return Verdict(
            self.name,
            valid="unknown" if reasons else True,
            details=details,
            note="; ".join(reasons) or proofs.note(),
            shortfall=not mistake,
            doubts=list(dict.fromkeys(reasons.values())),
        )

    def _has_overlap(self, history: History, begin_of_final: int) -> bool:
        if self._overlap == "transactions":
            return transactions_overlapped(history)
        return not self._overlap or operations_overlapped(history, begin_of_final)


_NO_OVERLAP: Final = "no two transactions overlapped, so the run says nothing on isolation: raise --rate"
_CONNECTIONS: Final = ", or let the database accept several connections"
_MODES: Final = frozendict({
    "two-phase": "two-phase commit",
    "async": "async commit",
    "one-phase": "one-phase commit",
    "pipelined": "pipelined commit",
    "leader": "reads from leaders",
    "follower": "reads from followers",
    "stale": "stale reads",
    "safe-ts": "reads at a replica's safe timestamp",
})


def _outages(faults: Sequence[InjectedFault]) -> list[InjectedFault]:
    """Return the outages. A sound cluster may serve little during them, as under a leader with a slow disk."""
    return [fault for fault in faults if fault.kind in OUTAGE_KINDS and fault.verified]


def _excused_ns(faults: Sequence[InjectedFault]) -> int:
    """Return how long outages and disasters lasted. In DR Auto-Sync, writes also wait while the sites are apart."""
    of_disasters = [fault for fault in faults if fault.kind in (DISASTER, SITE_LINK) and fault.verified]
    spans = merge_spans((fault.start_ns, fault.end_ns) for fault in (*_outages(faults), *of_disasters))
    return sum(end - start for start, end in spans)


def _unknown_in_outages(history: History) -> int:
    """Count the operations with an unknown outcome that began during an outage."""
    calls = calls_of(history)
    began = history.time[calls.invoked[clients_work(history)[calls.invoked] & (calls.outcome == INFO_CODE)]]
    return sum(
        int(((outage.start_ns <= began) & (began < outage.end_ns)).sum()) for outage in _outages(faults_of(history))
    )


def modes_missed(used: Mapping[str, int], modes: Sequence[str]) -> list[str]:
    """Describe each of the commit and read ``modes`` that is missing from ``used``, the result of ``modes_used``."""
    return [_MODES[mode] for mode in modes if mode not in used]


def modes_used(history: History) -> dict[str, int]:
    """Count the successful transactions that committed in each way, and those with a read of each kind."""
    used: Counter[str | None] = Counter()
    for op in history.ops(OK_CODE):
        for notes in transactions_in(op):
            used.update({notes.get("committed_by"), *(served_as for _, served_as in notes.get("read_sources", ()))})
    return {mode: used[mode] for mode in _MODES if used[mode]}


def _first_error(history: History, is_wanted: Callable[[str], bool] = bool) -> str:
    """Return the text of the first error that left a client operation's outcome unknown; empty if there is none.

    Only errors count whose short name (``error_word``) passes ``is_wanted``.
    """
    for op in history.ops(INFO_CODE):
        if op.error and op.process != NEMESIS and is_wanted(str(op.error_word)):
            words = op.error if isinstance(op.error, list) else [op.error]
            return shorten(": ".join(map(str, words)), 200)
    return ""


def _is_mistake(word: str) -> bool:
    """Return whether an error comes from the workload, not from the cluster or the network."""
    kind = getattr(builtins, word, None)
    return word in ("unrecordable", WORKLOAD_ERROR) or (isinstance(kind, type) and issubclass(kind, MISTAKES))


def _unfinished(history: HistoryLike, begin_of_final: int) -> str:
    """Return why the final phase proves too little although some of its operations succeeded; empty if it does not.

    It repeats each operation until it succeeds. So if it gave up, it ends with attempts at one that never did.
    """
    calls = calls_of(history)
    calls = calls.where(clients_work(history)[calls.invoked] & (calls.invoked >= begin_of_final))
    ops = [history.op(at) for at in calls.invoked.tolist()]
    is_ok = (calls.outcome == OK_CODE).tolist()
    reads = [ok for op, ok in zip(ops, is_ok, strict=True) if op.f == READ]
    if reads and not any(reads):
        return "no read succeeded in the final phase"
    last = ops[-1]
    attempts = [ok for op, ok in zip(ops, is_ok, strict=True) if (op.f, op.value) == (last.f, last.value)]
    if len(attempts) > 1 and not any(attempts):
        index = history.number(last.index)
        return f"the final phase gave up its {last.f} (index {index}) after {len(attempts)} attempts"
    return ""


def begin_of_final_phase(history: HistoryLike) -> int:
    """Return the position of the first of the trailing invocations flagged as final; ``history.n`` if there is none.

    Reads that only verify commits after the run are ignored.
    """
    begin = history.n
    for position in np.flatnonzero(clients_work(history) & (history.type == INVOKE_CODE))[::-1].tolist():
        if not history.op(position).is_final:
            break
        begin = position
    return begin


def operations_overlapped(history: History, end: int) -> bool:
    """Return whether a transaction began while an operation that succeeded was under way, before the index ``end``.

    This is for clients that begin a transaction as soon as an operation is invoked. An operation that did not succeed
    was a transaction if it got a start timestamp.
    """
    calls = calls_of(history)
    calls = calls.where(clients_work(history)[calls.invoked] & (calls.completed >= 0) & (calls.invoked < end))
    ok = calls.where(calls.outcome == OK_CODE)
    if _any_inside(ok.invoked, ok.invoked, ok.completed):
        return True
    others = calls.completed[calls.outcome != OK_CODE].tolist()
    begun = [at for at in others if "start_ts" in (history.op(at).ext or {})]
    return _any_inside(history.pair[begun], ok.invoked, ok.completed)


def transactions_overlapped(history: History) -> bool:
    """Return whether the database confirmed the begin of a transaction while it worked on another one.

    This is for clients that may wait for a connection, so that operations overlap although transactions do not. A
    transaction that failed before its commit has no end: the database may have ended it long before its client knew.
    """
    times: list[list[int]] = []
    entries = (notes[OPEN_US] for op in history.ops() for notes in transactions_in(op) if OPEN_US in notes)
    while more := list(itertools.islice(entries, max(len(times), _FIRST_LOOK))):
        times += more
        whole = np.array([pair for pair in times if len(pair) == 2], np.int64).reshape(-1, 2)
        if _any_inside(np.array([pair[0] for pair in times], np.int64), whole[:, 0], whole[:, 1]):
            return True
    return False


def _any_inside(points: Longs, begins: Longs, ends: Longs) -> bool:
    """Return whether a point lies strictly between a begin and its end."""
    points = np.sort(points)
    return bool((np.searchsorted(points, ends, "left") > np.searchsorted(points, begins, "right")).any())
