"""The faults of a disaster as operations of the nemesis, and the link between the two sides of its cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, Literal

from quorumquake.cluster.api import Cut, Evidence, Faults
from quorumquake.harness.core.disaster_record import Apart
from quorumquake.harness.core.disasters import DISASTER, SITE_LINK
from quorumquake.harness.core.drill_record import Entry
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import NemesisOps
from quorumquake.harness.features.drill.orders import Orders
from quorumquake.nemesis.client import Performed, carry_out
from quorumquake.nemesis.situation import NotApplicable

LinkState = Literal["up", "lag", "cut"]
Work = Callable[[], Awaitable[Evidence]]

_CUTS: Final = {"up": 0, "lag": 1, "cut": 2}  # how many of the two cuts are in force


class Blows:
    """Lets the nemesis carry out a piece of work, so that the history has it as a fault with its evidence.

    Attributes:
        next_id: that of the next fault.
    """

    def __init__(self, orders: Orders) -> None:
        self._orders = orders
        self._work: tuple[Sequence[str], Work] | None = None
        self.next_id = 1

    def nemesis_ops(self) -> NemesisOps:
        """Return the handlers of the operations."""
        return {f"{verb}-{kind}": self._perform for verb in ("start", "stop") for kind in (DISASTER, SITE_LINK)}

    async def start(self, kind: str, nodes: Sequence[str], work: Work) -> int:
        """Begin a fault of these nodes, and return its id. Raises NotApplicable if it is not verified."""
        fault_id = self.next_id
        self.next_id += 1
        await self._order(f"start-{kind}", fault_id, nodes, work)
        return fault_id

    async def stop(self, kind: str, fault_id: int, nodes: Sequence[str], work: Work) -> None:
        """End a fault. Raises NotApplicable if that is not verified."""
        await self._order(f"stop-{kind}", fault_id, nodes, work)

    async def _order(self, f: str, fault_id: int, nodes: Sequence[str], work: Work) -> None:
        self._work = (nodes, work)
        done = await self._orders.carry_out(Op(-1, 0, NEMESIS, INFO, f, {"id": fault_id}))
        if done.error:
            raise NotApplicable(f"{f} failed: {done.error}")

    async def _perform(self, op: Op) -> Op:
        async def perform() -> Performed:
            assert self._work is not None
            nodes, work = self._work
            return list(nodes), await work()

        return await carry_out(op, perform(), lambda _: "it was not verified")


class Link:
    """The link between the ``near`` nodes and the ``far`` ones. One cut parts their stores, and a second one all else.

    Attributes:
        far: the far nodes.
        faults: how many faults make the state ``cut``.
    """

    def __init__(
        self,
        faults: Faults,
        blows: Blows,
        clock: Clock,
        record: Callable[[Entry], None],
        *,
        near: Sequence[str],
        far: Sequence[str],
        stores: Sequence[str],
    ) -> None:
        self._faults = faults
        self._blows = blows
        self._clock = clock
        self._record = record
        self.far = far
        links = Cut.between(near, far).links
        of_stores = tuple(link for link in links if set(link) <= set(stores))
        others = tuple(link for link in links if link not in of_stores)
        self._cuts = [Cut(each) for each in (of_stores, others) if each]
        self._in_force: list[int] = []  # the ids of the faults, for the first cuts
        self._state: LinkState = "up"
        self.faults = len(self._cuts)

    async def set(self, state: LinkState) -> None:
        """Bring the link into a state. Raises NotApplicable if that is not verified."""
        if state == self._state:
            return
        since = self._clock.now()
        wanted = min(_CUTS[state], len(self._cuts))
        if len(self._in_force) > wanted:  # from now on, nothing proves that the sides are apart
            self._record(Apart(since, since, state))
        while len(self._in_force) > wanted:
            heal = partial(self._faults.heal, self._cuts[len(self._in_force) - 1])
            await self._blows.stop(SITE_LINK, self._in_force.pop(), self.far, heal)
        while len(self._in_force) < wanted:
            cut = partial(self._faults.partition, self._cuts[len(self._in_force)])
            self._in_force.append(await self._blows.start(SITE_LINK, self.far, cut))
            self._record(Apart(self._clock.now(), since, "cut" if self._in_force[1:] else "lag"))
        self._state = state
