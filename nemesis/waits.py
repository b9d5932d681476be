"""Waits until the servers show the state that a step of a scenario needs, and proves that its fault came in time."""

import asyncio
import contextlib
import itertools
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from quorumquake.cluster.api import Cluster, Evidence, Faults
from quorumquake.cluster.api.drill import SeenRegion, Watch
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.op import STATE_LOST, WAITED
from quorumquake.harness.core.planned import EVICTED, LEADERS_LEFT, LOG_BEHIND, STATES, PlannedFault, Wait
from quorumquake.harness.core.text import count, duration, listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import ReplicaState
from quorumquake.harness.system.aio import until, until_true
from quorumquake.nemesis.log_lag import Lag, lag_in
from quorumquake.nemesis.situation import NotApplicable

USUAL_LAG: Final = 8  # entries; a follower that lacks more is behind
_POLL_S: Final = 0.05
_SIMULATED_POLL_S: Final = 0.005  # a simulated store catches up within a few messages
_LOOK_S: Final = 1.0  # between two looks at the leaders, among which the fault chooses its target
_REGIONS: Final = 16  # of each store, whose logs are compared at a time


def require_visible(faults: Iterable[PlannedFault], cluster: Cluster) -> None:
    """Raise a UsageError if a fault waits for a state that this cluster cannot show."""
    facilities = facilities_of(cluster)
    for fault in faults:
        if (wait := fault.wait) is None:
            continue
        if facilities.lookout is None:
            raise fault.refusal("wait_for needs a cluster of TiKV whose servers quorumquake can ask")
        if wait.state == EVICTED and cluster.deterministic:
            raise fault.refusal("the simulated PD evicts no store: use --cluster docker")
        if not STATES[wait.state].is_of_stores and (cluster.deterministic or facilities.lacks_auto_sync):
            raise fault.refusal(f"{wait.state} needs DR Auto-Sync: use --cluster docker with a --topology that has it")


@dataclass
class _Sight:
    """What a wait has last seen: in words, and as the lag of each region on each store that was behind."""

    words: str = "nothing, because PD did not answer"
    lags: dict[str, dict[int, Lag]] = field(default_factory=dict)


class Waits:
    """Carries out waits, several at a time. Each has the id of its fault."""

    def __init__(self, watch: Watch | None, faults: Faults, *, real: bool) -> None:
        self._optional_watch = watch
        self._faults = faults
        self._poll_s = _POLL_S if real else _SIMULATED_POLL_S
        self._limits: list[asyncio.Timeout] = []  # of the waits under way
        self._behind: dict[int, tuple[float, _Sight]] = {}  # when a wait has seen a lag, until its fault is in force

    @property
    def _watch(self) -> Watch:
        assert self._optional_watch is not None  # see ``require_visible``
        return self._optional_watch

    def is_hurried(self, fault_id: int) -> bool:
        """Return whether a fault must come before a store catches up. Its wait has kept ``Faults.look`` fresh."""
        return fault_id in self._behind

    def end_all(self) -> None:
        """Let the waits under way fail now."""
        for limit in self._limits:
            if not limit.expired():
                limit.reschedule(asyncio.get_running_loop().time())

    async def wait(self, fault_id: int, wait: Wait, stores: Sequence[str], left_s: float) -> Evidence:
        """Wait until each of the stores has the state, but for ``left_s`` at most. Raises NotApplicable."""
        state = STATES[wait.state]
        if state.is_of_stores and not stores:
            raise NotApplicable(f"{wait.state} is a state of stores, and the targets of {wait.on} include no store")
        clock, sight, goal = asyncio.get_running_loop().time, _Sight(), state.words.format(listed(stores))
        began = clock()
        limit = asyncio.timeout(min(wait.limit / SECOND, left_s))
        try:
            async with limit, self._watch.closely():
                self._limits.append(limit)
                if wait.state == LOG_BEHIND:
                    await self._until_behind(stores, sight)
                    self._behind[fault_id] = (clock(), sight)
                else:
                    await until_true(lambda: self._shows(wait.state, stores, sight), math.inf, _POLL_S)
        except TimeoutError:
            raise NotApplicable(f"it waited {_since(began)} in vain until {goal}; last seen: {sight.words}") from None
        finally:
            with contextlib.suppress(ValueError):
                self._limits.remove(limit)
        words = f"{_since(began)} until {goal}" + (f": {sight.words}" if sight.lags else "")
        return Evidence(verified=True, measured={WAITED: words, **({"logs": _logs(sight.lags)} if sight.lags else {})})

    def _shows(self, state: str, stores: Sequence[str], sight: _Sight) -> bool:
        """Return whether PD shows a state now."""
        watch = self._watch
        if state == LEADERS_LEFT:
            if not watch.regions or not all(region.leader for region in watch.regions):
                sight.words = "PD did not know the leader of each region"
                return False
            led = watch.regions_led()
            sight.words = listed([f"{store} led {count(led[store], 'region')}" for store in stores])
            return not any(led[store] for store in stores)
        if state == EVICTED:
            scores = listed([f"{store} had a slow score of {watch.slow_score(store)}" for store in stores])
            sight.words = f"PD had evicted {listed(watch.evicted) or 'no store'}, and {scores}"
            return set(stores) <= set(watch.evicted)
        sight.words = f"the state was {watch.sync_state}" if watch.sync_state else "PD showed no DR Auto-Sync"
        return watch.sync_state == state

    # A log that is behind.

    async def _until_behind(self, stores: Sequence[str], sight: _Sight) -> None:
        looking = asyncio.create_task(self._keep_looking())
        try:
            for store in stores:
                await self._until_it_answers(store, sight)
            while True:
                found = dict(zip(stores, await asyncio.gather(*map(self._lags_of, stores)), strict=True))
                sight.words = "; ".join(_lag_words(store, lags) for store, lags in found.items())
                sight.lags = {store: _beyond_usual(lags) for store, lags in found.items()}
                if all(sight.lags.values()):
                    return
                await asyncio.sleep(2 * self._poll_s)
        finally:
            looking.cancel()

    async def _keep_looking(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_S)
            await self._faults.look()

    def _regions_of(self, store: str) -> list[SeenRegion]:
        return [region for region in self._watch.regions if store in region.voters][:_REGIONS]

    async def _until_it_answers(self, store: str, sight: _Sight) -> None:
        """Ask again without awaiting the last answer: a request to a server that is down may hang for a second."""
        questions: list[asyncio.Task[ReplicaState | str]] = []
        try:
            for turn in itertools.count():
                if regions := self._regions_of(store):
                    region = regions[turn % len(regions)]
                    questions.append(asyncio.create_task(self._watch.lookout.replica(region.id, store)))
                else:
                    sight.words = f"PD listed no region with a replica on {store}"
                await asyncio.sleep(self._poll_s)
                for question in [question for question in questions if question.done()]:
                    questions.remove(question)
                    if not isinstance(answer := question.result(), str):
                        return
                    sight.words = f"{store} did not answer: {answer}"
        finally:
            for question in questions:
                question.cancel()

    async def _lags_of(self, store: str) -> dict[int, Lag]:
        regions = self._regions_of(store)
        lags = await asyncio.gather(*(lag_in(region, [store], self._watch.lookout) for region in regions))
        return {region.id: lag for region, lag in zip(regions, lags, strict=True) if lag}

    async def confirm(self, fault_id: int, targets: Sequence[str], evidence: Evidence) -> Evidence:
        """Add to the evidence of a fault in force whether its stores still lack entries that they lacked before.

        A store that the fault itself has silenced cannot say so. Then only the reading before the fault counts.
        """
        if fault_id not in self._behind:
            return evidence
        seen_at, sight = self._behind.pop(fault_id)
        proof = {"lag_seen": f"{_since(seen_at)} earlier"}
        found = await asyncio.gather(*(self._read_again(store, lags) for store, lags in sight.lags.items()))
        again = dict(zip(sight.lags, found, strict=True))
        for store, lags in again.items():
            if len(lags) == len(sight.lags[store]) and not any(lag.entries for lag in lags.values()):
                proof[STATE_LOST] = (
                    f"{store} had caught up when the fault was in force, {_since(seen_at)} after the wait"
                )
            elif store not in targets and not any(lag.entries for lag in lags.values()):
                proof[STATE_LOST] = f"{store} did not show that it was still behind when the fault was in force"
        proof["still_behind"] = "; ".join(_lag_words(store, lags) for store, lags in again.items())
        return Evidence(evidence.verified, {**proof, **evidence.measured, "logs": _logs(again)})

    async def _read_again(self, store: str, before: dict[int, Lag]) -> dict[int, Lag]:
        """Compare a store's logs with the positions that were committed before. A later answer proves as much."""

        async def read() -> dict[int, Lag]:
            states = await asyncio.gather(*(self._watch.lookout.replica(region, store) for region in before))
            answers = zip(before.items(), states, strict=True)
            return {region: lag._replace(last=own.last) for (region, lag), own in answers if not isinstance(own, str)}

        return await until(read, bool, 2 * self._poll_s, self._poll_s)


def _since(began: float) -> str:
    return duration(round((asyncio.get_running_loop().time() - began) * SECOND))


def _beyond_usual(lags: dict[int, Lag]) -> dict[int, Lag]:
    return {region: lag for region, lag in lags.items() if lag.entries > USUAL_LAG}


def _lag_words(store: str, lags: dict[int, Lag]) -> str:
    if not lags:
        return f"{store} or its leaders did not report their logs"
    lacking = [lag.entries for lag in lags.values() if lag.entries]
    if not lacking:
        return f"{store} lacked no entry"
    return f"{store} lacked {count(sum(lacking), 'entry', 'entries')} in {count(len(lacking), 'region')}"


def _logs(lags: dict[str, dict[int, Lag]]) -> dict[str, dict[str, dict[str, int]]]:
    return {store: {f"region {region}": lag._asdict() for region, lag in own.items()} for store, own in lags.items()}
