"""Faults that only the clients suffer: a deadline in the middle of a commit, and the loss of a store or of PD."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from typing import Final, Protocol, cast

from quorumquake.cluster.api import CUT_OFF_CLIENTS, HURRY_COMMITS, Evidence
from quorumquake.harness.core.op import COMMIT_DEADLINE_US, Op, transactions_in
from quorumquake.nemesis.effects import Unreachable
from quorumquake.nemesis.fault import Injection, InstantFault, LastingFault
from quorumquake.nemesis.situation import NotApplicable, Situation
from quorumquake.nemesis.targets import Plan, find_available_targets

# Of the usual duration. The request that decides is the last one, so most deadlines are late; the first ones still end
# commits that have become faster.
PERCENTS: Final = (80, 95, 65, 90, 75, 100, 50, 85, 70, 25)
EXPIRED: Final = 2  # commits that one fault ends
PATIENCE_S: Final = 4.0


class HurriedClients(Protocol):
    """Client processes that can give a commit a deadline."""

    async def hurry(self, percent: int) -> Op:
        """Give the next operation that may write a deadline for its commit; return its completion."""
        ...


class CommitDeadline(InstantFault):
    """Commits get a deadline of about their own duration, one after another, until it has ended some of them."""

    kind = "commit-deadline"
    wording = ("commit that ran out of time", "commits that ran out of time")
    needs = (HURRY_COMMITS,)
    in_all = False
    real_ms = 1_000

    async def perform(self, plan: Plan, situation: Situation) -> tuple[list[str], Evidence]:
        """Hurry commits. The evidence has the number of ``hurried`` operations, and the deadlines that expired."""
        clients = cast("HurriedClients", situation.clients)
        percents = itertools.islice(itertools.cycle(PERCENTS), plan["id"] % len(PERCENTS), None)
        hurried, expired = 0, []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE_S):
                while len(expired) < EXPIRED:
                    notes = transactions_in(await clients.hurry(next(percents)))
                    hurried += 1
                    expired += [each[COMMIT_DEADLINE_US] for each in notes if COMMIT_DEADLINE_US in each]
        if not expired:
            raise NotApplicable(f"no commit reached its deadline within {PATIENCE_S:g} s")
        return [], Evidence(verified=True, measured={"hurried": hurried, "expired_us": expired})


class ClientPartition(LastingFault):
    """All clients lose one store, or all members of PD. The servers and the harness still reach them."""

    kind = "client-partition"
    wording = ("partition of the clients", "partitions of the clients")
    needs = (CUT_OFF_CLIENTS,)
    in_all = False
    aims_at = (("region-leader", 2), ("pds", 1))  # a store without leaders gets no requests
    recovery_ms = (2_000, 4_000, 8_000)

    def resolve(self, plan: Plan, situation: Situation) -> Injection:
        """Aim at nodes that run. A store that has joined during the run is not behind the proxy."""
        routes = situation.proxy.routes if situation.proxy else {}
        others = [node for node in situation.topology.servers if node not in routes]
        targets = find_available_targets(plan, situation, [*situation.down, *others])
        if not routes.keys() >= set(targets):
            raise NotApplicable(f"the clients do not reach {', '.join(targets)} through the proxy")
        return Injection(targets, [Unreachable(tuple(targets))])
