"""Shrinks a simulated run: to the fewest faults, then operations, then clients, then the simplest times.

The shrinker first fixes the clients' operations in a list. So it can drop an operation or a fault, and all others still
happen at their times with their values. A replay counts if it has an anomaly of the same name. If a bug is planted, the
replay must also have none without the bug: this shows that no change of the scenario has caused the anomaly.
"""

import dataclasses
from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Inspects
from quorumquake.harness.core.op import DUE, FINAL, HEAL_ALL, READBACK
from quorumquake.harness.core.planned import PlannedFault, PlannedOp
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import Recorded, Scenario
from quorumquake.harness.run.stored import judge
from quorumquake.harness.shrink.fixed_times import at_recorded_times
from quorumquake.harness.system.version import own_version
from quorumquake.nemesis.registry import FAULTS, names_of
from quorumquake.workloads.parts.registry import make_workload, traits_of

EFFORT: Final = 160_000  # entries of replayed histories; 120 s of CPU
LEAST_EFFORT: Final = 100  # charged for a replay: even a run without operations takes time
MANY: Final = 200  # operations; with more, a replay is slow, so the first steps are coarse
PARTS: Final = 16  # with more than MANY operations, the first pass drops them in about this many parts
TIMINGS: Final = 10  # network timings to try for a change, because any change also shifts the delays
TIMINGS_WITHOUT_FAULTS: Final = 10 * TIMINGS  # a scenario without faults is worth more attempts
LAST_EFFORT: Final = EFFORT // 4  # is always granted for the last pass, so that no needless fault remains
SAME_CLIENT_FACTOR: Final = 4  # operations of the anomaly's own clients count as this many times nearer to it
GROWTH: Final = 3  # multiplies the number of kept operations whenever the anomaly does not come back
LEAD_TIMES_NS: Final = (SECOND, 5 * SECOND, 15 * SECOND)  # before the first event; the shortest that works is kept
STEPS_NS: Final = (SECOND, 100 * MILLISECOND, 10 * MILLISECOND, MILLISECOND)  # to which times are rounded

Say = Callable[[str], None]


def simulate_and_judge(spec: RunSpec) -> tuple[Results, History]:
    """Carry out a simulated run in memory and judge it."""
    history = simulate_run(plan_run(spec))
    return judge(history, spec), history


def shrink(spec: RunSpec, wanted: Collection[str] = (), say: Say = lambda _: None) -> Scenario:
    """Return the shortest scenario found that still has the anomaly.

    Args:
        spec: a simulated run with an anomaly.
        wanted: the names of the anomalies of which one must remain. Empty: the first anomaly that the run reports.
        say: receives a sentence after each step.

    Raises:
        UsageError: the run has no such anomaly.
    """
    if not spec.simulated:
        raise UsageError("only runs of the simulated cluster can shrink, since others never repeat exactly")
    results, history = simulate_and_judge(spec)
    names = [anomaly.name for anomaly in results.anomalies()]
    wanted = frozenset(wanted or names[:1])
    if wanted.isdisjoint(names):
        raise UsageError(f"the run has no anomaly{' ' + ' or '.join(sorted(wanted)) if wanted else ''}")
    return _Shrinker(spec, wanted, (results, history), say).run()


def leave_out[T](items: Sequence[T], works: Callable[[tuple[T, ...]], bool], least: int = 1) -> tuple[T, ...]:
    """Return the items that remain after dropping every part without which ``works`` is still true.

    This is the algorithm ddmin of Zeller and Hildebrandt, without the subsets, which seldom work.

    It drops large parts first, and at the end ``least`` items at a time.
    """
    kept = tuple(items)
    size = max(len(kept) // 2, least)
    while True:
        before = len(kept)
        at = 0
        while at < len(kept):
            rest = kept[:at] + kept[at + size :]
            if works(rest):
                kept = rest
            else:
                at += size
        if len(kept) < least or (size == least and len(kept) == before):
            return kept
        size = max(least, min(size // 2, len(kept) // 2))


class _Shrinker:
    """Replays ever simpler runs. ``best`` is the simplest run that had the anomaly."""

    def __init__(self, spec: RunSpec, wanted: frozenset[str], first: tuple[Results, History], say: Say) -> None:
        schedule = plan_run(spec).schedule
        self.best = dataclasses.replace(spec, faults=schedule.faults)
        self._results, self._history = first
        self._wanted = wanted
        self._say = say
        self._left = EFFORT - self._history.n
        self._replays = 1

    def run(self) -> Scenario:
        if self._fix_times():
            self._simplify()
        names = tuple(self._results.anomaly_names())
        return Scenario(self.best, Recorded(own_version(), self._results.history_sha256, names))

    def _fix_times(self) -> bool:
        """Replace the order of steps by the times that they had. Return whether the anomaly remains."""
        faults = self.best.faults or ()
        if not self.best.ends_with_faults and not any(fault.order for fault in faults):
            return True
        ops = self._history.nemesis_ops()
        limit_s = min(self.best.time_limit_s, next(op.time for op in ops if op.f == HEAL_ALL) // SECOND + 1)
        fixed = tuple(_cut_off(fault, round(limit_s * SECOND)) for fault in at_recorded_times(faults, ops))
        if self._works_with_some_timing(faults=fixed, time_limit_s=limit_s, ends_with_faults=False):
            return True
        self._say("the anomaly needs the order of the steps, so the scenario stays as it is")
        return False

    def _simplify(self) -> None:
        self._fix_operations()
        if (count := len(self.best.operations or ())) > MANY:  # each replay takes long, so most of them go first
            self._drop_operations(least=count // PARTS)
        self._drop_faults()
        self._drop_targets()
        self._drop_operations()
        self._join_clients()
        self._vary_timing()
        self._simplify_times()
        self._drop_operations()
        self._left = max(self._left, LAST_EFFORT)
        self._drop_faults()

    def _works(self, **changes: Any) -> bool:
        """Replay the best run with these changes; keep them if the anomaly remains."""
        if self._left <= 0:
            return False
        spec = dataclasses.replace(self.best, **changes)
        spec = dataclasses.replace(spec, nemesis=names_of(fault.kind for fault in spec.faults or ()))
        results, history = self._try(spec)
        if not self._has_anomaly(results):
            return False
        if spec.bug and self._has_anomaly(self._try(dataclasses.replace(spec, bug=None))[0]):
            return False
        self.best = spec
        self._results = results
        self._history = history
        return True

    def _works_with_some_timing(self, tries: int = TIMINGS, **changes: Any) -> bool:
        """Replay the best run with these changes under up to ``tries`` network timings; keep one with the anomaly."""
        timings = range(self.best.timing, self.best.timing + tries)
        return any(self._works(**changes, timing=timing) for timing in timings)

    def _try(self, spec: RunSpec) -> tuple[Results, History]:
        results, history = simulate_and_judge(spec)
        self._left -= max(history.n, LEAST_EFFORT)
        self._replays += 1
        return results, history

    def _has_anomaly(self, results: Results) -> bool:
        return any(anomaly.name in self._wanted for anomaly in results.anomalies())

    def _report_progress(self) -> None:
        faults = self.best.faults or ()
        operations = self.best.operations
        what = "drawn operations" if operations is None else f"{len(operations)} operations"
        self._say(f"{len(faults)} faults, {what}, {self.best.concurrency} clients, after {self._replays} replays")

    # Operations.

    def _fix_operations(self) -> None:
        """Replace the drawn operations by a fixed list: enough of those nearest to the anomaly to reproduce it."""
        spec = self.best
        workload: Any = make_workload(spec.workload, spec.workload_options, "check")
        if spec.operations is None and isinstance(workload, Inspects):
            return  # what the workload inspects depends on the phase after the faults
        found, end = self._anomaly()
        limit = (end // SECOND + 2) * SECOND
        operations = operations_of(self._history, spec.concurrency)
        independent = traits_of(workload).independent
        operations = {
            index: msgspec.structs.replace(op, value=independent(op.f, op.value))
            for index, op in operations.items()
            if op.start <= end
        }
        times = [operations[index].start for index in found if index in operations] or [end]
        clients = {operations[index].client for index in found if index in operations}

        def distance(index: int) -> tuple[bool, int]:
            op = operations[index]
            near = min(abs(op.start - time) for time in times)
            return index not in found, near // SAME_CLIENT_FACTOR if op.client in clients else near

        order = sorted(operations, key=distance)
        count = max(len(found & operations.keys()), 1)
        faults = tuple(_cut_off(fault, limit) for fault in spec.faults or () if fault.start < limit)
        while True:
            chosen = tuple(operations[index] for index in sorted(order[:count]))
            tries = TIMINGS if count <= MANY else 1  # with fewer operations, the network draws other delays
            if self._works_with_some_timing(tries, operations=chosen, faults=faults, time_limit_s=limit / SECOND):
                self._report_progress()
                return
            if count >= len(order):
                return
            count *= GROWTH

    def _anomaly(self) -> tuple[set[int], int]:
        """Return the invocation indices and the end time of the target anomaly whose operations complete first."""
        history = self._history
        choices = []
        for anomaly in self._results.anomalies():
            if anomaly.name in self._wanted and anomaly.ops:
                pairs = [sorted((op, int(history.pair[op]))) for op in anomaly.ops]
                begun = {begin if begin >= 0 else end for begin, end in pairs}
                choices.append((max(int(history.time[end]) for _, end in pairs), sorted(begun)))
        end, ops = min(choices, default=(int(history.time[-1]), []))
        return set(ops), end

    def _drop_operations(self, least: int = 1) -> None:
        if self.best.operations:
            leave_out(self.best.operations, lambda kept: bool(kept) and self._works(operations=kept), least)
            if least == 1:
                self._shorten_operations()
            self._report_progress()

    def _shorten_operations(self) -> None:
        """Leave out parts of transactions that are lists of reads and writes."""
        for at, op in enumerate(self.best.operations or ()):
            if isinstance(op.value, list) and all(isinstance(part, list) for part in op.value):
                leave_out(op.value, lambda kept, at=at: bool(kept) and self._with_value(at, list(kept)))

    def _with_value(self, at: int, value: Any) -> bool:
        operations = list(self.best.operations or ())
        operations[at] = msgspec.structs.replace(operations[at], value=value)
        return self._works(operations=tuple(operations))

    def _drop_faults(self) -> None:
        if self.best.faults:
            if not self._works(faults=()):
                leave_out(self.best.faults, lambda kept: self._works(faults=kept))
            self._report_progress()

    def _drop_targets(self) -> None:
        """Let each fault that hits several nodes hit as few of them as possible."""
        for at, fault in enumerate(self.best.faults or ()):
            if len(fault.plan.get("nodes", ())) > 1 and not {"shape", "direction"} & fault.plan.keys():
                numbers = range(len(fault.plan["nodes"]))
                leave_out(numbers, lambda kept, at=at, fault=fault: bool(kept) and self._with_targets(at, fault, kept))

    def _with_targets(self, at: int, fault: PlannedFault, kept: Sequence[int]) -> bool:
        """Replay with the fault at index ``at`` limited to its nodes at ``kept``; return whether the anomaly stays.

        If it does, keep the change.
        """
        lists = ["nodes", *(parameter.name for parameter in FAULTS[fault.kind].parameters if parameter.each_node)]
        plan = fault.plan | {name: [fault.plan[name][number] for number in kept] for name in lists}
        plan["on"] = "one" if len(kept) == 1 else "some"
        faults = list(self.best.faults or ())
        faults[at] = msgspec.structs.replace(fault, plan=plan)
        return self._works(faults=tuple(faults))

    # Clients.

    def _join_clients(self) -> None:
        """Let as few clients as possible carry out the operations."""
        operations = self.best.operations
        if operations is None:
            return
        for client in sorted({op.client for op in operations}, reverse=True):
            for other in sorted({op.client for op in self.best.operations or ()} - {client}):
                if self._works(operations=_renamed(self.best.operations or (), {client: other})):
                    break
        self._number_clients()
        self._report_progress()

    def _number_clients(self) -> None:
        """Renumber the remaining clients from 0 and lower the concurrency, if the anomaly still occurs.

        New numbers change the random network delays, so several timings are tried.
        """
        operations = self.best.operations or ()
        left = sorted({op.client for op in operations})
        names = {client: number for number, client in enumerate(left)}
        if self.best.concurrency > len(left) and not self._works_with_some_timing(
            operations=_renamed(operations, names), concurrency=len(left)
        ):
            self._works(concurrency=left[-1] + 1)

    # Times.

    def _vary_timing(self) -> None:
        """Drop the faults and operations that the anomaly does not need, trying several network timings each."""
        if self.best.faults and not self._works_with_some_timing(TIMINGS_WITHOUT_FAULTS, faults=()):
            leave_out(self.best.faults, lambda kept: self._works_with_some_timing(faults=kept))
        if self.best.operations:
            leave_out(self.best.operations, lambda kept: bool(kept) and self._works_with_some_timing(operations=kept))
            self._number_clients()
        self._report_progress()

    def _simplify_times(self) -> None:
        """Begin as early as possible, then round all times as far as possible, first all at once, then one by one."""
        first = min((item.start for item in (*(self.best.faults or ()), *(self.best.operations or ()))), default=0)
        for wait in LEAD_TIMES_NS:
            if first <= wait or self._works(**self._earlier(first - wait)):
                break
        for step in STEPS_NS:
            if self._works(**self._rounded(step)):
                break
        for field in ("faults", "operations"):
            for at in range(len(getattr(self.best, field) or ())):
                for step in STEPS_NS:
                    items = list(getattr(self.best, field))
                    changed = _round(items[at], step)
                    if changed == items[at] or self._works(**{field: (*items[:at], changed, *items[at + 1 :])}):
                        break
        self._report_progress()

    def _earlier(self, ns: int) -> dict[str, Any]:
        """Return the changes of the spec that move all faults and operations earlier by ``ns``, in whole seconds."""
        if self.best.operations is None:
            return {}
        ns -= ns % SECOND
        fields = {field: getattr(self.best, field) or () for field in ("faults", "operations")}
        moved = {
            field: tuple(msgspec.structs.replace(item, start=item.start - ns) for item in items)
            for field, items in fields.items()
        }
        return {**moved, "time_limit_s": self.best.time_limit_s - ns / SECOND}

    def _rounded(self, step: int) -> dict[str, Any]:
        fields = {field: getattr(self.best, field) for field in ("faults", "operations")}
        return {field: tuple(_round(item, step) for item in items) for field, items in fields.items() if items}


def operations_of(history: History, concurrency: int) -> dict[int, PlannedOp]:
    """Return the client operations of a history in a form that can be replayed, by invocation index.

    Leave out the reads that verify commits at the end of the run.
    """
    operations = {}
    for index in np.flatnonzero((history.process >= 0) & (history.type == INVOKE_CODE)).tolist():
        op = history.op(index)
        if op.f != READBACK:
            modes = {name: mode for name, mode in (op.ext or {}).items() if name not in (DUE, FINAL)}
            operations[index] = PlannedOp(op.time, int(op.process) % concurrency, op.f, op.value, modes)
    return operations


def _cut_off(fault: PlannedFault, limit: int) -> PlannedFault:
    return msgspec.structs.replace(fault, duration=min(fault.duration, limit - fault.start))


def _renamed(operations: Sequence[PlannedOp], names: dict[int, int]) -> tuple[PlannedOp, ...]:
    return tuple(msgspec.structs.replace(op, client=names.get(op.client, op.client)) for op in operations)


def _round(item: Any, step: int) -> Any:
    """Round the start of a fault or an operation, and the duration of a fault, which must not become 0."""
    changes = {"start": round(item.start / step) * step}
    if getattr(item, "duration", 0):
        changes["duration"] = max(round(item.duration / step), 1) * step
    return msgspec.structs.replace(item, **changes)
