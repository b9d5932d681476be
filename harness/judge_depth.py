"""The checkers that ``--deep`` and ``--value-size`` add to a run."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from quorumquake.checkers.coverage import modes_missed, modes_used
from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.stored_values import NAME, failed_at_values, find_wrong_values
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Checker, Workload
from quorumquake.harness.core.op import COLLECT, READBACK, SAFE_POINT, UNCONFIRMED_TS, Op
from quorumquake.harness.core.text import either
from quorumquake.harness.features.deep.feature import keeps_settings
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.modes import Modes


def value_checkers(spec: RunSpec, workload: Workload, history: History) -> list[Checker]:
    """Return the checker of long values, if the run has padded its values, or has lost one without that."""
    if not spec.padded_to and not ((spec.uses_library or spec.deep) and failed_at_values(history)):
        return []
    return [Invariant(NAME, partial(find_wrong_values, partial(_may_be_collected, spec, workload)))]


def _may_be_collected(spec: RunSpec, workload: Workload, history: History, op: Op) -> bool:
    if spec.deep:  # see ``harness.features.deep.safe_point``
        return False
    if {SAFE_POINT, UNCONFIRMED_TS} & (op.ext or {}).keys():  # see ``checkers.old_reads``
        return False
    if op.f == READBACK and not spec.cluster_choice.owned:  # older versions did not ask for the safe point
        return True
    ask = getattr(workload, "may_be_collected", None)
    return ask is not None and ask(history, op)


def required_modes(spec: RunSpec) -> tuple[str, ...]:
    """Return the ways to commit and to read that must happen. In a deep run, ``mixed`` means those of the cluster."""
    modes = Modes.of(spec)
    optional = [
        *(modes.commit if spec.deep and spec.commit == MIXED else ()),
        *(modes.read_from if spec.deep and spec.read_from == MIXED else ()),
    ]
    return tuple(mode for mode in modes.unusual() if mode not in optional)


def depth_warnings(spec: RunSpec, history: History, used: Mapping[str, int] | None = None) -> list[str]:
    """Return what a deep run has tried without success, or could not try. ``used``: its modes, if they are known."""
    if not spec.deep or spec.operations is not None:
        return []
    missed = modes_missed(modes_used(history) if used is None else used, Modes.of(spec).unusual())
    if not _has_collected(history):
        missed.append("garbage collection")
    warnings = [f"this deep run had no {either(missed)}"] if missed else []
    if keeps_settings(spec):
        warnings.append("--deep left the settings and the stores of this running cluster as they were")
    return warnings


def _has_collected(history: History) -> bool:
    """Return whether the safe point has risen: by a round of the nemesis, or by an operation of the workload."""
    if any(op.f == COLLECT and "in_force" in op.value for op in history.nemesis_ops()):
        return True
    return "collect" in history.f_names and any(
        op.f == "collect" and isinstance(op.value, dict) and op.value.get("safe_point") for op in history.ops(OK_CODE)
    )
