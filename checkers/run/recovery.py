"""Measures how long a cluster needs to recover after its last fault."""

from collections.abc import Iterator
from typing import Final

import msgspec
import numpy as np

from quorumquake.checkers.invariants import Finding, Undecided
from quorumquake.checkers.run.stats import clients_work
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import AWAIT_REPLICAS, SETTLE
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History

WINDOW_S: Final = 5  # over which throughput is measured
SHORTEST_S: Final = 2  # before the first fault, for a throughput that the later one must reach
FULL: Final = 0.8  # the share of the throughput before the first fault that counts as full


class Times(msgspec.Struct):
    """When a cluster has recovered, in nanoseconds since its last fault has ended; None if it has not.

    Attributes:
        undisturbed: the time before the first fault.
        observed: the time from the end of the last fault to the end of the history.
        success: the first operation that began after all faults has succeeded.
        throughput: operations succeed as often as before the first fault, over ``WINDOW_S``.
        replicas: every region has all its replicas.
    """

    undisturbed: int
    observed: int
    success: int | None
    throughput: int | None
    replicas: int | None


def recovery_times(history: History, *, with_unverified: bool = False) -> Times:
    """Return how long after the last fault the first success, full throughput and complete replicas came, in ns.

    With ``with_unverified``, faults without a proof count as possibly in force, so the recovery begins after them.

    Raises:
        Undecided: there was no fault, or too little work before the first one or after the last one.
    """
    faults = faults_of(history)
    verified = [fault for fault in faults if fault.verified]
    if not verified:
        raise Undecided("no fault was in force, so there was nothing to recover from")
    # A fault with an error and no trace of an attempt was refused before it began.
    attempted = [fault for fault in faults if fault.error is None or fault.targets or fault.measured]
    faults = attempted if with_unverified else verified
    end = max(fault.end_ns for fault in faults)
    work = clients_work(history)
    done = np.flatnonzero(work & (history.type == OK_CODE))
    times = history.time[done]
    before = int((times < faults[0].start_ns).sum())
    if before < 10:
        raise Undecided(f"only {before} operations succeeded before the first fault")
    if not (work & (history.type == INVOKE_CODE) & (history.time >= end)).any():
        raise Undecided("no operation was tried after the last fault")
    wanted = FULL * WINDOW_S * SECOND * before / faults[0].start_ns
    begun = times[history.time[history.pair[done]] >= end]
    full = begun[np.searchsorted(times, begun + WINDOW_S * SECOND) - np.searchsorted(times, begun) >= wanted]
    complete = [
        op.time
        for op in history.nemesis_ops()
        if op.f == AWAIT_REPLICAS and op.value.get("evidence", {}).get("verified")
    ]
    first = [int(found[0]) - end if len(found) else None for found in (begun, full, complete)]
    # No client works while the run waits for its regions to settle, so that time shows nothing about the recovery.
    last = next((op.time for op in history.nemesis_ops() if op.f == SETTLE), int(history.time[-1]))
    return Times(faults[0].start_ns, last - end, *first)


OF_REPLICAS: Final = "replicas"  # the only kind of slow recovery that is not about operations
_MISSED: Final = frozendict({
    "success": "no operation had succeeded",
    OF_REPLICAS: "regions still lacked replicas",
    "throughput": "fewer operations succeeded than before the first fault",
})


def find_slow_recovery(most_s: int, history: History, *, with_unverified: bool = False) -> Iterator[Finding]:
    """Yield a finding for each sign of recovery that took more than ``most_s`` seconds after the last fault.

    The signs are the first success, complete replicas and full throughput. With ``with_unverified``, faults without
    proof of their effect count too.

    Raises:
        Undecided: the run ended earlier, and something had not recovered by then; or the first fault came too early.
    """
    times = recovery_times(history, with_unverified=with_unverified)
    for name, missed in _MISSED.items():
        took = getattr(times, name)
        if name == "throughput" and took is None and times.undisturbed < SHORTEST_S * SECOND:
            before = f"the {times.undisturbed / SECOND:.1f} s before the first fault"
            raise Undecided(f"the throughput stayed below that of {before}, which are too few for a comparison")
        if (times.observed if took is None else took) > most_s * SECOND:
            when = "" if took is None else f"; it took {took / SECOND:.1f} s"
            yield "slow-recovery", [], f"{most_s} s after the last fault, {missed}{when}", Facts(kind=name)
        elif took is None:
            raise Undecided(f"the run ended {times.observed / SECOND:.0f} s after the last fault, when {missed}")
