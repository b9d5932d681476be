"""Recognises the shipped findings among the anomalies of a run.

An anomaly with the symptom of a finding resembles it. It matches only if the record proves the cause.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.register.raw import DENIED_SWAP, FOUND, READS
from quorumquake.harness.core.known import Recognition, contains
from quorumquake.harness.core.op import ATTEMPTS, CLIENT_SAID, COMMIT_DEADLINE_US, FAIL, OK, Op, transactions_in
from quorumquake.harness.core.rules import FORGOTTEN_LOCK
from quorumquake.harness.core.shipped import ShippedFinding, shipped_findings
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History

_EMPTY_MANIFEST: Final = "[PD:leveldb:ErrLevelDBOpen]leveldb: manifest corrupted (field 'comparer'): missing"

Fixes = Mapping[str, tuple[str, ...]]  # by the id of a finding: the versions that have its fix


@dataclass
class RunRecord:
    """What the recognition reads of a run.

    Attributes:
        history: the history to which the anomalies refer.
        versions: for each component that took part, its versions; an empty text stands for an unknown one.
        commit: the value of ``--commit``.
        has_other_library: whether the library is the user's checkout or driver. Our proofs rest on the source that we
            have read, so they do not hold for it.
    """

    history: History
    versions: Mapping[str, Sequence[str]]
    commit: str = ""
    has_other_library: bool = False

    @cached_property
    def faults(self) -> list[InjectedFault]:
        """The faults of the history."""
        return faults_of(self.history)

    @cached_property
    def resent_keys(self) -> set[object]:
        """The raw keys with a write that took several requests, and with none whose requests were not counted."""
        resent: set[object] = set()
        uncounted: set[object] = set()
        for call in self.history.ops(INVOKE_CODE):
            if call.f not in READS and isinstance(call.value, list):
                end = self.completion(call.index)
                keys = [key for key, _ in call.value]
                counts = (end.ext or {}).get(ATTEMPTS, ())
                resent.update(key for key, times in zip(keys, counts, strict=False) if times > 1)
                uncounted.update(keys if not counts and end.type not in (OK, FAIL) else ())
                resent.update(keys if _was_refused_in_retry(call, end) else ())
        return resent - uncounted

    def completion(self, invoked: int) -> Op:
        """Return the completion of the operation at this position, or its invocation if it is still open."""
        return self.history.op(max(int(self.history.pair[invoked]), invoked))


def recognise_anomaly(anomaly: Anomaly, record: RunRecord, fixes: Fixes) -> Recognition | None:
    """Return the shipped finding that an anomaly matches or resembles; None if there is none.

    ``fixes`` replaces what the list says about fixes today, so that a stored run keeps its verdict.
    """
    similar = [each for each in shipped_findings().values() if _has_symptom(anomaly, record, each)]
    for finding in similar:
        is_our_source = finding.component != "client-go" or not record.has_other_library
        if is_our_source and finding.id in _PROOFS and _PROOFS[finding.id](anomaly, record):
            then = replace(finding, fixed_in=fixes.get(finding.id, finding.fixed_in))
            return then.match(record.versions[finding.component])
    return similar[0].resemblance() if similar else None


def acceptable_findings() -> dict[str, tuple[str, ...]]:
    """Return the ids of the findings that a run can match, each with the versions that have its fix."""
    return {name: shipped_findings()[name].fixed_in for name in _PROOFS}


def acceptable_anomalies() -> frozenset[str]:
    """Return the names of the anomalies that can match a finding."""
    symptoms = (shipped_findings()[name].symptom for name in _PROOFS)
    return frozenset(name for symptom in symptoms if symptom for name in symptom.anomalies)


def _has_symptom(anomaly: Anomaly, record: RunRecord, finding: ShippedFinding) -> bool:
    symptom = finding.symptom
    if symptom is None or anomaly.name not in symptom.anomalies or finding.component not in record.versions:
        return False
    if symptom.commit not in ("", record.commit):
        return False
    if symptom.fault and not any(symptom.fault in f"{each.kind} {each.plan}" for each in record.faults):
        return False
    return contains(" ".join([anomaly.explanation, *(anomaly.lines or ())]), symptom.text)


def _lost_manifest_with_power(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether PD finds LevelDB's manifest empty, and the last fault of its disk was a verified power loss."""
    last = (each for each in record.faults if each.start_ns == anomaly.start_ns)
    nodes = [node for each in last if each.kind.endswith("power-loss") and each.verified for node in each.targets]
    return _EMPTY_MANIFEST in anomaly.explanation and any(
        f"the server {node} " in anomaly.explanation for node in nodes
    )


def _denied_pipelined_commit_at_deadline(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether each commit that the operation denied was pipelined, and ended with the error of its deadline."""
    denied = [notes for notes in transactions_in(record.completion(anomaly.ops[0])) if CLIENT_SAID in notes]
    return bool(denied) and all(
        notes.get("commit") == "pipelined"
        and COMMIT_DEADLINE_US in notes
        and "deadline exceeded" in notes[CLIENT_SAID]["error"]
        for notes in denied
    )


def _resent_raw_write(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the client has counted the repeated requests that explain a denied swap, or the history of a key.

    The checker reports this anomaly only if TiKV is linearizable with each such request as a write of its own.
    """
    operations = [(record.history.op(invoked), record.completion(invoked)) for invoked in anomaly.ops]
    if DENIED_SWAP in anomaly.explanation:
        return _was_refused_in_retry(*operations[0])
    keys = set(record.resent_keys)
    for entries in operations:
        keys &= {key for op in entries if isinstance(op.value, list) for key, _ in op.value}
    return bool(operations and keys)


def _was_refused_in_retry(call: Op, end: Op) -> bool:
    """Return whether one request of a swap may have taken effect, and another one then found an unexpected value."""
    notes = end.ext or {}
    return FOUND in notes and any(notes.get(ATTEMPTS, ())) and notes[FOUND] != call.value[0][1][0]


def _forgot_lock(anomaly: Anomaly, _: RunRecord) -> bool:
    """Return whether the record of messages proves that a rollback let the safe timestamp pass another lock."""
    return anomaly.rule == f"safe-ts ({FORGOTTEN_LOCK})"


_PROOFS: Final[dict[str, Callable[[Anomaly, RunRecord], bool]]] = {
    FORGOTTEN_LOCK: _forgot_lock,
    "pd-manifest-lost": _lost_manifest_with_power,
    "pipelined-false-failure": _denied_pipelined_commit_at_deadline,
    "repeated-raw-write": _resent_raw_write,
}
