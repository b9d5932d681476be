"""Churn: regions split, move and merge all the time, so that other faults meet such changes often."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Sequence
from typing import Final

from quorumquake.cluster.api import AIM_AT_CHANGES, BEGINS_THERE, Evidence, Faults
from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import InstantFault, Parameter
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ROUND_MS: Final = 8_000
EVERY_NS: Final = 10 * SECOND  # between two rounds, a fault that must be alone can begin
GRACE_S: Final = 1.5  # for the changes that are under way when a round is over
LANES: Final = 6  # changes at a time, each in its own part of the keys; other faults block many of them
MOVE_ONE_IN: Final = 5  # cycles; a move takes several times as long as a split and a merge
PAUSE_S: Final = 0.2  # between two cycles of a lane; PD may refuse every order at once
MOST_BORDERS: Final = 16  # so that merges that fail cannot leave ever more regions


def spare_border(keys: Sequence[bytes], number: int) -> bytes:
    """Return a key near the workload's key ``number`` at which faults may split and merge again and again.

    It is none of the workload's keys, so a merge there keeps the regions with which the run began.
    """
    step = -(-len(keys) // MOST_BORDERS)
    return keys[number - number % step] + b"~"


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

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:  # noqa: ARG002
        """Return the plan of a round of the full length. Nothing in it is random."""
        return {"for_ms": ROUND_MS}

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:
        """Return ``(start, 0)`` in ns for a round every ``EVERY_NS``, beside all other faults."""
        return [(start, 0) for start in range(min(SECOND, limit_ns // 4), limit_ns, EVERY_NS)]

    def timeout_s(self, topology: Topology) -> float:  # noqa: ARG002
        """Return a time limit that covers the longest round."""
        return ROUND_MS / 1000 + GRACE_S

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
                    lanes.create_task(_churn(situation.faults, borders[at : at + size], turn, ends_at, counts))
        return [], Evidence(any(counts.values()), counts)


async def _churn(faults: Faults, borders: Sequence[bytes], turn: int, ends_at: float, counts: dict[str, int]) -> None:
    """Until ``ends_at``, split and merge, and sometimes move a replica. Add what PD confirms to ``counts``."""

    async def count(change: str, order: Awaitable[Evidence]) -> Evidence:
        evidence = await attempt(order)
        counts[change] += int(evidence.verified)
        return evidence

    while asyncio.get_running_loop().time() < ends_at:
        turn += 1
        border = borders[turn % len(borders)]
        if turn % MOVE_ONE_IN == 0:
            await count("moves", faults.transfer_region(border))
        elif has_border(await count("splits", faults.split_region(border))):
            await count("merges", faults.merge_region(border))
        await asyncio.sleep(PAUSE_S)
