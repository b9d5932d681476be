"""Follows whether each Raft group whose voters a fault has hit gets a leader among its healthy majority.

It only asks the servers for their state, so it neither wakes a region nor changes the history of a simulation. The
rules for stalls decide whether TiKV promises progress, and which time counts towards the bound.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final, NoReturn

from msgspec.structs import replace

from quorumquake.checkers.stalls.checker import FOREIGN
from quorumquake.checkers.stalls.promise import are_linked
from quorumquake.checkers.stalls.sweeps import Stall, StallFinder
from quorumquake.cluster.api.drill import PD_GROUP, Watch
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.records.stalls.probes import Attempt, Conditions, ReplicaState, Sweep
from quorumquake.harness.records.stalls.takeovers import Vacancy
from quorumquake.harness.stalls.agreement import leader_of
from quorumquake.harness.system.aio import all_of

_SWEEP_NS: Final = 500 * MILLISECOND
_NO_LEADER: Final = "no member of its majority leads"


@dataclass(frozen=True)
class Surroundings:
    """What ``Elections`` must know of the run.

    Attributes:
        conditions: returns what the faults have done since its last call.
        down: returns the servers that are dead or frozen.
        successes: returns how many operations have succeeded so far.
        knows_faults: whether the run has created the cluster.
    """

    conditions: Callable[[], Conditions]
    down: Callable[[], Collection[str]]
    successes: Callable[[], int]
    knows_faults: bool


@dataclass
class _Open:
    """A stall with the faults under which it began, and its last entry if it has outlasted an election."""

    stall: Stall
    faults: Conditions
    noted: Vacancy | None = None


class Elections:
    """Passes each vacancy to ``note``: when it has outlasted the longest election, and again as it changes."""

    def __init__(
        self, watch: Watch, clock: Clock, run: Surroundings, note: Callable[[Vacancy], None], bound_ms: int
    ) -> None:
        self._watch = watch
        self._clock = clock
        self._run = run
        self._note = note
        self._bound_ms = bound_ms
        self._faults = Conditions()  # of the last sweep
        self._led: set[int] = set()  # the groups that have shown a leader under these faults
        self._open: list[_Open] = []
        self._answers_ms: dict[str, int] = {}

    async def follow(self) -> NoReturn:
        """Run until cancelled."""
        clock = self._clock
        self._timers, _ = await self._watch.lookout.timers()
        self._bound_ms = max(self._bound_ms, self._timers.bound_ms)
        finder = StallFinder(self._bound_ms * MILLISECOND)
        end = clock.now()
        while True:
            start = end
            await clock.sleep_until(start + _SWEEP_NS)
            lag_ms = (clock.now() - start - _SWEEP_NS) // MILLISECOND
            self._answers_ms = {}
            attempts = await self._ask_groups() if self._faults.gone or self._faults.cuts else []
            end, faults = clock.now(), self._run.conditions()
            if faults != self._faults:  # the answers may be from before the change
                self._faults, attempts = faults, []
                self._led.clear()
            finder.add(Sweep(start, end, lag_ms, self._answers_ms, faults, attempts))
            self._follow_stalls(finder, {attempt.region for attempt in attempts if not attempt.error})

    # The servers.

    async def _ask_groups(self) -> list[Attempt]:
        watch = self._watch
        if self._faults.excuses:
            return []
        await watch.refresh()
        regions = (self._ask_region(region.id, region.leader, region.voters) for region in watch.regions)
        return await all_of([self._ask_pd(watch.pd_leader, tuple(watch.lookout.members)), *regions])

    async def _ask_pd(self, leader: str, members: tuple[str, ...]) -> Attempt:
        if self._can_lead(leader, members):
            return Attempt("timestamps", node=leader)
        # A leader whose disk hangs may go on serving from memory.
        mark = self._run.successes() if leader in self._hanging() else 0
        return await self._failure(Attempt("timestamps", mark=mark), self._watch.last_pd_leader, members)

    async def _ask_region(self, region: int, of_pd: str, voters: tuple[str, ...]) -> Attempt:
        passed = Attempt("region", region)
        if self._can_lead(of_pd, voters) and (region in self._led or not self._is_hit(voters)):
            return passed
        attempt = await self._failure(passed, of_pd, voters)
        states = attempt.states
        if self._can_lead(leader_of(states) or ("" if of_pd in states else of_pd), voters):
            self._led.add(region)
            return passed
        # Followers that hibernate campaign only after a request has woken them.
        return replace(attempt, voters=()) if any(state.hibernates for state in states.values()) else attempt

    async def _failure(self, attempt: Attempt, leader: str, voters: tuple[str, ...]) -> Attempt:
        """Return a failed attempt with the states of the voters that may lead, or may still send heartbeats."""
        asked = [node for node in voters if self._can_lead(node, voters) or node in self._hanging()]
        states = await all_of(self._ask(attempt.region, node) for node in asked)
        return replace(
            attempt,
            error=_NO_LEADER,
            leaders=(leader,) if leader else (),
            voters=(voters,) if self._is_hit(voters) else (),
            replicas=dict(zip(asked, states, strict=True)),
        )

    async def _ask(self, group: int, node: str) -> ReplicaState | str:
        began = self._clock.now()
        state = await self._watch.lookout.replica(group, node)
        if isinstance(state, ReplicaState):
            took_ms = (self._clock.now() - began) // MILLISECOND
            self._answers_ms[node] = max(self._answers_ms.get(node, 0), took_ms)
        return state

    # The faults.

    def _hanging(self) -> set[str]:
        return {*self._faults.gone} - {*self._run.down()}

    def _is_hit(self, voters: Sequence[str]) -> bool:
        faults = self._faults
        return any(node in faults.gone for node in voters) or any({*link} <= {*voters} for link in faults.cuts)

    def _can_lead(self, node: str, voters: Sequence[str]) -> bool:
        """Return whether the faults let a server exchange messages with a majority."""
        faults = self._faults
        reached = [voter for voter in voters if voter not in faults.gone and are_linked(faults, node, voter)]
        return bool(node) and node not in faults.gone and 2 * len(reached) > len(voters)

    def _election_ns(self, region: int, faults: Conditions) -> int:
        """Return the longest time that a sound majority needs for an election, without a split vote."""
        # A member of PD first elects a leader of etcd, then waits for the old lease, and then loads its state.
        of_pd = max(self._timers.pd_election_ms, Timers().election_ms)
        # Followers that still hear their leader wait until it has stepped down.
        elections = 2 if any((b, a) not in faults.cuts for a, b in faults.cuts) else 1
        return elections * (of_pd if region == PD_GROUP else self._timers.election_ms) * MILLISECOND

    # The record.

    def _follow_stalls(self, finder: StallFinder, led: Collection[int]) -> None:
        known = {id(followed.stall) for followed in self._open}
        self._open += [_Open(stall, self._faults) for stall in finder.current.values() if id(stall) not in known]
        still_open = []
        for followed in self._open:
            stall, faults = followed.stall, self._faults
            is_current = finder.current.get(stall.last.subject) is stall
            # A further fault restarts the bound, but the majority may yet take over from the first one.
            lasts = {*followed.faults.gone} <= {*faults.gone} and {*followed.faults.cuts} <= {*faults.cuts}
            was_filled = stall.has_recovered or (lasts and stall.last.region in led)
            if stall.end - stall.start > self._election_ns(stall.last.region, followed.faults):
                self._update(followed, was_filled=was_filled, is_current=is_current)
            if is_current or (followed.noted and lasts and not was_filled):
                still_open.append(followed)
        self._open = still_open

    def _update(self, followed: _Open, *, was_filled: bool, is_current: bool) -> None:
        stall, noted, knows_faults = followed.stall, followed.noted, self._run.knows_faults
        vacancy = Vacancy(
            stall.last.region,
            stall.start,
            stall.end,
            self._bound_ms,
            (stall.proof or stall.last).replicas or {},
            is_proved=knows_faults and stall.proof is not None,
            doubt=stall.doubt if knows_faults else FOREIGN,
            was_filled=was_filled,
        )
        # Only a killed run needs the entries in between, so their number grows slowly.
        is_stale = noted is None or 10 * (stall.end - noted.end) > stall.end - stall.start
        if vacancy != noted and (is_stale or not is_current or (noted and noted.is_proved != vacancy.is_proved)):
            followed.noted = vacancy
            self._note(vacancy)
