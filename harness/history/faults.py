"""The faults that a history records: what was injected, when, and what proves it."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.op import HEAL_ALL, REQUESTS, Op, label_of
from quorumquake.harness.core.verdict import Anomaly, FaultSpan
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.history.history import History
from quorumquake.harness.history.links import link_words, links_in
from quorumquake.harness.history.request_notes import Note, afterwards_in, request_words
lazy from quorumquake.harness.history.importers.faults import spans_of
lazy from quorumquake.harness.history.importers.loading import faults_in

# The measurement at the removal of a fault that says why it was not in force all the time.
ERROR_IN_FORCE = "error_while_in_force"
# The one that says why it has changed nothing. Such a fault counts like one that could not be injected.
NO_EFFECT = "no_effect"

_EXPLAINED: Final = 8  # operations of an anomaly whose requests are described


class ThreadRecovery(msgspec.Struct, frozen=True):
    """How fast the client threads recovered from a fault.

    A thread has recovered with its first ok operation that began after the end of the fault. Threads that tried no
    operation after that end do not count. All times count from the end of the fault.

    Attributes:
        first_ns: until the first thread had recovered; None if none did.
        median_ns: until half of the recovered threads had (nearest rank).
        last_ns: until the last of them had.
        last_thread: the number of that last thread (of equals, the lowest).
        recovered: number of threads that recovered.
        failed: number of threads that did not.
    """

    first_ns: int | None
    median_ns: int | None
    last_ns: int | None
    last_thread: int | None
    recovered: int
    failed: int


class InjectedFault(msgspec.Struct):
    """One injected fault. A fault that was retried is one fault: the last attempt.

    Attributes:
        kind: ``partition``, ``kill`` and so on.
        start_ns: when its injection began.
        end_ns: when its removal was complete, or the injection of an instantaneous fault. If it was never removed:
            the end of the history.
        lasting: it stays in force until it is removed.
        healed: it was removed, or is instantaneous.
        targets: names of nodes.
        plan: the options of the injection.
        measured: measurements at the injection.
        verified: these measurements prove that the fault was in force, and none at the removal says otherwise.
        removal: measurements at the removal.
        removal_verified: these prove that the fault is gone; None if nothing was measured.
        error: why the injection failed, or None.
        attempts: number of attempts to inject it.
        recovery: how fast the clients recovered; None where the fault did not end or was never in force.
        removal_ns: when its removal began; None if it was not removed.
    """

    kind: str
    start_ns: int
    end_ns: int
    lasting: bool
    healed: bool
    targets: list[str]
    plan: dict[str, Any]
    measured: dict[str, Any]
    verified: bool
    removal: dict[str, Any] = {}
    removal_verified: bool | None = None
    error: Any = None
    attempts: int = 1
    recovery: ThreadRecovery | None = None
    removal_ns: int | None = None

    @property
    def exceeds_assumptions(self) -> bool:
        """Whether the system does not promise to survive such a fault."""
        return kind_row(self.kind).beyond_assumptions

    @property
    def links(self) -> str:
        """Its links in words, if it has two sides or a direction: ``kv1 <-> pd1, pd2``."""
        return link_words(links_in(self.measured))

    @property
    def has_duration(self) -> bool:
        """Whether it is lasting, or is in force all through its injection and then ends by itself, as ``raft-hold``."""
        return self.lasting or (self.error is None and "{span}" in kind_row(self.kind).sentence)


def faults_of(history: History) -> list[InjectedFault]:
    """Return the faults of a history in the order of their start."""
    return read_faults(history.nemesis_ops(), int(history.time[-1]) if history.n else 0)


def read_faults(ops: Sequence[Op], end: int) -> list[InjectedFault]:
    """Return the faults that these operations inject.

    Args:
        ops: the operations of the nemesis, in order. An invocation and its completion have the same ``f`` and id; a
            start and its stop have the same kind and id. In histories of other tools, none of them has an id.
        end: time of the last entry of the history, in ns.
    """
    if _are_foreign(ops):
        return faults_in(ops, end)
    found: dict[tuple[str, str], InjectedFault] = {}
    pending: dict[tuple[str, str], Op] = {}
    active: dict[tuple[str, str], InjectedFault] = {}
    for op in ops:
        if op.f in REQUESTS:
            continue
        key = (op.f, _identity(op))
        invocation = pending.pop(key, None)
        if invocation is None:
            pending[key] = op
        elif op.f == HEAL_ALL:
            measured, verified = _evidence(op)
            for (kind, identity), fault in active.items():
                alone = measured if len(active) == 1 else {}
                _remove(fault, invocation, op, measured.get(f"{kind} {identity}", alone), verified)
            active.clear()
        elif op.f.startswith("stop-"):
            if op.error is None and (fault := active.pop((op.f.removeprefix("stop-"), key[1]), None)):
                _remove(fault, invocation, op, *_evidence(op))
        else:
            fault = _fault(invocation, op, end)
            slot = _slot(op)
            fault.attempts += found[slot].attempts if slot in found else 0
            found[slot] = fault
            if fault.lasting and fault.error is None:
                active[fault.kind, key[1]] = fault
    # The harness stopped while it injected these.
    unfinished = [op for op in pending.values() if op.f != HEAL_ALL and not op.f.startswith("stop-")]
    found |= {_slot(op): _fault(op, None, end) for op in unfinished}
    return sorted(found.values(), key=lambda fault: fault.start_ns)


def in_force(faults: Sequence[InjectedFault], begin: int, end: int) -> list[InjectedFault]:
    """Return the faults that were in force at any time from ``begin`` to ``end``, in ns."""
    return [fault for fault in faults if fault.error is None and fault.start_ns <= end and fault.end_ns >= begin]


def with_faults(anomalies: Sequence[Anomaly], history: History) -> list[Anomaly]:
    """Add to each anomaly when it happened and the faults that were in force at that time, as far as they are known."""
    if not anomalies:
        return []
    ops = history.nemesis_ops()
    clock = history.time
    has_times = bool(clock.any())
    if not has_times:  # the order in the file counts
        clock = np.arange(history.n)
        ops = [op.replace(time=op.index) for op in ops]
    faults = read_faults(ops, int(clock[-1]))
    unclear = spans_of(ops).unclear_ns if _are_foreign(ops) else None
    afterwards = afterwards_in(faults)
    found: list[Anomaly] = []
    for anomaly in anomalies:
        pairs = [(op, int(history.pair[op])) for op in anomaly.ops]
        # An operation of unknown outcome may end long after all others: its end says nothing about the anomaly.
        known = [end for _, end in pairs if end >= 0 and history.type[end] in (OK_CODE, FAIL_CODE)]
        places = [*anomaly.ops, *known]
        times = [int(history.time[place]) for place in places]
        begin, end = min(times, default=anomaly.start_ns), max(times, default=anomaly.end_ns)
        spans = None
        if faults and begin is not None and end is not None:
            moments = [int(clock[place]) for place in places] or [begin, end]
            active = in_force(faults, min(moments), max(moments))
            if active or unclear is None or unclear > max(moments):
                spans = [FaultSpan(each.kind, each.targets, each.start_ns, each.end_ns, each.links) for each in active]
                if not has_times:
                    spans = [msgspec.structs.replace(span, start_ns=0, end_ns=0) for span in spans]
        requests = (_request_sentences(history, pairs, afterwards) if faults else []) or msgspec.UNSET
        found.append(msgspec.structs.replace(anomaly, start_ns=begin, end_ns=end, faults=spans, requests=requests))
    return found


def _request_sentences(
    history: History, pairs: Sequence[tuple[int, int]], afterwards: Mapping[int, Sequence[Note]]
) -> list[str]:
    """Return a sentence for each of the first operations whose requests had faults.

    Args:
        history: the history.
        pairs: the positions of each operation's invocation and completion.
        afterwards: the faults that came after a completion, by the start_ts of the transaction.
    """
    found = []
    for begin, end in pairs[:_EXPLAINED]:
        if end >= 0 and (words := request_words(history.op(end), afterwards)):
            found.append(f"{label_of(history.op(begin), history.number(begin))}: {'; '.join(words)}.")
    return found


def _remove(fault: InjectedFault, invocation: Op, op: Op, measured: Any, verified: bool | None) -> None:
    fault.removal_ns = invocation.time
    fault.end_ns = op.time
    fault.healed = True
    fault.removal = measured if isinstance(measured, dict) else {}
    fault.removal_verified = verified
    fault.verified = fault.verified and ERROR_IN_FORCE not in fault.removal
    if NO_EFFECT in fault.removal:
        fault.verified = False
        fault.error = fault.removal[NO_EFFECT]


def _are_foreign(ops: Sequence[Op]) -> bool:
    """Whether the nemesis of another tool may have recorded these operations."""
    # Our runs also heal and settle when they had no fault, and these operations have no id.
    return any(op.f not in REQUESTS and op.f != HEAL_ALL for op in ops) and not any(map(_has_id, ops))


def _has_id(op: Op) -> bool:
    """Whether a nemesis entry has a fault id, which only our own nemesis records."""
    return isinstance(op.value, dict) and "id" in op.value


def _identity(op: Op) -> str:
    return repr(op.value.get("id")) if isinstance(op.value, dict) else ""


def _slot(op: Op) -> tuple[str, str]:
    """Return the key that all attempts at one fault share. Without an id, each attempt has its own key."""
    return (op.f, _identity(op)) if _has_id(op) else (op.f, f"at {op.index}")


def _evidence(op: Op) -> tuple[dict[str, Any], bool | None]:
    """Return the measurements in a nemesis completion, and its flag ``verified``, or None without that flag."""
    evidence = op.value.get("evidence") if isinstance(op.value, dict) else None
    if not isinstance(evidence, dict):
        return {}, None
    measured = evidence.get("measured")
    verified = evidence.get("verified")
    return (
        measured if isinstance(measured, dict) else {},
        verified if isinstance(verified, bool) else None,
    )


def _fault(invocation: Op, completion: Op | None, end: int) -> InjectedFault:
    lasting = invocation.f.startswith("start-")
    plan = invocation.value if isinstance(invocation.value, dict) else {}
    value = completion.value if completion is not None and isinstance(completion.value, dict) else {}
    measured, verified = ({}, None) if completion is None else _evidence(completion)
    targets = value.get("targets")
    error = "the injection was never completed" if completion is None else completion.error or value.get("error")
    over = completion is not None and (not lasting or error is not None)
    return InjectedFault(
        kind=invocation.f.removeprefix("start-"),
        start_ns=invocation.time,
        end_ns=completion.time if completion is not None and over else end,
        lasting=lasting,
        healed=over,
        targets=[str(target) for target in targets] if isinstance(targets, list) else [],
        plan={key: item for key, item in plan.items() if key not in ("id", "targets", "evidence")},
        measured=measured,
        verified=verified is True and error is None,
        error=error,
    )
