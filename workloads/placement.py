"""Whether replicas stay in the zones that placement rules say."""

import contextlib
from bisect import bisect_right
from collections.abc import AsyncIterator, Iterator
from functools import partial
from typing import Any, Final

import msgspec

from quorumquake.checkers.invariants import Finding, Invariant, Suspected
from quorumquake.cluster.api import PLACE_REPLICAS, Store
from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, until_pd
from quorumquake.cluster.tikv.pd.placement import (
    Placed,
    find_replicas,
    is_spread,
    move_to_other_zone,
    remove_rules,
    spread_over_zones,
)
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.background import SingleKeys
from quorumquake.workloads.parts.base import KEYS, read_share
from quorumquake.workloads.parts.client import TxnClient

LOCATE: Final = "locate"
ORDERS: Final = frozendict({"remove-rules": remove_rules, "move-by-hand": move_to_other_zone})  # to PD
SPREAD_S: Final = 60.0  # for PD to satisfy the rules before the run
MOVE_CHANCE: Final = (1, 100)  # that a write makes the planted mistake; one move is enough to show it


class Placement(SingleKeys):
    """Keep one replica of every region in each of three zones, and ask PD again and again where they are."""

    name = "placement"
    claim = "strict-serializable"
    needs = (PLACE_REPLICAS,)
    MISTAKES = frozendict({"move-by-hand": "An operator moves replicas by hand, into any zone."})
    OPTIONS = (KEYS, read_share(20))

    async def setup(self, store: Store) -> None:
        """Order PD to keep a replica in each zone, wait up to ``SPREAD_S`` for that, then write the initial values."""
        async with _pd(store) as api:
            await spread_over_zones(api)
            await until_pd(partial(find_replicas, api), is_spread, SPREAD_S)
        await super().setup(store)

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Send an operation on replicas or rules to PD, or run any other as a transaction.

        Return its result; for ``LOCATE``, the zones of each region's replicas.
        """
        if f != LOCATE and f not in ORDERS:
            return await self.transact(client, f, value)
        async with _pd(client.store) as api:
            return msgspec.to_builtins(await find_replicas(api)) if f == LOCATE else await ORDERS[f](api)

    def next_read(self, draw: Stream) -> tuple[str, Any]:
        """Draw a read of a key, or a query of where the replicas are."""
        return (LOCATE, None) if draw.chance(1, 2) else super().next_read(draw)

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a write of a key; with the mistake ``move-by-hand``, now and then that operation instead."""
        if self.mistake == "move-by-hand" and draw.chance(*MOVE_CHANCE):
            return self.mistake, None
        return super().next_write(draw)

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return the last operations: locate the replicas, restore PD's default rule, and read every key."""
        return [(LOCATE, None), ("remove-rules", None), *(("read", key) for key in range(self.options["keys"]))]

    def checkers(self) -> list[Checker]:
        """Return the checker of the replicas' zones, followed by the base class's checkers."""
        return [Invariant("placement", find_misplaced), *super().checkers()]


@contextlib.asynccontextmanager
async def _pd(store: Store) -> AsyncIterator[PdApi]:
    try:
        async with PdApi(store.pd_addresses) as api:
            yield api
    except PdError as error:
        raise UnavailableBeforeCommit(str(error)) from None


def find_misplaced(history: History) -> Iterator[Finding]:
    """Find regions that lacked a replica in a zone after PD had satisfied the rules for the first time.

    While a replica moves within its zone, the zone has two. PD may return outdated data after a change of its leader,
    so a region counts only if its epoch (version) has grown since. Raise Suspected if the rules were never satisfied.
    """
    first: list[Placed] = []
    reported: set[tuple[int, tuple[int, int]]] = set()
    for op in history.ops(OK_CODE):
        if op.f != LOCATE:
            continue
        regions = msgspec.convert(op.value, list[Placed])
        if not first:
            first = regions if is_spread(regions) else []
            continue
        for region in regions:
            before = first[max(0, bisect_right(first, region.start, key=lambda region: region.start) - 1)]
            state = (region.region, region.epoch)
            if not is_spread([region]) and region.epoch > before.epoch and state not in reported:
                reported.add(state)
                where = ", ".join(zone or "no zone" for zone in region.zones)
                text = f"region {region.region} had its replicas in {where}, instead of one in each zone"
                yield "misplaced-replica", [op.index], text, Facts(regions=(region.region,))
    if not first:
        raise Suspected("PD never satisfied the placement rules")
