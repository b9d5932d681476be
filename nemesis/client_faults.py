"""Faults that only the clients suffer: commit deadlines, the loss of a store or of PD, and broken connections."""

import asyncio
import contextlib
import itertools
from abc import abstractmethod
from typing import Final, Protocol, cast

from quorumquake.cluster.api import CUT_CONNECTIONS, CUT_OFF_CLIENTS, HURRY_COMMITS, Evidence
from quorumquake.cluster.connections.proxy import Direction, Proxy
from quorumquake.harness.core.op import COMMIT_DEADLINE_US, Op, transactions_in
from quorumquake.nemesis.effects.links import lost_by_clients
from quorumquake.nemesis.fault import Injection, InstantFault, LastingFault
from quorumquake.nemesis.found_targets import find_available_targets
from quorumquake.nemesis.situation import NotApplicable, Situation
from quorumquake.nemesis.targets import FaultParams

# Of the usual duration. The request that decides is the last one, so most deadlines are late; the first ones still end
# commits that have become faster.
PERCENTS: Final = (80, 95, 65, 90, 75, 100, 50, 85, 70, 25)
EXPIRED: Final = 2  # commits that one fault ends
HURRY_S: Final = 4.0  # the longest wait for these commits

DELAY_S: Final = 0.02  # longer than an announcement takes
SETTLE_S: Final = 0.1  # for data to reach the proxy
PATIENCE_S: Final = 2.0  # for a commit, or for its reply
LATE_S: Final = 0.5
STALL_S: Final = 1.5


class HurriedClients(Protocol):
    """Client processes that can give a commit a deadline."""

    async def hurry(self, percent: int) -> Op:
        """Set a deadline for the commit of the next writing operation; wait for its completion, and return that.

        The deadline is ``percent`` of the usual duration of a commit.
        """
        ...


class CommitDeadline(InstantFault):
    """Gives one commit after another a deadline near its usual duration, until some commits have timed out."""

    kind = "commit-deadline"
    wording = ("commit that ran out of time", "commits that ran out of time")
    needs = (HURRY_COMMITS,)
    in_all = False
    real_ms = 1_000

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Give commits tight deadlines until ``EXPIRED`` of them have timed out, or ``HURRY_S`` has passed.

        Return no target nodes, and evidence with the number of ``hurried`` operations and the deadlines that expired.
        """
        clients = cast("HurriedClients", situation.clients)
        percents = itertools.islice(itertools.cycle(PERCENTS), plan["id"] % len(PERCENTS), None)
        hurried = 0
        expired = []
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HURRY_S):
                while len(expired) < EXPIRED:
                    notes = transactions_in(await clients.hurry(next(percents)))
                    hurried += 1
                    expired += [each[COMMIT_DEADLINE_US] for each in notes if COMMIT_DEADLINE_US in each]
        if not expired:
            raise NotApplicable(f"no commit reached its deadline within {HURRY_S:g} s")
        return [], Evidence(verified=True, measured={"hurried": hurried, "expired_us": expired})


class ClientPartition(LastingFault):
    """All clients lose one store, or all members of PD. The servers and the harness still reach them."""

    kind = "client-partition"
    wording = ("partition of the clients", "partitions of the clients")
    needs = (CUT_OFF_CLIENTS,)
    in_all = False
    aims_at = (("region-leader", 2), ("pds", 1))  # a store without leaders gets no requests
    recovery_ms = (2_000, 4_000, 8_000)

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the effect that cuts the clients off from targets that run and are behind the proxy.

        A store that has joined during the run is not behind the proxy.
        """
        routes = situation.proxy.routes if situation.proxy else {}
        others = [node for node in situation.topology.servers if node not in routes]
        targets = find_available_targets(plan, situation, [*situation.down, *others])
        if not routes.keys() >= set(targets):
            raise NotApplicable(f"the clients do not reach {', '.join(targets)} through the proxy")
        return Injection(targets, [lost_by_clients(targets)])


class _ConnectionFault(InstantFault):
    """Disturbs the connections while a commit is on its way.

    The proxy delays all requests a little, until a client announces a commit. That commit is then inside the proxy,
    which holds it. The kinds differ in what becomes of it.
    """

    wording = ("broken connection", "broken connections")
    needs = (CUT_CONNECTIONS,)
    real_ms = 1_000

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:  # noqa: ARG002
        """Hold the next commit in the proxy and call ``disturb``; return no target nodes, and the evidence."""
        proxy = situation.proxy
        clients = situation.clients
        if proxy is None or clients is None:
            raise NotApplicable("the clients do not connect through the proxy")
        async with proxy.turn:
            with proxy.healing():
                proxy.requests.delay_s = DELAY_S
                try:
                    async with asyncio.timeout(PATIENCE_S):
                        await clients.next_commit()
                except TimeoutError:
                    raise NotApplicable(f"no client committed within {PATIENCE_S:g} s") from None
                measured = {"request_bytes": await _catch(proxy.requests), **await self.disturb(proxy)}
        return [], Evidence(verified=all(measured.values()), measured=measured)

    @abstractmethod
    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Act while the proxy holds the commit. Return measurements, which are 0 if the fault had no effect."""


async def _catch(direction: Direction) -> int:
    """Hold one direction of the proxy, and wait up to ``PATIENCE_S`` for data; return the number of held bytes."""
    direction.hold()
    for _ in range(round(PATIENCE_S / SETTLE_S)):
        await asyncio.sleep(SETTLE_S)
        if direction.waiting:
            break
    return direction.waiting


class LostCommit(_ConnectionFault):
    """The connections break before the commit reaches the server."""

    kind = "lost-commit"

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Cut the connections to the clients and to the servers, so that the held commit is lost.

        Return their number as ``connections_cut``.
        """
        return {"connections_cut": proxy.cut()}


class LostReply(_ConnectionFault):
    """The server commits, but the connections break before its reply arrives."""

    kind = "lost-reply"

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Deliver the held commit, hold the reply, and cut the connections; return counts of reply bytes and cuts."""
        proxy.requests.release()
        return {"reply_bytes": await _catch(proxy.replies), "connections_cut": proxy.cut()}


class LateCommit(_ConnectionFault):
    """The commit reaches the server after its client has lost the connection."""

    kind = "late-commit"

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Cut only the connections to the clients, and hold the commit for ``LATE_S`` more.

        Return their number as ``connections_cut``.
        """
        cut = proxy.cut(only_clients=True)
        await asyncio.sleep(LATE_S)
        return {"connections_cut": cut}


class Stall(_ConnectionFault):
    """Nothing flows for a while, and the committing transaction keeps its locks."""

    kind = "stall"
    wording = ("stalled connection", "stalled connections")

    async def disturb(self, proxy: Proxy) -> dict[str, int]:
        """Hold requests and replies for ``STALL_S``; return the number of bytes that waited."""
        proxy.replies.hold()
        await asyncio.sleep(STALL_S)
        return {"stalled_bytes": proxy.requests.waiting + proxy.replies.waiting}
