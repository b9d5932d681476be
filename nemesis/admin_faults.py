"""Faults that operators and PD's schedulers cause: moved leaders and replicas, and changed regions."""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Sequence
from typing import ClassVar, Final

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.harness.config.option_types import choice
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.effects import Effect, Resource, Stage
from quorumquake.nemesis.fault import Injection, InstantFault, LastingFault, Parameter
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ATTEMPTS: Final = 3
ATTEMPT_S: Final = 1.0
MOVE_S: Final = 2.5  # for an attempt that copies data
_MOVE: Final = ("move of data or leaders", "moves of data or leaders")


class PdTransfer(InstantFault):
    """PD elects another leader, and the TSO moves with it."""

    kind = "pd-transfer"
    wording = _MOVE
    needs = ("transfer_pd_leader",)
    real_ms = 10_000
    calm_ms = 100

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:  # noqa: ARG002
        """Ask PD's leader to resign; return that member and the evidence."""
        leader = situation.faults.pd_leader()
        if leader is None:
            raise NotApplicable("PD has no leader just now")
        return [leader], await situation.faults.transfer_pd_leader()


class _RegionFault(InstantFault):
    """The base of faults that change the region of one key, by the method of ``Faults`` that ``needs`` names."""

    wording = _MOVE
    aims_at_key = True
    needs_majority = True
    real_ms = 10_000
    attempt_s: ClassVar[float] = ATTEMPT_S  # how long one attempt may take

    def max_count(self, topology: Topology) -> int | None:
        """Return 0 if the workload has no keys; otherwise None, for no limit."""
        return None if topology.keys else 0

    def timeout_s(self, topology: Topology) -> float:
        """Return a time limit that is long enough for all attempts."""
        return max(super().timeout_s(topology), ATTEMPTS * self.attempt_s)

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Request the change for the region of the key; after a failure, a drawn fault tries those of the next keys.

        Return the leader that was asked last, as the only target, and the evidence.
        """
        return await _first_success(
            situation, situation.keys_from(plan["key"]), self.request(situation), self.attempt_s
        )

    def request(self, situation: Situation) -> Callable[[bytes], Awaitable[Evidence]]:
        """Return the function that changes the region of a key."""
        return getattr(situation.faults, self.needs[0])


class LeaderTransfer(_RegionFault):
    """The leadership of a region moves to another of its stores."""

    kind = "leader-transfer"
    needs = ("transfer_region_leader",)
    calm_ms = 100


class RegionTransfer(_RegionFault):
    """A replica of a region moves to a store that has none."""

    kind = "region-transfer"
    needs = ("transfer_region",)
    needs_roles = (TIKV,)
    attempt_s = MOVE_S

    def max_count(self, topology: Topology) -> int | None:
        """Return 0 if there are no keys, or no store is free to take a replica; otherwise None, for no limit."""
        return super().max_count(topology) if topology.has_spare_store else 0


class Merge(_RegionFault):
    """Two neighbouring regions merge."""

    kind = "merge"
    needs = ("merge_region",)
    calm_ms = 200
    attempt_s = MOVE_S  # PD first moves the replicas of both regions to the same stores

    def request(self, situation: Situation) -> Callable[[bytes], Awaitable[Evidence]]:
        """Return the function that merges the region of a key, and for a written fault no other one."""
        merge = situation.faults.merge_region
        return merge if situation.takes_substitutes else functools.partial(merge, only=True)


class Split(_RegionFault):
    """A region splits at a key at which no region starts yet."""

    kind = "split"
    needs = ("split_region",)
    calm_ms = 300  # then a merge is possible, wherever the replicas are

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw a key. If a region starts there at the moment of injection, the next possible key is used."""
        return {"key": stream.choice([key for key in range(topology.keys) if key not in topology.boundaries])}

    def max_count(self, topology: Topology) -> int | None:
        """Return how many splits a run can have: one for each key at which no region starts."""
        return topology.keys - len(topology.boundaries)

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Split at the drawn key, or at the next key where no region starts yet.

        Return the region's leader, as the only target, and the evidence.

        A plan with ``behind`` splits at a new key just after the drawn one.
        """
        if plan.get("behind"):
            new = b"%s~%d" % (situation.keys[plan["key"]], plan["id"])  # all attempts together add one region at most
            return await _first_success(situation, [new], situation.faults.split_region, self.attempt_s)
        count = len(situation.keys)
        numbers = [(plan["key"] + i) % count for i in range(count)]
        possible = {situation.keys[number]: number for number in numbers if number not in situation.boundaries}
        if not possible:
            raise NotApplicable("regions begin at all keys already")

        async def split(key: bytes) -> Evidence:
            evidence = await situation.faults.split_region(key)
            if evidence.verified:
                situation.boundaries.add(possible[key])
            return evidence

        keys = list(possible)[: None if situation.takes_substitutes else 1]
        return await _first_success(situation, keys, split, self.attempt_s)


async def _first_success(
    situation: Situation, keys: Sequence[bytes], request: Callable[[bytes], Awaitable[Evidence]], attempt_s: float
) -> tuple[list[str], Evidence]:
    """Send a request for the regions of these keys until one succeeds, at most once for each leader.

    Return a list with only the leader that was asked last, and its evidence, which is unverified if all attempts
    failed. There are at most ``ATTEMPTS``, each limited to ``attempt_s`` times the timeout factor. Raise NotApplicable
    if no region has a leader.

    A request may fail because its leader is cut off or about to be deposed; another leader may be fine.
    """
    tried: dict[str, Evidence] = {}
    limit = attempt_s * situation.timeout_factor
    for key in keys:
        leader = situation.faults.region_leader(key)
        if leader is None or leader in tried:
            continue
        try:
            async with asyncio.timeout(limit):
                tried[leader] = await request(key)
        except TimeoutError:
            tried[leader] = Evidence(verified=False, measured={"leader": leader, "timeout_s": limit})
        except Exception as error:  # noqa: BLE001 (PD refuses, for instance because the region is moving already)
            tried[leader] = Evidence(verified=False, measured={"leader": leader, "error": str(error)})
        if tried[leader].verified or len(tried) == ATTEMPTS:
            return [leader], tried[leader]
    if not tried:
        raise NotApplicable(f"{'no region has a' if keys[1:] else 'its region has no'} leader just now")
    leader, evidence = next(reversed(tried.items()))
    return [leader], evidence


SHUFFLED: Final = ("leader", "region", "hot-region")


class Shuffling(Effect, frozen=True):
    """PD keeps moving leaders, replicas or busy regions (``Faults.shuffle``)."""

    stage = Stage.SCHEDULERS
    what: str

    @property
    def resource(self) -> Resource:
        """This scheduler of PD."""
        return ("shuffle", self.what)

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Add the scheduler, or remove it."""
        return await faults.shuffle(self.what, on=on)

    @property
    def label(self) -> str:
        """The effect and what PD moves."""
        return f"shuffling {self.what}"


class Shuffle(LastingFault):
    """PD keeps moving leaders, replicas or busy regions."""

    kind = "shuffle"
    wording = _MOVE
    needs = ("shuffle",)
    needs_majority = True
    parameters = (Parameter("what", choice(*SHUFFLED), default=SHUFFLED[0], drawn=SHUFFLED),)
    lengths = (0, 30, 70)  # PD's schedulers are slow

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:  # noqa: ARG002
        """Return the effect that runs PD's shuffle scheduler. It has no target nodes."""
        return Injection([], [Shuffling(plan["what"])])
