"""Faults of single requests. The clients carry them out themselves, so they need no rights on any server."""

import asyncio
from typing import Final

from quorumquake.cluster.api import DISTURB_REQUESTS, Evidence
from quorumquake.harness.config.option_types import whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import InstantFault, Parameter
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

ROUND_MS: Final = 8_000
DRAIN_S: Final = 5.0


class Requests(InstantFault):
    """For some seconds, requests are delayed, lose their answers or arrive late, and transactions are abandoned."""

    kind = "requests"
    wording = ("round of disturbed requests", "rounds of disturbed requests")
    needs = (DISTURB_REQUESTS,)
    in_all = False
    real_ms = 1_000
    parameters = (
        Parameter("for_ms", whole_number(1, ROUND_MS), default=ROUND_MS),
        Parameter("seed", whole_number(1), default=1),
    )
    first_ns = SECOND // 2
    every_ns = 10 * SECOND  # between two rounds the late requests drain, and a fault that must be alone can begin
    limit_s = ROUND_MS / 1000 + DRAIN_S

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:  # noqa: ARG002
        """Return a plan for one period of disturbed client requests: its length, and a random seed for the clients."""
        return {"for_ms": ROUND_MS, "seed": stream.between(1, 1 << 30)}

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Let the clients disturb their requests for one round; return no targets, and evidence with fault counts."""
        requests = situation.requests
        if requests is None:
            raise NotApplicable("the clients do not run in processes of their own")
        try:
            await requests.disturb(plan["seed"])
            await asyncio.sleep(min(plan["for_ms"] / 1000, situation.ends_at - asyncio.get_running_loop().time()))
        except Exception:  # after a cancellation, heal_all drains
            await requests.drain()
            raise
        done = await requests.drain()
        if not done.counts:
            raise NotApplicable("no request was disturbed, because the clients sent too few")
        return [], Evidence(verified=True, measured={"counts": done.counts, "afterwards": done.afterwards})
