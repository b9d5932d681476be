"""Turns ``--prelude`` into the steps that lead to the moment of a disaster, and gives them to the executor."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import Final, cast

from quorumquake.cluster.api.drill import Watch
from quorumquake.cluster.tikv.cluster import TikvCluster
from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.harness.core.op import WAIT_FOR
from quorumquake.harness.core.planned import Order, PlannedFault, Wait
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.text import count
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.disaster.link import Link, LinkState
from quorumquake.harness.drill.player import Player
from quorumquake.harness.records.drill.disasters import LINKS, PreludeStep
from quorumquake.nemesis.admin_faults import Merge, RegionTransfer, Split

STATE_S: Final = 180.0  # the default wait for a state; PD's own timers need up to two minutes
_REST_S: Final = 30.0  # a region hibernates after 20 idle ticks
_AHEAD_S: Final = 45  # longer than a new PD needs to start, and less than TiKV's max-ts-drift-allowance
_REGIONS: Final = 4  # that one step changes
_LINK_WORDS: Final = frozendict({
    "up": "The link was up",
    "uneven": "One store had no link",
    "lag": "The stores were apart",
    "cut": "The link was down",
})
# For each change of regions: its kind of fault, its plan without the key, and its noun.
_CHANGES: Final = frozendict({
    "split": (Split.kind, {"behind": True}, "split"),  # a region begins at each key of the workload already
    "merge": (Merge.kind, {}, "merge"),
    "members": (RegionTransfer.kind, {}, "replica move"),
})


class Prelude:
    """Carries out one step at a time. A change of regions or a wait that fails does not end the prelude.

    No step waits for its changes of regions, so that the next step or the disaster can interrupt them.

    ``keys`` are those of the workload, one for each region. ``hold_load(True)`` stops the payments.
    """

    def __init__(
        self,
        cluster: TikvCluster,
        player: Player,
        link: Link,
        states: Watch | None,
        *,
        keys: Sequence[bytes],
        draw: Stream,
        hold_load: Callable[[bool], None],
    ) -> None:
        self._cluster = cluster
        self._player = player
        self._link = link
        self._states = states
        self._keys = keys
        self._draw = draw
        self._hold_load = hold_load

    async def carry_out(self, step: PreludeStep) -> str:
        """Carry out a step, and say what it did; empty if it was left out. Raises NotApplicable."""
        if self._states and step.state == self._states.sync_state:
            return ""
        did = await self._act(step.action)
        try:
            if step.state:
                wait = Wait(step.state, round((STATE_S if step.seconds is None else step.seconds) * SECOND))
                played = await self._player.play([PlannedFault(0, WAIT_FOR, 0, 0, {}, Order(1, wait=wait))])
                how = "without" if played.why_failed else "until"
                return f"{did} for {(played.outcomes[0].ended_at or 0) / SECOND:.0f} s, {how} the state {step.state}."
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
        # The first region comes last: PD may refuse to merge it into its neighbour, which is not the workload's.
        keys = [*self._draw.shuffle(range(1, len(self._keys))), 0][:_REGIONS]
        if action == "members" and self._states:  # two sites have no spare store
            accepted = [await self._demote_far_voter(self._keys[key]) for key in keys]
            return f"PD accepted {count(sum(accepted), 'change of members', 'changes of members')}"
        kind, plan, noun = _CHANGES[action]
        for key in keys:
            self._player.launch(kind, {"key": key, **plan})
        return f"PD was asked for {count(len(keys), noun)}"

    async def _set_clock_ahead(self) -> str:
        """Set the clock of PD's leader ahead. Nothing undoes this, because the disaster destroys that member."""
        ability, leader = self._cluster.capabilities().get("skew"), await self._cluster.api.leader()
        if (
            ability
            and ability.available
            and leader
            and (await self._cluster.faults.skew(leader, _AHEAD_S * SECOND)).verified
        ):
            return f"The clock of PD's leader went {_AHEAD_S} s ahead"
        return "The clock of PD's leader could not be set ahead"

    async def _demote_far_voter(self, key: bytes) -> bool:
        """Let a follower and a learner of the second site swap their roles. Return whether PD has accepted that."""
        api, servers = self._cluster.api, self._cluster.servers
        with contextlib.suppress(PdError):
            region = api.region_among(await api.regions(), key)
            far = [store.id for store in await api.stores() if servers.name_at(store.address) in self._link.far]
            voters = [store for store in far if region and store in region.voters]
            if region and 0 < len(voters) < len(far):
                roles = {store: "follower" if store in far else "voter" for store in region.stores}
                await api.place_region(region.id, roles | {voters[0]: "learner"})
                return True
        return False
