"""Writes to each region, and verifies that all its members apply the write and that none is still merging."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import httpx

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.raw import is_raw
from quorumquake.cluster.tikv.pd_api import PdApi, PdError, PdRegion, StoreInfo
from quorumquake.cluster.tikv.replica_status import ReplicaStatus, read_replica_status

REGIONS_AT_A_TIME: Final = 16

_Range = tuple[int, int]  # a region's id and version; after a split or a merge, the region is verified again


class RegionProbe:
    """Follows each region until it has settled once, so PD's own balancing cannot prolong the wait for ever.

    Args:
        api: PD, with the keyspace of the run.
        store: the client that writes.
        http: the client for the stores' status ports.
        name_at: returns the name of the node at ``HOST:PORT``.

    Attributes:
        settled: for each current region that has settled, how many replicas have applied the write.
    """

    def __init__(self, api: PdApi, store: Store, http: httpx.AsyncClient, name_at: Callable[[str], str]) -> None:
        self._api = api
        self._store = store
        self._http = http
        self._name_at = name_at
        self._numbers = itertools.count()
        self._turns = asyncio.Semaphore(REGIONS_AT_A_TIME)
        self._has_withdrawn = False
        self._written: set[_Range] = set()
        self._targets: dict[_Range, int] = {}  # the index of the Raft log that all members must apply
        self.settled: dict[_Range, int] = {}

    async def look(self) -> list[str]:
        """Probe the regions that have not settled yet, and return half a sentence for each obstacle."""
        try:
            if not self._has_withdrawn:  # PD would go on with the orders of the last faults
                await self._api.withdraw(*await self._api.moving_regions())
                self._has_withdrawn = True
            regions = await self._api.regions()
            stores = await self._api.stores()
        except PdError as error:
            return [f"PD does not answer ({error})"]
        current = {(region.id, region.epoch[0]): region for region in regions}
        self.settled = {each: replicas for each, replicas in self.settled.items() if each in current}
        probes = (self._probe(each, region, stores) for each, region in current.items() if each not in self.settled)
        obstacles = [obstacle for found in await asyncio.gather(*probes) for obstacle in found]
        if not regions or [b"", *(each.end for each in regions)] != [*(each.start for each in regions), b""]:
            obstacles.append("PD's regions do not cover all keys")
        return obstacles

    async def _probe(self, which: _Range, region: PdRegion, stores: Sequence[StoreInfo]) -> list[str]:
        """Write to a region unless that is done, and ask its replicas. Return the obstacles, or note it as settled."""
        # Each attempt has a new key, because a failed one can leave a lock.
        key = self._api.key_in(region, b"\0settle-%d" % next(self._numbers))
        if key is None:  # the region belongs to another keyspace
            return []
        async with self._turns:
            failure = "" if which in self._written else await self._write(which, key)
            answers = await self._ask_stores(region.id, stores)
        names = {store.id: self._name_at(store.address) for store in stores}
        replicas = {store: each for store, each in answers.items() if isinstance(each, ReplicaStatus)}
        leader = max((each for each in replicas.values() if each.leads), key=lambda each: each.term, default=None)
        for store, each in replicas.items():
            is_member = leader.members.get(store) == each.peer if leader else store in region.stores
            if each.merges_into and is_member:
                return [f"the merge of region {region.id} into {each.merges_into} has not ended on {names[store]}"]
        if failure:
            return [f"region {region.id} takes no write ({failure})"]
        if not answers:  # no store has a status port
            self.settled[which] = 0
            return []
        if leader is None or leader.version != region.epoch[0]:
            return [f"no store reports that it leads region {region.id} as PD knows it"]
        target = self._targets.setdefault(which, max(each.committed for each in replicas.values()))
        behind = _members_behind(leader, answers, target)
        if not behind:
            self.settled[which] = len(leader.members)
        return [
            f"region {region.id} has not caught up on {names.get(store, f'store {store}')} ({why})"
            for store, why in behind.items()
        ]

    async def _write(self, which: _Range, key: bytes) -> str:
        """Delete an unused key, which passes Raft and changes no data. Return the error; empty after a success."""
        try:
            if is_raw(self._store):
                await self._store.raw("delete", [(key, None)])
            else:
                txn = await self._store.begin("optimistic")
                await txn.delete(key)
                await txn.commit()
        except StoreError as error:
            return str(error) or error.word
        self._written.add(which)
        return ""

    async def _ask_stores(self, region: int, stores: Sequence[StoreInfo]) -> dict[int, ReplicaStatus | str]:
        """Ask every store with a status port for its replica, since PD's list of the members may be out of date."""
        urls = {store.id: self._api.access.url(store.status_address) for store in stores if store.status_address}
        answers = await asyncio.gather(*(read_replica_status(self._http, url, region) for url in urls.values()))
        return dict(zip(urls, answers, strict=True))


def _members_behind(leader: ReplicaStatus, answers: Mapping[int, ReplicaStatus | str], target: int) -> dict[int, str]:
    """Return the stores whose member of the leader's region has not applied the index ``target``, with the reason."""
    behind = {}
    for store, peer in leader.members.items():
        answer = answers.get(store, "PD knows no status port of the store")
        if isinstance(answer, str):
            behind[store] = answer
        elif answer.peer != peer:
            behind[store] = f"the store has the replica {answer.peer} instead of {peer}"
        elif answer.applied < target:
            behind[store] = f"it has applied index {answer.applied} of {target}"
    return behind
