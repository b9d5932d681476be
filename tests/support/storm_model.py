"""Regions that obey PD's orders at once, for the ranges of a storm in virtual time. Subclasses plant bugs."""

import asyncio
import contextlib
import itertools

import msgspec
from msgspec.structs import replace

from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.raft_tally import RaftTally
from quorumquake.harness.records.stalls.probes import End, ReplicaRecords, ReplicaState
from quorumquake.harness.records.storm.entries import STORM_RECORD, read_storm
from quorumquake.nemesis.storm.ground import Ground
from quorumquake.nemesis.storm.lane import run_range
from quorumquake.workloads.storm import Storm

STORES = ("kv1", "kv2", "kv3", "kv4")


class Regions:
    """The probes, PD and the relay in one. A replica lags while a rule covers it."""

    def blow(self, folder, program="drawn", seconds=30, ranges=2):
        """Run a storm, and return its programs as the checker reads them."""
        loop = VirtualLoop()
        workload = Storm({"ranges": ranges, "program": program}, "test")
        self.ids = itertools.count(1)
        self.regions, self.rules, self.stuck, self.orders = {}, {}, set(), []
        for start, end in itertools.pairwise(workload.split_keys()):
            self.put(Route(next(self.ids), start, end, (1, 1), "kv1", dict.fromkeys(STORES[:3], 1), (STORES[:3],)))
        lines = []
        self.ground = Ground(
            probes=self,
            orders=self,
            relay=self,
            clock=loop,
            record=lambda each: lines.append(msgspec.json.encode(each)),
            stores=STORES,
            replicas=3,
            election_s=4,
            resting=workload.resting,
        )

        async def main():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds), asyncio.TaskGroup() as group:
                    for at in range(ranges):
                        group.create_task(
                            run_range(self.ground, at, workload.borders(at), Streams(1)(at), workload.program)
                        )

        with contextlib.closing(loop):
            loop.run_until_complete(main())
        STORM_RECORD.path(folder).write_bytes(b"\n".join([*lines, msgspec.json.encode(End())]))
        return read_storm(folder).programs

    def put(self, route, **changes):
        self.regions[route.id] = replace(route, **changes)
        return ""

    def cut_off(self, region):
        return {receiver for rule in self.rules.values() if region in rule.family for _, receiver in rule.links}

    async def members(self):
        return ["pd1"]

    async def routes(self, _member):
        return sorted(self.regions.values(), key=lambda each: each.start)

    async def timestamp(self, *_):
        return Answer("served", ts=1)

    write = timestamp

    async def read(self, route, store, *_):
        exists = route.id in self.regions and store in self.regions[route.id].peers
        return Answer("served" if exists else "not-leader")

    async def replica(self, route, store):
        lags = store in self.cut_off(route.id) or (route.id, store) in self.stuck
        return ReplicaState("follower", 1, route.leader, 9, 9, 9 - lags, route.epoch, route.peers[store])

    async def records(self, *_):
        return ReplicaRecords((9, 9), {"key": "put"})

    async def order_split(self, region, key):
        old = self.regions[region]
        assert old.start < key < old.end
        self.put(replace(old, id=next(self.ids)), end=key)
        return self.put(old, start=key)

    async def order_merge(self, source, target):
        left, right = sorted((self.regions.pop(source), self.regions[target]), key=lambda each: each.start)
        assert left.end == right.start
        return self.put(self.regions[target], start=left.start, end=right.end)

    async def order_members(self, region, roles):
        self.orders.append(roles)
        old = self.regions[region]
        voters = tuple(store for store, role in roles.items() if role == "voter")
        leader = old.leader if old.leader in voters else voters[0]
        return self.put(old, peers=dict.fromkeys(roles, 1), voters=(voters,), leader=leader)

    async def order_leader(self, region, store):
        return self.put(self.regions[region], leader=store)

    async def withdraw_orders(self, *regions):
        self.orders.append(regions)

    async def add_raft_rule(self, rule):
        self.rules[rule.id] = rule

    async def suspend_raft_rule(self, rule):
        self.rules[rule.id] = replace(rule, links=())

    async def remove_raft_rule(self, rule):
        del self.rules[rule.id]
        return RaftTally(lost={"append": 2})


class MissedMergeSticks(Regions):
    """In the first range, a replica that misses a merge never applies another entry."""

    async def order_merge(self, source, target):
        if b"/000" in self.regions[target].start:
            self.stuck |= {(target, store) for store in self.cut_off(source)}
        return await super().order_merge(source, target)
