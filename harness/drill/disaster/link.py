"""The faults of a disaster as operations of the nemesis, and the link between the two sides of its cluster."""

from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import Final, Literal

from quorumquake.cluster.api import Cut, Evidence, Faults
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.drill.player import Player
from quorumquake.harness.feature import NemesisOps
from quorumquake.harness.records.drill.disaster_entries import Apart
from quorumquake.harness.records.drill.disasters import DISASTER, SITE_LINK
from quorumquake.harness.records.drill.entries import Entry
from quorumquake.nemesis.client import Performed, carry_out
from quorumquake.nemesis.situation import NotApplicable

LinkState = Literal["up", "uneven", "lag", "cut"]
Work = Callable[[], Awaitable[Evidence]]

# The cuts that are in force in each state of the link.
_CUTS: Final = frozendict({"up": (), "uneven": ("one store",), "lag": ("stores",), "cut": ("stores", "others")})


class DisasterFaults:
    """Runs a step of a disaster as an operation of the nemesis, so that the history records it with its evidence.

    Attributes:
        player: gives the operations to the nemesis.
    """

    def __init__(self, player: Player) -> None:
        self.player = player
        self._work: tuple[Sequence[str], Work] | None = None

    def nemesis_ops(self) -> NemesisOps:
        """Return the handlers of the operations."""
        return {f"{verb}-{kind}": self._perform for verb in ("start", "stop") for kind in (DISASTER, SITE_LINK)}

    async def start(self, kind: str, nodes: Sequence[str], work: Work, **plan: str) -> int:
        """Begin a fault of these nodes, and return its id. Raises NotApplicable if it is not verified."""
        (fault_id,) = self.player.take_ids(1)
        await self._carry_out(f"start-{kind}", fault_id, nodes, work, **plan)
        return fault_id

    async def stop(self, kind: str, fault_id: int, nodes: Sequence[str], work: Work) -> None:
        """End a fault. Raises NotApplicable if that is not verified."""
        await self._carry_out(f"stop-{kind}", fault_id, nodes, work)

    async def _carry_out(self, f: str, fault_id: int, nodes: Sequence[str], work: Work, **plan: str) -> None:
        self._work = (nodes, work)
        if error := (await self.player.perform(f, plan, fault_id)).error:
            raise NotApplicable(f"{f} failed: {error}")

    async def _perform(self, op: Op) -> Op:
        async def perform() -> Performed:
            assert self._work is not None
            nodes, work = self._work
            return list(nodes), await work()

        return await carry_out(op, perform(), lambda _: "it was not verified")


class Link:
    """The link between the ``near`` nodes and the ``far`` ones.

    Attributes:
        far: the far nodes.
        faults: the number of faults that the state ``cut`` consists of.
    """

    def __init__(
        self,
        faults: Faults,
        injector: DisasterFaults,
        clock: Clock,
        record: Callable[[Entry], None],
        *,
        near: Sequence[str],
        far: Sequence[str],
        stores: Sequence[str],
    ) -> None:
        self._faults = faults
        self._injector = injector
        self._clock = clock
        self._record = record
        self.far = far
        links = Cut.between(near, far).links
        of_stores = tuple(link for link in links if set(link) <= set(stores))
        others = tuple(link for link in links if link not in of_stores)
        of_one = tuple(link for link in of_stores if next(node for node in near if node in stores) in link)
        cuts = {"one store": of_one, "stores": of_stores, "others": others}
        self._cuts = {name: Cut(pairs) for name, pairs in cuts.items() if pairs}
        self._in_force: dict[str, int] = {}  # the id of the fault of each cut
        self.faults = len(self._cuts.keys() & _CUTS["cut"])

    async def set(self, state: LinkState) -> None:
        """Change the state of the link. New cuts begin before old ones heal. Raises NotApplicable if that fails."""
        since = self._clock.now()
        wanted = [name for name in _CUTS[state] if name in self._cuts]
        for name in [cut_name for cut_name in wanted if cut_name not in self._in_force]:
            cut = partial(self._faults.partition, self._cuts[name])
            self._in_force[name] = await self._injector.start(SITE_LINK, self._far_ends(name), cut, what=name)
            self._record(Apart(self._clock.now(), since, self._state_with(self._in_force)))
        if needless := [name for name in self._in_force if name not in wanted]:
            now = self._clock.now()
            self._record(Apart(now, now, self._state_with(wanted)))  # only the wanted cuts are certain from now on
        for name in reversed(needless):
            heal = partial(self._faults.heal, self._cuts[name])
            await self._injector.stop(SITE_LINK, self._in_force.pop(name), self._far_ends(name), heal)

    def _far_ends(self, cut: str) -> list[str]:
        return [node for node in self.far if any(node in link for link in self._cuts[cut].links)]

    @staticmethod
    def _state_with(cuts: Collection[str]) -> Literal["up", "lag", "cut"]:
        return "cut" if "others" in cuts else "lag" if "stores" in cuts else "up"
