"""Draws simulated runs at random, and mutates the runs that reached new states.

Each run leaves some faults out, so that no kind hides the effect of another kind ("swarm testing"). The search goes on
in generations of a fixed size. A run depends on the seed, on its number, and on the generations before, but not
on how many runs are carried out at a time.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import WorkloadOption
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.run.fault_selection import needed_limit_s
from quorumquake.workloads.parts.registry import traits_of, workload_class

GENERATION: Final = 50  # runs that are drawn before their results steer the search; they can run in parallel
_FRESH_ONE_IN: Final = 2  # one run in two is no mutation, so that the search does not stay near its first runs
_MUTATED_SETTINGS: Final = 2  # of a parent run; few, so that its child is likely to reach the same states
_NEW_SEED_ONE_IN: Final = 2  # one child in two gets a new seed; the others keep their parent's random streams
_NEMESIS_ONE_IN: Final = (
    2  # a run keeps each nemesis with a chance of one in two, which makes all subsets equally likely
)

# What is drawn for each run, by the field of ``RunSpec``.
_SETTINGS: Final[Mapping[str, Sequence[Any]]] = frozendict({
    "nemesis_interval_s": (1.0, 2.0, 3.0, 5.0, 8.0),
    "concurrency": (5, 10, 15, 20),
    "nodes": (3, 4, 5, 7),
    "latency": (1, 3, 10, 30, 60, 100),
})
_MODES: Final[Mapping[str, Sequence[Any]]] = frozendict({
    "locks": (None, "optimistic", "pessimistic", MIXED),
    "commit": ("two-phase", "async", "one-phase", MIXED),
    "read_from": ("leader", "leader", "follower", "stale", MIXED),
    "staleness_s": (1.0, 5.0, 10.0),
})
_TIME_LIMITS_S: Final = (20.0, 40.0, 60.0, 90.0)  # an election takes 10 to 20 s
_OPERATIONS: Final = (250, 500, 1000)  # of a run without faults
# Options of workloads that change how often operations meet, not what is promised.
_SIZES: Final = ("keys", "accounts", "items", "length", "read_share")


def _around(option: WorkloadOption, default: int) -> tuple[int, int, int]:
    """Return a smaller value, the default, and a larger one."""
    larger = (100 + default) // 2 if option.name == "read_share" else 2 * default  # a share is in percent
    return max(option.minimum, default // 2), default, larger


class RunSearch:
    """Draws simulated runs at random, and mutates the runs that reached new states of the cluster.

    Args:
        base: the run to vary. Its seed is that of the search.
        fixed: the fields of ``base`` that must stay as they are; workload options have the prefix ``option.``.
        states: the states that earlier runs have reached, each with the magnitude of its count. ``merge`` adds to it.
        parents: the numbers of the runs that reached a new state. ``merge`` adds to it.
    """

    def __init__(self, base: RunSpec, fixed: frozenset[str], states: set[tuple[str, int]], parents: list[int]) -> None:
        self.base = base
        self._streams = Streams(base.seed).below("search")
        self._least_s = needed_limit_s(base, base.nemesis)
        self._states = states
        self._parents = parents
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

    def merge(self, number: int, reached: Mapping[str, int]) -> None:
        """Keep a run for mutation if it reached a new state. Pass the runs in the order of their numbers."""
        found = {(state, count.bit_length()) for state, count in reached.items()}
        if not found <= self._states:
            self._states |= found
            self._parents.append(number)

    def spec(self, number: int) -> RunSpec:
        """Return the run with this number, from 0: a new one, or a mutation of a run of an earlier generation."""
        stream = self._streams("run", number)
        drawn = self.draw(stream)
        parents = [earlier for earlier in self._parents if earlier // GENERATION < number // GENERATION]
        if not parents or stream.chance(1, _FRESH_ONE_IN):
            return drawn
        parent = self.spec(stream.choice(parents[-GENERATION:]))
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
        time_limit_s = max(stream.choice(_TIME_LIMITS_S), self._least_s)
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
