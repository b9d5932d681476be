"""Searches for runs that break a promise: draws runs at random, and changes those that reached new states.

Each run leaves some faults out, so that no kind hides the effect of another one ("swarm testing"). The search goes on
in generations of a fixed size. What a run is depends on the seed, on its number, and on the generations before, but not
on how many runs are carried out at a time.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from quorumquake.checkers.evidence import merge
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError, describe
from quorumquake.harness.core.interfaces import WorkloadOption
from quorumquake.harness.core.op import WORKLOAD_ERROR
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.stored import judge
from quorumquake.reports.wording import first_finding
from quorumquake.workloads.parts.registry import traits_of, workload_class

GENERATION: Final = 50  # runs that are drawn before their results steer the search; they can run in parallel
_FRESH_ONE_IN: Final = 2  # runs are drawn anew, so that the search does not stay near its first runs
_MUTATED_SETTINGS: Final = 2  # of a parent run; few, so that its child is likely to reach the same states
_NEW_SEED_ONE_IN: Final = 2  # children get a new seed; the others keep their parent's random streams
_NEMESIS_ONE_IN: Final = 2  # nemeses are kept in a run, which makes all subsets equally likely

# What is drawn for each run, by the field of ``RunSpec``.
_SETTINGS: Final[Mapping[str, Sequence[Any]]] = {
    "nemesis_interval_s": (1.0, 2.0, 3.0, 5.0, 8.0),
    "concurrency": (5, 10, 15, 20),
    "nodes": (3, 4, 5, 7),
    "latency": (1, 3, 10, 30, 60, 100),
}
_MODES: Final[Mapping[str, Sequence[Any]]] = {
    "locks": (None, "optimistic", "pessimistic", MIXED),
    "commit": ("two-phase", "async", "one-phase", MIXED),
    "read_from": ("leader", "leader", "follower", "stale", MIXED),
    "staleness_s": (1.0, 5.0, 10.0),
}
_TIME_LIMITS_S: Final = (20.0, 40.0, 60.0, 90.0)  # an election takes 10 to 20 s
_OPERATIONS: Final = (250, 500, 1000)  # of a run without faults
# Options of workloads that change how often operations meet, not what is promised.
_SIZES: Final = ("keys", "accounts", "items", "length", "read_share")


class SearchTrial(msgspec.Struct):
    """The summary of one simulated run of a search: its verdict, its finding and the states that it reached.

    Attributes:
        spec: the run, which can be repeated.
        code: the exit code that it would have had, if it does not matter how many operations succeeded.
        found: the name of the most important anomaly, or of the exception that ended the run; empty if there is none.
        summary: one sentence about the finding.
        operations: how many operations the clients began.
        unknown: how many of them had an unknown outcome.
        reached: how often the cluster reached each of ``cluster.sim.states.STATES``.
    """

    spec: RunSpec
    code: ExitCode
    found: str = ""
    summary: str = ""
    operations: int = 0
    unknown: int = 0
    reached: dict[str, int] = {}

    @property
    def is_finding(self) -> bool:
        """Whether the run has an anomaly or ended with an error."""
        return self.code not in (ExitCode.VALID, ExitCode.UNKNOWN)


def try_run(spec: RunSpec) -> SearchTrial:
    """Carry out a simulated run in memory and judge it. Whatever fails becomes a part of the result."""
    try:
        plan = plan_run(spec)
        history = simulate_run(plan)
        results = judge(history, spec)
    except Exception as error:  # noqa: BLE001 (the other runs go on)
        text, code = describe(error)
        return SearchTrial(spec, code, type(error).__name__, text)
    # One run may prove little, because its faults last long. The search as a whole has enough operations.
    valid = merge([verdict for verdict in results.verdicts if verdict.checker != Coverage.name])
    found = results.anomalies() if valid is False else []
    if not found and (mistake := _mistake_in(history)):
        return SearchTrial(spec, ExitCode.USAGE, UsageError.__name__, mistake)
    of_clients = history.type[history.process >= 0]
    return SearchTrial(
        spec,
        code_of(valid),
        found[0].name if found else "",
        first_finding(results) if found else "",
        operations=int((of_clients == INVOKE_CODE).sum()),
        unknown=int((of_clients == INFO_CODE).sum()),
        reached=dict(facilities_of(plan.cluster).reached),
    )


def _mistake_in(history: History) -> str:
    """Return the first error in the code of the workload itself; empty if there is none."""
    errors = (op.error for op in history.ops(INFO_CODE) if op.error_word == WORKLOAD_ERROR)
    return next((str(error[-1]) for error in errors if isinstance(error, list)), "")


def _around(option: WorkloadOption, default: int) -> tuple[int, int, int]:
    """Return a smaller value, the default, and a larger one."""
    larger = (100 + default) // 2 if option.name == "read_share" else 2 * default  # a share is in percent
    return max(option.minimum, default // 2), default, larger


class RunSearch:
    """Draws simulated runs at random, and mutates the runs that reached new states of the cluster.

    Args:
        base: the run to vary. Its seed is that of the search.
        fixed: the fields of ``base`` that must stay as they are; workload options have the prefix ``option.``.

    Attributes:
        base: the run to vary.
        runs: how many runs have been merged.
    """

    def __init__(self, base: RunSpec, fixed: frozenset[str]) -> None:
        self.base = base
        self.runs = 0
        self._streams = Streams(base.seed).below("search")
        self._known: set[tuple[str, int]] = set()  # states, each with the magnitude of its count
        self._parents: list[RunSpec] = []  # runs that reached something new
        choices = {name: values for name, values in _SETTINGS.items() if name not in fixed}
        workload = workload_class(base.workload)
        if traits_of(workload).has_transactions:
            choices |= {name: values for name, values in _MODES.items() if name not in fixed}
        self._choices = choices
        self._sizes = {
            option.name: _around(option, option.default)
            for option in workload.OPTIONS
            if option.name in _SIZES and isinstance(option.default, int) and f"option.{option.name}" not in fixed
        }

    def generation(self, size: int = GENERATION) -> list[RunSpec]:
        """Draw the specs of the next ``size`` runs: new ones, and mutations of runs that reached new states."""
        return [self._vary(self._streams("run", self.runs + number)) for number in range(size)]

    def merge(self, trial: SearchTrial) -> None:
        """Count a run, and keep it for mutation if it reached a new state. Pass runs in the order of ``generation``."""
        self.runs += 1
        found = {(state, count.bit_length()) for state, count in trial.reached.items()}
        if not found <= self._known:
            self._known |= found
            self._parents.append(trial.spec)

    def _vary(self, stream: Stream) -> RunSpec:
        """Draw a new run, or change one that has reached something new."""
        drawn = self.draw(stream)
        if not self._parents or stream.chance(1, _FRESH_ONE_IN):
            return drawn
        parent = stream.choice(self._parents[-GENERATION:])
        mutated = stream.sample([*self._choices, "nemesis", "workload_options", "time"], _MUTATED_SETTINGS)
        changes = {name: getattr(drawn, name) for name in mutated if name != "time"}
        if "time" in mutated:
            changes |= {"time_limit_s": drawn.time_limit_s, "rate": drawn.rate}
        if stream.chance(1, _NEW_SEED_ONE_IN):
            changes["seed"] = drawn.seed
        return dataclasses.replace(parent, **changes)

    def draw(self, stream: Stream) -> RunSpec:
        """Draw a run that does not depend on other runs."""
        base = self.base
        time_limit_s = stream.choice(_TIME_LIMITS_S)
        sizes = {name: stream.choice(values) for name, values in self._sizes.items()}
        nemesis = tuple(name for name in base.nemesis if stream.chance(1, _NEMESIS_ONE_IN))
        return dataclasses.replace(
            base,
            **{name: stream.choice(values) for name, values in self._choices.items()},
            seed=stream.below(2**32),
            nemesis=nemesis or base.nemesis,
            time_limit_s=time_limit_s,
            rate=float(round(stream.choice(_OPERATIONS) / time_limit_s)),
            workload_options={**base.workload_options, **sizes},
        )
