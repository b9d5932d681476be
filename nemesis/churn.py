"""Churn: regions split, move and merge all the time, so that other faults meet such changes often."""

import asyncio
import contextlib
from collections.abc import Awaitable, Sequence
from typing import Final, cast

from quorumquake.cluster.api import AIM_AT_CHANGES, BEGINS_THERE, Evidence, Faults
from quorumquake.cluster.api.raft import RaftMessages
from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import InstantFault, Parameter
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ROUND_MS: Final = 8_000
GRACE_S: Final = 1.5  # for the changes that are under way when a round is over
LANES: Final = 6  # changes at a time, each in its own part of the keys; other faults block many of them
MOVE_ONE_IN: Final = 5  # cycles; a move takes several times as long as a split and a merge
PAUSE_S: Final = 0.2  # between two cycles of a lane
LONGEST_PAUSE_S: Final = 1.6  # the pause doubles after each failure, because PD may refuse every order at once
MOST_BORDERS: Final = 16  # so that merges that fail cannot leave ever more regions
_AFTER_KEY: Final = b"~"


def spare_border(keys: Sequence[bytes], number: int) -> bytes:
    """Return a key near the workload's key ``number`` at which faults may split and merge again and again.

    It is none of the workload's keys, so a merge there keeps the regions with which the run began.
    """
    step = -(-len(keys) // MOST_BORDERS)
    return keys[number - number % step] + _AFTER_KEY


async def attempt(order: Awaitable[Evidence]) -> Evidence:
    """Await an order to PD. If it raises an error, return unverified evidence with the error's text."""
    try:
        return await order
    except Exception as error:  # noqa: BLE001 (PD refuses, for instance because the region is moving already)
        return Evidence(verified=False, measured={"error": str(error)})


def has_border(split: Evidence) -> bool:
    """Return whether a region begins at the key of an ordered split: by that split, or since earlier."""
    return split.verified or split.measured.get("why") == BEGINS_THERE


class Churn(InstantFault):
    """For some seconds, regions split and merge again, and their replicas move."""

    kind = "churn"
    wording = ("round of churn", "rounds of churn")
    needs = (AIM_AT_CHANGES, "split_region", "merge_region", "transfer_region")
    needs_roles = (TIKV,)
    in_all = False
    tried_again = False  # the next round comes soon
    real_ms = 2_000
    parameters = (Parameter("for_ms", whole_number(1, ROUND_MS), default=ROUND_MS),)
    first_ns = SECOND
    every_ns = 10 * SECOND  # between two rounds, a fault that must be alone can begin
    limit_s = ROUND_MS / 1000 + GRACE_S

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:  # noqa: ARG002
        """Return the plan of a round of the full length. Nothing in it is random."""
        return {"for_ms": ROUND_MS}

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Change regions for one round; return no targets, and the numbers of the changes that PD has confirmed."""
        keys = situation.keys
        borders = sorted({spare_border(keys, number) for number in range(len(keys))})
        if not borders:
            raise NotApplicable("the workload has no keys")
        ends_at = min(asyncio.get_running_loop().time() + plan["for_ms"] / 1000, situation.ends_at - GRACE_S)
        counts = {"splits": 0, "moves": 0, "merges": 0}
        size = -(-len(borders) // LANES)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(ends_at + GRACE_S), asyncio.TaskGroup() as lanes:
                for turn, at in enumerate(range(0, len(borders), size), start=plan["id"]):
                    lanes.create_task(_Lane(situation.faults, borders[at : at + size], counts).work(turn, ends_at))
        return [], Evidence(any(counts.values()), counts)


class _Lane:
    """Changes the regions at some ``borders``, one at a time, and adds what PD confirms to ``counts``.

    It merges what is split before it splits elsewhere: each further region slows the stores and the scans.
    """

    def __init__(self, faults: Faults, borders: Sequence[bytes], counts: dict[str, int]) -> None:
        self._faults = faults
        self._borders = borders
        self._counts = counts
        self._unmerged = [border for border in borders if self._is_split_at(border)]

    async def work(self, turn: int, ends_at: float) -> None:
        """Until ``ends_at``, split and merge, and sometimes move a replica."""
        now = asyncio.get_running_loop().time
        pause_s = PAUSE_S
        while now() < ends_at:
            turn += 1
            pause_s = PAUSE_S if await self._change(turn) else min(2 * pause_s, LONGEST_PAUSE_S)
            await asyncio.sleep(min(pause_s, ends_at - now()))

    async def _change(self, turn: int) -> bool:
        """Carry out one cycle; return whether PD has confirmed all of it."""
        border = self._borders[turn % len(self._borders)]
        if turn % MOVE_ONE_IN == 0:
            return (await self._count("moves", self._faults.transfer_region(border))).verified
        if self._unmerged:
            border = self._unmerged.pop(0)
        # An old border may have gone meanwhile. Without a split, the merge would remove one of the workload's.
        if not has_border(await self._count("splits", self._faults.split_region(border))):
            return False
        merge = await self._count("merges", self._faults.merge_region(border))
        if not merge.verified:
            self._unmerged.append(border)
        return merge.verified

    async def _count(self, change: str, order: Awaitable[Evidence]) -> Evidence:
        evidence = await attempt(order)
        self._counts[change] += int(evidence.verified)
        return evidence

    def _is_split_at(self, border: bytes) -> bool:
        members_of = cast("RaftMessages", self._faults).members_of
        before, after = members_of(border.removesuffix(_AFTER_KEY)), members_of(border)
        return bool(before and after and before.region != after.region)
