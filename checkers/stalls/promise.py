"""Decides whether the cluster had to serve a probe that failed.

The harness's own faults *excuse* a failure, and the checker ignores it. A slow machine only raises a *doubt*: the time
of that failure does not count towards the bound.
"""

import itertools
from collections.abc import Collection, Iterator
from typing import Final

from quorumquake.harness.core.text import listed
from quorumquake.harness.history.links import CLIENTS
from quorumquake.harness.records.stalls.probes import Attempt, Conditions, Sweep

PROMPT_MS: Final = 1_000  # for a server's answer to another call, and for the harness's own waits

# A write that waits in another region holds the resolved timestamps of its whole store back, and it blocks clients.
_NEED_ALL_REGIONS: Final = ("resolved-ts", "library")
_NEED_HEALTHY_LEADER: Final = (*_NEED_ALL_REGIONS, "replica")
OF_ONE_MEMBER: Final = ("replica", "member", "agreement", "read", "safe-ts")  # the attempt's name is a server


class Circumstances:
    """Judges the failed attempts of one sweep."""

    def __init__(self, sweep: Sweep) -> None:
        self._sweep = sweep
        self._faults = sweep.conditions
        self._prompt = {node for node, ms in sweep.answers_ms.items() if ms <= PROMPT_MS}
        self._failing = {attempt.kind for attempt in sweep.attempts if attempt.error}
        self._pd = next(
            (attempt.node for attempt in sweep.attempts if attempt.kind == "timestamps" and not attempt.error), ""
        )

    def excuses(self, attempt: Attempt) -> bool:
        """Return whether a fault or a lock suspends the promise, or the probe itself was at fault."""
        if self._faults.excuses or attempt.lock in ("untried", "alive") or not attempt.voters:
            return True
        if attempt.kind == "library" and CLIENTS in self._faults.weak:  # only the library uses the clients' links
            return True
        if self._waits_for_others(attempt) and self._faults != Conditions():
            return True
        return not any(self._majorities(attempt))

    def doubt(self, attempt: Attempt) -> str:
        """Return why the time of an attempt without an excuse does not count towards the bound; empty if it does."""
        if self._sweep.lag_ms > PROMPT_MS:
            return "the harness itself waited for a processor or its disk"
        if self._waits_for_others(attempt):
            return "other probes failed at the same time"
        if attempt.lock == "undecided":
            return "a lock could not be resolved"
        also = {attempt.name} if attempt.kind in OF_ONE_MEMBER else set()
        slow = min((sorted({*majority, *also} - self._prompt) for majority in self._majorities(attempt)), key=len)
        return f"{listed(slow)} did not answer other calls promptly" if slow else ""

    def doubt_of_replicas(self, attempt: Attempt) -> str:
        """Return why the replicas' states cast doubt on the probes' view of the region; empty if they confirm it."""
        if attempt.has_vanished:
            return ""
        states = attempt.states
        if not any(len(states.keys() & majority) for majority in self._majorities(attempt)):
            return "no replica of the majority revealed its state"
        if attempt.epoch is not None and max(state.epoch for state in states.values()) != attempt.epoch:
            return "PD and the replicas disagree on the region's epoch"
        return ""

    def _waits_for_others(self, attempt: Attempt) -> bool:
        if attempt.kind == "safe-ts":  # a region without a leader may hold a write, and so a lock in memory
            return any(other.kind == "agreement" and other.voters and not other.node for other in self._sweep.attempts)
        if attempt.kind == "library" and "key" in self._failing:
            return True
        return (attempt.kind in _NEED_ALL_REGIONS or attempt.lock == "undecided") and "region" in self._failing

    def _majorities(self, attempt: Attempt) -> Iterator[tuple[str, ...]]:
        """Yield each healthy, connected majority that hears no leader outside itself."""
        voters = sorted({node for group in attempt.voters for node in group})
        states = attempt.states.values()
        leaders = {*attempt.leaders, *(state.leader for state in states)} - {""}
        if any(state.merges_into for state in states):  # it waits for the target, which any of its stores may lead
            leaders.update(voters)
        quiet = set(self._faults.gone) - _acting_leaders(attempt)
        healthy = [node for node in voters if self._is_healthy(node)]
        if attempt.kind != "timestamps":
            healthy = [node for node in healthy if self._is_healthy(self._pd) and self._are_linked(node, self._pd)]
        for size in range(1, len(healthy) + 1):
            for nodes in itertools.combinations(healthy, size):
                if (
                    all(2 * len({*nodes} & {*group}) > len(group) for group in attempt.voters)
                    and all(self._are_linked(a, b) for a, b in itertools.combinations(nodes, 2))
                    and all(leader in nodes or self._is_cut_off(leader, nodes) for leader in leaders - quiet)
                    and (attempt.kind not in _NEED_HEALTHY_LEADER or attempt.node in nodes)
                    and (attempt.kind != "replica" or self._can_follow(attempt.name, attempt.node))
                ):
                    yield nodes

    def _is_healthy(self, node: str) -> bool:
        return bool(node) and node not in self._faults.gone and node not in self._faults.weak

    def _are_linked(self, a: str, b: str) -> bool:
        return are_linked(self._faults, a, b)

    def _can_follow(self, node: str, leader: str) -> bool:
        return self._is_healthy(node) and self._are_linked(node, leader)

    def _is_cut_off(self, leader: str, nodes: Collection[str]) -> bool:
        return not any(self._are_linked(leader, node) for node in nodes)


def are_linked(faults: Conditions, a: str, b: str) -> bool:
    """Return whether messages pass between two servers in both directions."""
    return (a, b) not in faults.cuts and (b, a) not in faults.cuts


def _acting_leaders(attempt: Attempt) -> set[str]:
    """Return the stores whose Raft thread says that it leads the region in the newest term.

    A hanging disk may block only the threads that write the Raft log. The leader then keeps sending heartbeats,
    so its followers start no election.
    """
    if attempt.kind == "timestamps":  # a member of PD answers from memory, even if its Raft thread hangs
        return set()
    newest = max((state.term for state in attempt.states.values()), default=0)
    return {node for node, state in attempt.states.items() if state.role == "leader" and state.term == newest}
