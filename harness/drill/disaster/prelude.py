"""Carries out the steps of ``--prelude``, which lead to the moment of a disaster."""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Sequence
from typing import Final, cast

from quorumquake.cluster.api.drill import Watch
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.pd.api import PdError, PdRegion
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.disaster.link import Link, LinkState
from quorumquake.harness.records.drill.disasters import LINKS, PreludeStep
from quorumquake.harness.system.aio import until_true

STATE_S: Final = 180.0  # the default wait for a state; PD's own timers need up to two minutes
_LOOK_S: Final = 0.05
_REST_S: Final = 30.0  # a region hibernates after 20 idle ticks
_AHEAD_S: Final = 45  # longer than a new PD needs to start, and less than TiKV's max-ts-drift-allowance
_ORDERS: Final = 4  # the requests to PD in one step
_LINK_WORDS: Final = frozendict({
    "up": "The link was up",
    "uneven": "One store had no link",
    "lag": "The stores were apart",
    "cut": "The link was down",
})


async def reaches(watch: Watch, state: str, limit_s: float) -> bool:
    """Wait for a state of DR Auto-Sync, and return whether it came in time."""
    return await until_true(lambda: watch.sync_state == state, limit_s, _LOOK_S)


class Prelude:
    """Carries out one step at a time. ``keys`` are the accounts' keys; ``hold_load(True)`` stops the payments."""

    def __init__(
        self,
        cluster: TikvCluster,
        link: Link,
        states: Watch | None,
        *,
        keys: Sequence[bytes],
        draw: Stream,
        hold_load: Callable[[bool], None],
    ) -> None:
        self._cluster = cluster
        self._api = cluster.api
        self._link = link
        self._states = states
        self._keys = keys
        self._draw = draw
        self._hold_load = hold_load

    async def carry_out(self, step: PreludeStep) -> str:
        """Carry out a step, and say what it did; empty if it was left out. Raises NotApplicable."""
        states, now = self._states, asyncio.get_running_loop().time
        if states and step.state == states.sync_state:
            return ""
        did = await self._act(step.action)
        began = now()
        try:
            if states and step.state:
                has_come = await reaches(states, step.state, STATE_S if step.seconds is None else step.seconds)
                return f"{did} for {now() - began:.0f} s, {'until' if has_come else 'without'} the state {step.state}."
            seconds = _REST_S if step.seconds is None and step.action == "rest" else step.seconds or 0
            await asyncio.sleep(seconds)
        finally:
            self._hold_load(False)
        if step.action in (*LINKS, "rest"):
            return f"{did} for {seconds:g} s."
        return f"{did}, and {seconds:g} s passed." if seconds else f"{did}."

    async def _act(self, action: str) -> str:
        if action in LINKS:
            await self._link.set(cast("LinkState", action))
            return _LINK_WORDS[action]
        if action == "rest":
            self._hold_load(True)
            return "No payment came"
        if action == "ahead":
            return await self._set_clock_ahead()
        accepted = 0
        with contextlib.suppress(PdError):
            for _ in range(_ORDERS):
                accepted += await self._order(action, self._draw.choice(self._keys), await self._api.regions())
        noun = {"members": ("change of members", "changes of members")}.get(action, (action, ""))
        return f"PD accepted {count(accepted, *noun)}"

    async def _set_clock_ahead(self) -> str:
        """Set the clock of PD's leader ahead. Nothing undoes this, because the disaster destroys that member."""
        ability, leader = self._cluster.capabilities().get("skew"), await self._api.leader()
        if (
            ability
            and ability.available
            and leader
            and (await self._cluster.faults.skew(leader, _AHEAD_S * SECOND)).verified
        ):
            return f"The clock of PD's leader went {_AHEAD_S} s ahead"
        return "The clock of PD's leader could not be set ahead"

    async def _order(self, action: str, key: bytes, regions: Sequence[PdRegion]) -> bool:
        """Give PD an order for the region of a key, and do not wait for it. Return whether PD has accepted it."""
        api = self._api
        if (region := api.region_among(regions, key)) is None:
            return False
        try:
            if action == "split":
                await api.split_region(region.id, key)
            elif action == "merge":
                before = {later.id: earlier for earlier, later in itertools.pairwise(regions)}
                await api.merge(region.id, before.get(region.id, region).id)
            else:
                await self._change_members(region)
        except PdError:
            return False
        return True

    async def _change_members(self, region: PdRegion) -> None:
        """Move a follower to a store without a replica. In two sites, let a follower and a learner swap their roles."""
        stores = await self._api.stores()
        followers = [store for store in region.voters if store != region.leader]
        if self._states is None:
            spare = [store.id for store in stores if store.id not in region.stores]
            if not spare or not followers:
                raise PdError("no store is free")
            await self._api.transfer_peer(region.id, self._draw.choice(followers), self._draw.choice(spare))
            return
        far = [store.id for store in stores if self._cluster.servers.name_at(store.address) in self._link.far]
        learners = [store for store in far if store not in region.voters]
        if not learners or len(learners) == len(far):
            raise PdError("the second site has no learner")
        demoted = next(store for store in far if store in region.voters)
        roles = {store: "follower" if store in far else "voter" for store in region.stores}
        await self._api.place_region(region.id, roles | {demoted: "learner"})
