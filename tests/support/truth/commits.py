"""What only the simulator knows: when each key could be committed, and which acknowledged writes its servers lack.

It reads the servers' memory, so it changes no history. Times are in seconds of the history.
"""

import contextlib
from collections.abc import Iterable, Iterator
from itertools import combinations

import pytest

from quorumquake.cluster.sim.region_machine import RegionMachine
from quorumquake.cluster.sim.wire import Region
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.core.time import SECOND, merge_spans
from quorumquake.harness.feature import Feature
from quorumquake.harness.features.catalogue import FEATURES

_WRITES = ("put", "delete")
STEP_S = 0.1  # between two looks

type Span = tuple[float, float]


class Commits:
    """The truth about one run. Its faults must leave the links of the clients alone."""

    def __init__(self) -> None:
        self._looks: list[tuple[int, list[Region]]] = []  # each with the regions that could commit
        self._stored: set[tuple[bytes, int]] = set()  # the key and the start_ts of each write that the leaders have
        self._overwritten: set[tuple[bytes, int]] = set()
        self.workload = None

    def look(self, cluster, now: int) -> None:
        has_timestamps = cluster.faults.pd_leader() is not None
        regions = [
            peer.region
            for peer in _leaders(cluster)
            if peer.machine.merging is None and peer.raft.leadership.transferee is None  # both stop proposals
        ]
        self._looks.append((now, regions if has_timestamps else []))

    def keep_data(self, cluster) -> None:
        for peer in _leaders(cluster):
            data, region = peer.machine.data, peer.region
            kept = [(key, it.start_ts) for key, its in data.write.items() for it in its if it.kind in _WRITES]
            kept += [(key, it.start_ts) for key, it in data.lock.items() if it.kind in _WRITES]  # a reader commits it
            self._stored.update(pair for pair in kept if region.contains(pair[0]))
            for key, records in data.write.items():
                for one, later in combinations((it for it in records if it.kind in _WRITES), 2):
                    if later.start_ts < one.commit_ts:
                        self._overwritten |= {(key, one.start_ts), (key, later.start_ts)}

    def down(self, keys: Iterable[bytes], which=any, gap_s: float = 0) -> list[Span]:
        """Return when ``any`` or ``all`` of the keys could not commit. Join times that are ``gap_s`` apart at most."""
        keys, step = list(keys), round(STEP_S * SECOND)
        times = [
            (now, now + step)
            for now, regions in self._looks
            if which(not any(region.contains(key) for region in regions) for key in keys)
        ]
        return [(begin / SECOND, end / SECOND) for begin, end in merge_spans(times, round(gap_s * SECOND))]

    def keys_of(self, op: Op) -> list[bytes]:
        return [self.workload.stored_key(key, op.epoch) for key in self.workload.keys_to_write(op)]

    def lacking(self, op: Op) -> list[bytes]:
        """Return the keys of an acknowledged write that the servers lack at the end."""
        if op.type != OK or "commit_ts" not in (op.ext or {}) | (op.value if isinstance(op.value, dict) else {}):
            return []
        return [key for key in self.keys_of(op) if (key, op.ext["start_ts"]) not in self._stored]

    def has_raced(self, op: Op) -> bool:
        """Whether the servers let an acknowledged write overlap another one of a key, so that one of them is lost."""
        start_ts = (op.ext or {}).get("start_ts")
        return op.type == OK and any((key, start_ts) in self._overwritten for key in self.keys_of(op))


def _leaders(cluster) -> Iterator:
    """Yield the replicas that lead, and that a majority of their region can hear and will follow."""
    running = {server.name: server for server in cluster._tikv if server.alive and not server.paused}
    is_cut = cluster._network.is_cut
    for name, server in running.items():
        for peer in server.peers():
            if peer.region and peer.raft.is_leader:
                near = [it for it in peer.region.peers if it in running and not (is_cut(name, it) or is_cut(it, name))]
                if 2 * sum(running[it].term(peer.region.id) <= peer.raft.term for it in near) > len(peer.region.peers):
                    yield peer


@contextlib.contextmanager
def watching_commits() -> Iterator[Commits]:
    """Watch the one simulated run within this block. Its servers collect no garbage."""
    commits = Commits()

    class Truth(Feature):
        def join(self):
            commits.workload = self.run.workload
            return True

        async def background_task(self, clock, origin_ns):
            try:
                while True:
                    commits.look(self.run.cluster, clock.now())
                    await clock.sleep_until(clock.now() + round(STEP_S * SECOND))
            finally:
                commits.keep_data(self.run.cluster)

    FEATURES.insert(-1, Truth)
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(RegionMachine, "collect_garbage", lambda *_: None)
            yield commits
    finally:
        FEATURES.remove(Truth)
