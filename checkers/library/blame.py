"""Takes the anomalies that a proven mistake of the library can explain out of the verdicts on TiKV.

A false failure, a wrong result or a crash explains no wrong data: its operation is ``info`` or has failed, and the
history is still true. A torn transaction explains the anomalies whose proof needs it. Where a proof does not name the
writers, as that of a wrong total, it explains all later ones. A corrupt write explains all later anomalies of the data.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.bank.half_commits import UNEXPLAINED
from quorumquake.checkers.client_library import CLIENT_ERRORS, CLIENT_LIBRARY, VERDICTS
from quorumquake.checkers.known import are_allowed
from quorumquake.checkers.library.mistakes import TAP, NotedMistake
from quorumquake.checkers.run.recovery import OF_REPLICAS
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, READ, READBACK, STALE_READ, transactions_in
from quorumquake.harness.core.verdict import Anomaly, Doubt, Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INVOKE_CODE
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.library import UNWATCHED, Mistake
from quorumquake.harness.records.results import Results

CLIENT_DAMAGE: Final = "client-damage"  # the name of an anomaly that the library can have caused
_EXCUSED: Final = "the client's mistakes can explain its anomalies, which may hide others"
_SPOILED: Final = "the client proxy has rejected results by mistake, which can explain the slow recovery"
_KILLED: Final = "a client ended during a transaction, and what the client proxy had seen of it is lost"

# No write of the workload can cause these.
_NEVER_OF_CLIENT: Final = frozenset(
    ("server-crash", "unreadable-data", "upgrade-failed", "misplaced-replica", "cold-key-changed",
     "stalled-timestamps", "stalled-region", "stalled-replica", "diverged-records", "serving-removed-replica",
     "stalled-agreement", "stalled-read", "verify-failed")
)  # fmt: skip
# The checkers and anomalies whose proofs name each transaction that they assume to be atomic.
_NAME_WRITERS: Final = frozenset(
    ("strict-serializability", "snapshots", "scans", "values", "settling", "half-commit", "corrupt",
     "feed-missing-write", "feed-phantom-write", "feed-wrong-write")
)  # fmt: skip
_SLOW_RECOVERY: Final = "slow-recovery"


class _Cause(NamedTuple):
    """A mistake, the invocations of the operations that it may have harmed, and when the first of them began."""

    mistake: Mistake
    victims: frozenset[int]
    since_ns: int


class Causes:
    """The mistakes that can explain anomalies of one history.

    Args:
        history: the history.
        noted: the mistakes that it has noted.
        elsewhere: those of other histories of a long run. A client may harm a transaction of another epoch.
        is_whole: whether its checkers judge the data of all epochs.
        spoiled: the invocations of the operations that lost their result to a withdrawn accusation.
    """

    def __init__(
        self,
        history: History,
        noted: Sequence[NotedMistake],
        elsewhere: Sequence[Mistake],
        *,
        is_whole: bool,
        spoiled: Sequence[int],
    ) -> None:
        by_start, self._untold = _writers(history)
        self._history = history
        self._noted = noted
        self._spoiled = spoiled
        self._causes: list[_Cause] = []
        for invoked, mistake in noted:
            if mistake.harm == "none":
                continue
            if mistake.start_ts in by_start:
                self._add(mistake, by_start[mistake.start_ts])
            else:
                self._causes.append(_Cause(mistake, frozenset([invoked]), 0))
        for mistake in elsewhere:
            if mistake.harm != "none" and (is_whole or self._untold or mistake.start_ts in by_start):
                self._add(mistake, by_start.get(mistake.start_ts, set()))

    def _add(self, mistake: Mistake, victims: set[int]) -> None:
        history = self._history
        has_failed = {int(history.type[history.pair[victim]]) for victim in victims} == {FAIL_CODE}
        if not (mistake.harm == "undone" and has_failed):
            since_ns = int(history.time[min(victims)]) if victims else 0
            self._causes.append(_Cause(mistake, frozenset(victims), since_ns))

    def find(self, checker: str, anomaly: Anomaly) -> Mistake | None:
        """Return a mistake that can explain an anomaly of this checker; None if there is none."""
        if anomaly.name == _SLOW_RECOVERY:
            return self._obstacle(anomaly)
        if anomaly.name in _NEVER_OF_CLIENT or not self._causes:
            return None
        for mistake, victims, _ in self._causes:
            is_named = mistake.start_ts and mistake.start_ts in anomaly.about.all_timestamps
            if is_named or not victims.isdisjoint(anomaly.ops):
                return mistake
        if not self._untold.isdisjoint(anomaly.ops):  # a killed client may have made the same mistake, without a note
            return self._causes[0].mistake
        names_writers = _names_writers(checker, anomaly)
        for mistake, _, since_ns in self._causes:
            if (mistake.harm == "corrupt" or not names_writers) and _may_follow(anomaly, since_ns):
                return mistake
        return None

    def may_lack_note(self, checker: str, anomaly: Anomaly) -> bool:
        """Return whether an anomaly can come from a transaction whose client was killed before it noted a mistake."""
        if anomaly.name in (*_NEVER_OF_CLIENT, _SLOW_RECOVERY) or not self._untold:
            return False
        if _names_writers(checker, anomaly):
            return not self._untold.isdisjoint(anomaly.ops)
        return _may_follow(anomaly, int(self._history.time[min(self._untold)]))

    def _obstacle(self, anomaly: Anomaly) -> Mistake | None:
        """Return a mistake that made an operation fail after the last fault, if the anomaly is about operations."""
        slowing = self._slowing(anomaly, [invoked for invoked, _ in self._noted])
        later = (mistake for invoked, mistake in self._noted if invoked in slowing)
        return next((mistake for mistake in later if mistake.name != UNWATCHED and mistake.harm == "none"), None)

    def is_by_tap(self, anomaly: Anomaly) -> bool:
        """Return whether an anomaly is a slow recovery that a withdrawn accusation can have caused."""
        return anomaly.name == _SLOW_RECOVERY and bool(self._slowing(anomaly, self._spoiled))

    def _slowing(self, anomaly: Anomaly, failed: Sequence[int]) -> set[int]:
        """Return the ``failed`` operations that ended after the last fault, if the anomaly is about operations."""
        if anomaly.about.kind == OF_REPLICAS:
            return set()
        history = self._history
        healed = max((fault.end_ns for fault in faults_of(history) if fault.verified), default=0)
        return {invoked for invoked in failed if history.time[history.pair[invoked]] >= healed}


def _names_writers(checker: str, anomaly: Anomaly) -> bool:
    return not _NAME_WRITERS.isdisjoint((checker, anomaly.name))


def _may_follow(anomaly: Anomaly, time_ns: int) -> bool:
    """Return whether an anomaly may have ended after this time. One of the feed has only an approximate instant."""
    return anomaly.end_ns is None or anomaly.start_ns == anomaly.end_ns or time_ns <= anomaly.end_ns


def _writers(history: History) -> tuple[dict[int, set[int]], set[int]]:
    """Return the invocations of the operations that may have written: by start_ts, and those that reveal none."""
    by_start: dict[int, set[int]] = {}
    untold = set(np.flatnonzero((history.type == INVOKE_CODE) & (history.pair < 0)).tolist())
    for op in history.ops():
        if op.type == INVOKE or op.process == NEMESIS or op.f in (READ, STALE_READ, READBACK):
            continue
        invoked = int(history.pair[op.index])
        starts = [notes["start_ts"] for notes in transactions_in(op) if type(notes.get("start_ts")) is int]
        for start_ts in starts:
            by_start.setdefault(start_ts, set()).add(invoked)
        if op.type == INFO and not starts:
            untold.add(invoked)
    return by_start, untold


def blames_cluster(verdict: Verdict) -> bool:
    """Return whether a verdict is invalid, and not one on the library."""
    return verdict.valid is False and verdict.checker not in (CLIENT_LIBRARY, CLIENT_ERRORS)


def is_only_of_cluster(results: Results) -> bool:
    """Return whether the data has anomalies, and the library can explain none of them."""
    names = {*results.counts(), *(anomaly.name for anomaly in results.accepted())}
    return CLIENT_DAMAGE not in names and any(map(blames_cluster, results.verdicts))


def shift_blame(verdicts: Sequence[Verdict], causes: Causes, context: CheckContext) -> list[Verdict]:
    """Return the verdicts with each anomaly that the library can have caused moved to the verdict on the library.

    A checker that has no other anomaly becomes unknown. If a killed client can have caused all remaining anomalies,
    the verdict on the tap says so.
    """
    damage: list[Anomaly] = []
    judged = [
        _without_damage(verdict, causes, context, damage) if blames_cluster(verdict) else verdict
        for verdict in verdicts
    ]
    left = [(verdict.checker, anomaly) for verdict in filter(blames_cluster, judged) for anomaly in verdict.anomalies]
    if left and all(causes.may_lack_note(*entry) for entry in left):
        judged = [
            replace(verdict, assumed=[*verdict.assumed, _KILLED]) if verdict.checker == TAP else verdict
            for verdict in judged
        ]
    return [
        _with_damage(verdict, damage, context) if verdict.checker == CLIENT_LIBRARY else verdict for verdict in judged
    ]


def _without_damage(verdict: Verdict, causes: Causes, context: CheckContext, damage: list[Anomaly]) -> Verdict:
    """Return what remains of a verdict, and add an example of each group of excused anomalies to ``damage``."""
    left: list[Anomaly] = []
    doubtful: set[str] = set()
    excused: dict[tuple[str, str], list[tuple[Anomaly, Mistake]]] = {}
    for anomaly in verdict.anomalies:
        if mistake := causes.find(verdict.checker, anomaly):
            excused.setdefault((anomaly.name, mistake.kind), []).append((anomaly, mistake))
        elif causes.is_by_tap(anomaly):
            doubtful.add(anomaly.name)
        else:
            left.append(anomaly)
    if not excused and not doubtful:
        return verdict
    damage += [_as_damage(*group[0], len(group)) for group in excused.values()]

    # Of a name with excused cases, those that the checker has only counted prove nothing.
    doubtful |= {name for name, _ in excused}
    proven = Counter(anomaly.name for anomaly in left)
    counts = {name: number if name in doubtful else verdict.counts.get(name, number) for name, number in proven.items()}
    if verdict.models and are_allowed(left, counts, context.asked):
        left, counts = [], {}
    broken = {model for anomaly in left for model in anomaly.rules_out}
    models = {model: valid if valid or model in broken else "unknown" for model, valid in verdict.models.items()}
    verdict = replace(verdict, anomalies=left, counts=counts, models=models, rest="unknown")
    if left:
        return replace(verdict, note="", doubts=[])
    if excused:
        return replace(verdict, valid="unknown", note=_EXCUSED, doubts=[Doubt.CLIENT_DAMAGE])
    return replace(verdict, valid="unknown", note=_SPOILED, doubts=[])


def _as_damage(anomaly: Anomaly, mistake: Mistake, cases: int) -> Anomaly:
    more = f" and {cases - 1:,} more" if cases > 1 else ""
    cause = f"the client's {mistake.kind} ({mistake.text}) can explain this anomaly{more}"
    explanation = f"{CLIENT_DAMAGE}: {cause}: {anomaly.explanation.removesuffix(UNEXPLAINED).rstrip()}"
    return replace(anomaly, name=CLIENT_DAMAGE, explanation=explanation, rules_out=[])


def _with_damage(verdict: Verdict, damage: list[Anomaly], context: CheckContext) -> Verdict:
    if not damage:
        return verdict
    blame = verdict.note or "the client is to blame for mistakes in another part of the run"
    return replace(
        verdict,
        valid=VERDICTS[context.client_anomalies],
        anomalies=[*damage, *verdict.anomalies],
        counts={CLIENT_DAMAGE: len(damage), **verdict.counts},
        note=f"{blame}, and for the anomalies that this can explain",
    )
