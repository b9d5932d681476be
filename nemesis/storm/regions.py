"""The regions of one range, and their changes. Each change returns why it has not happened in time, or nothing."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from quorumquake.cluster.api.region_orders import Role
from quorumquake.cluster.api.stalls import Route
from quorumquake.harness.records.storm.steps import PARTS
from quorumquake.harness.system.aio import all_of
from quorumquake.nemesis.storm.ground import Ground

PATIENCE_S: Final = 3.0  # for a change; the range's own faults block many
_FOLLOWERS_S: Final = 2.5  # until the leader's next heartbeat to PD
_REFUSALS: Final = 3  # PD refuses for a moment after each change
_RETRY_S: Final = 0.2
_FEWEST_VOTERS: Final = 2


def roles_of(route: Route) -> dict[str, Role]:
    """Return the role of each replica, by its store."""
    return {store: "voter" if any(store in each for each in route.voters) else "learner" for store in route.peers}


class RangeRegions:
    """Tracks and changes the regions of one range.

    The first and the last of ``borders`` are the ends of the range; the inner borders divide it into its parts.

    Attributes:
        routes: the regions, as of the last ``look`` that covered the range.
        seen: collects the id of each region.
    """

    def __init__(self, ground: Ground, borders: Sequence[bytes]) -> None:
        self._ground = ground
        self._orders = ground.orders
        self._starts = dict(zip(PARTS, borders, strict=False))
        self._start, self._end = borders[0], borders[-1]
        self.routes: list[Route] = []
        self.seen: set[int] = set()
        self._replicas: dict[tuple[int, str], Route] = {}  # by region and store: the last route with that replica

    async def look(self) -> bool:
        """Ask PD, and return whether its regions cover the range. After a split they have a gap for a while."""
        routes = [each for each in await self._ground.next_routes() if self._start <= each.start < self._end]
        self.seen.update(each.id for each in routes)
        self._replicas |= {(each.id, store): each for each in routes for store in each.peers}
        if [self._start, *(each.end for each in routes)] != [*(each.start for each in routes), self._end]:
            return False
        self.routes = routes
        return True

    def take_removed(self) -> list[tuple[str, Route]]:
        """Return the replicas that were removed or merged away since the last call, and have no successor there."""
        current = {(each.id, store) for each in self.routes for store in each.peers}
        return [(store, self._replicas.pop((at, store))) for at, store in sorted(self._replicas.keys() - current)]

    async def await_followers(self) -> None:
        """Wait briefly until no replica is pending. After a split, a replica is pending until it answers its leader."""
        await self._await((), lambda: not any(each.lags for each in self.routes), _FOLLOWERS_S)

    def of(self, part: str) -> Route:
        """Return the region that has a part."""
        return next(each for each in self.routes if each.contains(self._starts[part]))

    async def for_each(self, parts: str, change: Callable[[str], Awaitable[str]]) -> str:
        """Call ``change`` once for each region of these parts, with one of its parts. Return the first failure."""
        chosen = {self.of(part).id: part for part in parts}
        return next(filter(None, await all_of(map(change, chosen.values()))), "")

    async def split(self, part: str) -> str:
        """Let a region begin with this part."""
        key = self._starts[part]
        return await self._carry_out(
            part, lambda region: self._orders.order_split(region, key), lambda: self.of(part).start == key
        )

    async def merge(self, source: str, target: str, patience_s: float = PATIENCE_S) -> str:
        """Merge the region of one part into that of a neighbouring part."""
        return await self._carry_out(
            source + target, self._orders.order_merge, lambda: self.of(source) == self.of(target), patience_s
        )

    async def lead(self, store: str, part: str) -> str:
        """Make ``store`` the leader of the region that has ``part``."""
        if roles_of(self.of(part)).get(store) != "voter":
            return f"{store} has no voter"
        return await self._carry_out(
            part, lambda region: self._orders.order_leader(region, store), lambda: self.of(part).leader == store
        )

    async def change_members(self, changes: Mapping[str, Role | None], part: str) -> str:
        """Give these stores these roles in a region. None removes a replica."""
        changed: dict[str, Role | None] = {**roles_of(self.of(part)), **changes}
        roles: dict[str, Role] = {store: role for store, role in changed.items() if role}
        if list(roles.values()).count("voter") < _FEWEST_VOTERS:
            return "too few voters would be left"

        def is_done() -> bool:
            return roles_of(self.of(part)) == roles and len(self.of(part).voters) == 1

        return await self._carry_out(part, lambda region: self._orders.order_members(region, roles), is_done)

    async def reunite(self) -> str:
        """Make the range one region with the usual number of voters again, by as few moves as possible."""

        def weight(store: str) -> int:
            return sum((store in each.peers) + (store == each.leader) for each in self.routes)

        kept = sorted(self._ground.stores, key=weight, reverse=True)[: self._ground.replicas]
        roles: dict[str, Role | None] = {store: "voter" if store in kept else None for store in self._ground.stores}
        failure = await self.for_each(PARTS, lambda part: self.change_members(roles, part))
        await self.await_followers()
        return failure or await self.merge("a", "b") or await self.merge("c", "b")

    async def _carry_out(
        self,
        parts: str,
        order: Callable[..., Awaitable[str]],
        is_done: Callable[[], bool],
        patience_s: float = PATIENCE_S,
    ) -> str:
        """Call ``order`` with the regions of these parts, and wait until PD shows the result."""
        refusal = ""
        for _ in range(_REFUSALS):
            if is_done():
                return ""
            regions = [self.of(part).id for part in parts]
            if not (refusal := await order(*regions)):
                return await self._await(regions, is_done, patience_s)
            await self._orders.withdraw_orders(*regions)  # the last one may still wait for a replica that lags
            await asyncio.sleep(_RETRY_S)
            await self.look()
        return f"PD refused: {refusal}"

    async def _await(self, regions: Sequence[int], is_done: Callable[[], bool], patience_s: float) -> str:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                while not is_done():
                    await self.look()
                return ""
        await self._orders.withdraw_orders(*regions)
        return f"not done within {patience_s:g} s"
