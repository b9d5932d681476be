"""Recognises the shipped findings among the anomalies of a run.

An anomaly with the symptom of a finding resembles it. It matches only if the record proves the cause.
"""

from collections.abc import Mapping
from functools import cache
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.register.raw import DENIED_SWAP
from quorumquake.checkers.shipped.panics import (
    asked_for_destroyed_replica,
    lost_read_index,
    polled_ended_scan,
    wrote_snapshot_to_full_disk,
)
from quorumquake.checkers.shipped.record import Proof, RunRecord, was_refused_in_retry
from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.core.broken_rule import FORGOTTEN_LOCK, BrokenRule
from quorumquake.harness.core.known import Recognition, contains
from quorumquake.harness.core.op import CLIENT_SAID, COMMIT_DEADLINE_US, transactions_in
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.harness.records.drill.disasters import SMALL_GAP
from quorumquake.harness.records.shipped import ShippedFinding, shipped_findings

_UNPROTECTED: Final = "unprotected-rollback"
_EMPTY_MANIFEST: Final = "[PD:leveldb:ErrLevelDBOpen]leveldb: manifest corrupted (field 'comparer'): missing"
_REFUSALS: Final = frozenset((
    "StaleCommand",
    "NotLeader",
    "EpochNotMatch",
    "RegionNotFound",
    "ServerIsBusy",
    "NotSent",
))

Fixes = Mapping[str, tuple[str, ...]]  # by the id of a finding: the versions that have its fix


def recognise_anomaly(anomaly: Anomaly, record: RunRecord, fixes: Fixes) -> Recognition | None:
    """Return the shipped finding that an anomaly matches or resembles; None if there is none.

    ``fixes`` replaces what the list says about fixes today, so that a stored run keeps its verdict.
    """
    similar = [finding for finding in shipped_findings().values() if _has_symptom(anomaly, record, finding)]
    for finding in similar:
        is_our_source = finding.component != "client-go" or not record.has_other_library
        if is_our_source and (proof := _all_proofs().get(finding.id)) and proof.holds(anomaly, record):
            then = replace(finding, fixed_in=fixes.get(finding.id, finding.fixed_in))
            if label := then.match(record.versions[finding.component]):
                return label
    # Among equal symptoms, a bug that an upgrade would mend comes first.
    similar.sort(
        key=lambda finding: not (finding.fixed_in and any(map(finding.affects, record.versions[finding.component])))
    )
    return next(filter(None, (finding.resemblance(record.versions[finding.component]) for finding in similar)), None)


def may_be_known(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the record lacks what would prove or refute that a shipped finding broke a rule."""
    broken = _broken_rule(anomaly, record)
    if broken is None:
        return False
    if broken.in_gaps == broken.count:
        return True
    rollback = shipped_findings()[_UNPROTECTED]
    if not _has_symptom(anomaly, record, rollback) or not any(map(rollback.is_expected_in, record.versions["TiKV"])):
        return False
    return not any(prewrite.for_update_ts for prewrite in _prewrites_behind(broken, record))


def acceptable_findings() -> dict[str, tuple[str, ...]]:
    """Return the ids of the findings that a run can match, each with the versions that have its fix."""
    return {name: shipped_findings()[name].fixed_in for name in _all_proofs()}


def acceptable_anomalies() -> frozenset[str]:
    """Return the names of the anomalies that can match a finding."""
    symptoms = (shipped_findings()[name].symptom for name in _all_proofs())
    return frozenset(name for symptom in symptoms if symptom for name in symptom.anomalies)


def _has_symptom(anomaly: Anomaly, record: RunRecord, finding: ShippedFinding) -> bool:
    symptom = finding.symptom
    if symptom is None or anomaly.name not in symptom.anomalies or finding.component not in record.versions:
        return False
    if symptom.commits and record.commit not in symptom.commits:
        return False
    if symptom.setting and record.settings and symptom.setting not in record.settings:
        return False
    if symptom.fault and not any(symptom.fault in f"{fault.kind} {fault.plan}" for fault in record.faults):
        return False
    if (proof := _all_proofs().get(finding.id)) and not proof.sign(anomaly, record):
        return False
    facts = anomaly.about
    quoted = " ".join([facts.message, *(anomaly.lines or ())])
    return symptom.kind in ("", facts.kind, anomaly.rule) and contains(quoted, symptom.message)


def _lost_manifest_with_power(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether PD finds LevelDB's manifest empty, and the last fault of its disk was a verified power loss."""
    last = (fault for fault in record.faults if fault.start_ns == anomaly.start_ns)
    nodes = [node for fault in last if fault.kind.endswith("power-loss") and fault.verified for node in fault.targets]
    return _EMPTY_MANIFEST in anomaly.about.message and anomaly.about.node in nodes


def _denied_pipelined_commit_at_deadline(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether each commit that the operation denied was pipelined, and ended with the error of its deadline."""
    denied = [notes for notes in transactions_in(record.completion(anomaly.ops[0])) if CLIENT_SAID in notes]
    return bool(denied) and all(
        notes.get("commit") == "pipelined"
        and COMMIT_DEADLINE_US in notes
        and "deadline exceeded" in notes[CLIENT_SAID]["error"]
        for notes in denied
    )


def _denied_commit_after_stale_command(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether a store answered each denied commit with StaleCommand, and all its attempts with region errors.

    After any other answer, or none, client-go knows the outcome or must call it undetermined.
    """
    denied = [notes for notes in transactions_in(record.completion(anomaly.ops[0])) if CLIENT_SAID in notes]
    if not denied or not record.trace:
        return False
    for notes in denied:
        commits = [
            request for request in record.trace.of_transactions([notes.get("start_ts", 0)]) if request.type == "Commit"
        ]
        errors = {commit.answer.error if commit.answer and not commit.faults else "" for commit in commits}
        if "StaleCommand" not in errors or not errors <= _REFUSALS or any(commit.dropped_before for commit in commits):
            return False
    return not record.trace.has_unmarked_gaps


def _resent_raw_write(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the client has counted the repeated requests that explain a denied swap, or the history of a key.

    The checker reports this anomaly only if TiKV is linearizable with each such request as a write of its own.
    """
    operations = [(record.history.op(invoked), record.completion(invoked)) for invoked in anomaly.ops]
    if anomaly.about.kind == DENIED_SWAP:
        return was_refused_in_retry(*operations[0])
    keys = set(record.resent_keys)
    for entries in operations:
        keys &= {key for op in entries if isinstance(op.value, list) for key, _ in op.value}
    return bool(operations and keys)


def _forgot_lock(anomaly: Anomaly, _: RunRecord) -> bool:
    """Return whether the record of messages proves that a rollback let the safe timestamp pass another lock."""
    return anomaly.rule == f"safe-ts ({FORGOTTEN_LOCK})"


def _declared_sync_with_gap(anomaly: Anomaly, _: RunRecord) -> bool:
    """Return whether the losses came before the state sync, while the second site had a gap that TiKV allows."""
    return anomaly.about.kind == SMALL_GAP


def _rolled_back_optimistic_primary(anomaly: Anomaly, record: RunRecord) -> bool:
    """Return whether the trace shows that the transaction of each unprotected rollback was optimistic."""
    broken = _broken_rule(anomaly, record)
    if broken is None or len(broken.breaches) < broken.count:
        return False
    prewrites = _prewrites_behind(broken, record)
    has_all = {breach.start_ts for breach in broken.breaches} == {prewrite.start_ts for prewrite in prewrites}
    return has_all and not any(prewrite.for_update_ts for prewrite in prewrites)


def _broken_rule(anomaly: Anomaly, record: RunRecord) -> BrokenRule | None:
    return next((broken for broken in record.broken_rules if broken.label == anomaly.rule), None)


def _prewrites_behind(broken: BrokenRule, record: RunRecord) -> list[TracedRequest]:
    """Return the traced prewrites of the transactions that broke a rule."""
    owners = {breach.start_ts for breach in broken.breaches}
    requests = record.trace.of_transactions(owners) if record.trace else ()
    return [request for request in requests if request.type == "Prewrite"]


_PROOFS: Final = frozendict({
    FORGOTTEN_LOCK: Proof(_forgot_lock),
    "pd-manifest-lost": Proof(_lost_manifest_with_power),
    "pipelined-false-failure": Proof(_denied_pipelined_commit_at_deadline),
    "repeated-raw-write": Proof(_resent_raw_write),
    "stale-command-false-failure": Proof(_denied_commit_after_stale_command),
    "index-lookup-panic": Proof(polled_ended_scan),
    "read-index-panic": Proof(lost_read_index),
    "full-disk-snapshot-panic": Proof(wrote_snapshot_to_full_disk),
    "safe-ts-of-destroyed-peer": Proof(asked_for_destroyed_replica),
    "early-sync": Proof(_declared_sync_with_gap),
    _UNPROTECTED: Proof(_rolled_back_optimistic_primary),
})


@cache
def _all_proofs() -> dict[str, Proof]:
    """Return the proofs above and those of the capabilities, by the id of their finding."""
    return {name: proof for proofs in (_PROOFS, *declared("proofs")) for name, proof in proofs.items()}
