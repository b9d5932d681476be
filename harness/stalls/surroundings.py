"""What the probes must know of the run: the faults in force, and the keys on which the workload fails."""

from collections import deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from itertools import chain
from typing import Final

from quorumquake.checkers.stalls.sweeps import LIBRARY_FAILURES
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.live import LiveOptions
from quorumquake.harness.config.capabilities.stalls import StallOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.op import INVOKE, OK, REQUESTS, Op
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Run
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.records.stalls.probes import Conditions
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.workloads.parts.registry import traits_of
lazy from quorumquake.cluster.tikv.table_rows import stored

MOST_KEYS: Final = 64  # in each group: the workload's first ones, those that it wrote last, and those that fail
_NO_ANSWER: Final = ("timeout", "unavailable", "undetermined", "lock-timeout")


def watches(spec: RunSpec) -> bool:
    """Return whether probes run beside the workload, and not only after it."""
    return StallOptions.read(spec).probes or needs_setup(spec.nemesis, Setup.PROBES)


def creates_cluster(spec: RunSpec) -> bool:
    """Return whether the run knows the timers of its cluster, and all that disturbs it."""
    return spec.simulated or spec.cluster_choice.new_servers


def show_live(run: Run, stalls: Iterable[Anomaly]) -> None:
    """Show proved stalls on the live page, unless the final check may accept them. A page must not stop a run."""
    spec = run.features.spec
    if LiveOptions.read(spec).live and not spec.fail_fast and not spec.accepted:
        for stall in stalls:
            run.share_anomaly(stall)


class FaultWatch:
    """Follows the operations of the nemesis."""

    def __init__(self) -> None:
        self._under_way: set[tuple[str, str]] = set()
        self._seen: set[str] = set()

    def observe(self, op: Op) -> None:
        """Track an invocation or a completion of the nemesis."""
        if op.f not in REQUESTS:
            self._under_way ^= {(op.f, repr(op.value.get("id")) if isinstance(op.value, dict) else "")}
            self._seen.add(op.f)

    @property
    def is_starting(self) -> bool:
        """Whether the injection of a lasting fault is under way."""
        return any(f.startswith("start-") for f, _ in self._under_way)

    def conditions_in(self, run: Run) -> Conditions:
        """Return ``conditions`` for the faults of a run."""
        if (nemesis := run.nemesis) is None:
            return Conditions()
        sites = facilities_of(run.cluster).sites
        second_site = sites.second if sites else ()
        if not sites and run.watch and run.watch.sync_state:  # any of the user's nodes may be there
            second_site = [node.name for node in run.cluster.nodes]
        return self.conditions(nemesis.in_force(), nemesis.maybe_in_force(), second_site)

    def conditions(
        self, in_force: Iterable[ActiveFault], maybe_in_force: Iterable[ActiveFault], second_site: Collection[str] = ()
    ) -> Conditions:
        """Return the conditions since the last call. An effect that does not state its harm is an excuse.

        So is harm to the ``second_site`` of DR Auto-Sync, without which a healthy majority cannot commit.
        """
        gone: set[str] = set()
        weak: set[str] = set()
        cuts: set[tuple[str, str]] = set()
        excuses = {*self._seen, *(f for f, _ in self._under_way), *(fault.kind for fault in maybe_in_force)}
        self._seen.clear()
        for fault in in_force:
            for effect in fault.effects:
                harm = effect.harm
                if harm is None or any(node in second_site for node in chain(harm.gone, harm.weak, *harm.cuts)):
                    excuses.add(fault.kind)
                else:
                    gone.update(harm.gone)
                    weak.update(harm.weak)
                    cuts.update(harm.cuts)
        return Conditions(tuple(sorted(gone)), tuple(sorted(weak)), tuple(sorted(cuts)), tuple(sorted(excuses)))


@dataclass
class FailingKey:
    """The writes of a key since its last answered one: when the first failed, and when the last ones began."""

    since: int
    error: str = ""
    invoked: deque[int] = field(default_factory=lambda: deque(maxlen=LIBRARY_FAILURES))


class KeyWatch:
    """Follows the keys that the clients write, as far as their operations name them.

    Attributes:
        last_op: when a client last began or ended an operation.
    """

    def __init__(self, workload: Workload, *, follows_failures: bool = True) -> None:
        self._workload = workload
        self._follows_failures = follows_failures
        self._traits = traits_of(workload)
        self._invoked: dict[int | str, int] = {}
        self._written: dict[bytes, None] = {}
        self._failing: dict[bytes, FailingKey] = {}
        self.last_op = 0

    def observe(self, op: Op) -> None:
        """Track an invocation or a completion of a client."""
        self.last_op = op.time
        if op.type == INVOKE:
            self._invoked[op.process] = op.time
            return
        invoked = self._invoked.pop(op.process, op.time)
        names = self._traits.keys_used_by(op)[0] if op.is_regular else []
        for key in map(stored, filter(None, (self._traits.stored_key(name, op.epoch) for name in names))):
            self._written[key] = self._written.pop(key, None)
            failing = self._failing.pop(key, None)
            if op.type != OK and op.error_word in _NO_ANSWER and self._follows_failures:
                failing = self._failing[key] = failing or FailingKey(op.time)
                failing.error = op.error_word
                failing.invoked.append(invoked)
            for recent in (self._written, self._failing):
                if len(recent) > MOST_KEYS:
                    del recent[next(iter(recent))]

    def failing_for(self, bound_ns: int) -> dict[bytes, FailingKey]:
        """Return the keys whose writes have failed for at least this long."""
        return {
            key: failing for key, failing in self._failing.items() if failing.invoked[-1] - failing.since >= bound_ns
        }

    def keys(self) -> list[bytes]:
        """Return the keys to lock after the final reads."""
        return sorted({*map(stored, self._workload.keys()[:MOST_KEYS]), *self._written, *self._failing})
