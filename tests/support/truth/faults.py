"""Records what really happens to the servers, links and disks of the simulated cluster, apart from the nemesis."""

import bisect
import contextlib
from collections import Counter
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.network import SimNetwork
from quorumquake.cluster.sim.node import Disk, SimNode
from quorumquake.harness.core.op import Op
from quorumquake.nemesis.client import NemesisClient

RUNNING, PAUSED, DEAD = range(3)

# ``process`` or ``sync`` and a server; or ``cut``, ``loss`` or ``delay`` and the two ends of a link.
type Thing = tuple[str, ...]


class Leaders(NamedTuple):
    """PD's leader, the leader of the workload's first key, and how many regions with its keys each store leads."""

    pd: str | None
    of_first_key: str | None
    regions: Counter[str]


class FaultTruth:
    """The state of each thing over time. A higher value is worse, and 0 is sound. Times are those of the history.

    Attributes:
        changes: the times and the new values of each thing that was ever unsound. Losses are in ppm, delays in ns.
        leaders: those at each time at which an operation of the nemesis began.
        zones: the zone of each machine.
        journal: the times, and the effects of all open entries of the nemesis's journal from then on.
    """

    def __init__(self) -> None:
        self.changes: dict[Thing, list[tuple[int, int]]] = {}
        self.leaders: dict[int, Leaders] = {}
        self.zones: dict[str, str] = {}
        self.journal: list[tuple[int, list[dict[str, Any]]]] = [(0, [])]

    def at(self, thing: Thing, time: int) -> int:
        """Return the value of a thing after all changes up to this time."""
        changes = self.changes.get(thing, [])
        count = bisect.bisect_right(changes, time, key=lambda change: change[0])
        return changes[count - 1][1] if count else 0

    def note(self, thing: Thing, time: int, value: int) -> None:
        """Record a value, if it is new."""
        if value != self.at(thing, time):
            self.changes.setdefault(thing, []).append((time, value))


class _Recorder:
    """Looks at the simulator after each change. It also stands in for the journal, which only a real cluster has."""

    def __init__(self) -> None:
        self.truth = FaultTruth()
        self._loop: Any = None  # set from the first operation of the nemesis until the cluster stops
        self._origin = 0
        self._open: dict[int, list[dict[str, Any]]] = {}

    def _note(self, thing: Thing, value: int) -> None:
        if self._loop:
            self.truth.note(thing, self._loop.now() - self._origin, value)

    def of_process(self, node: SimNode) -> None:
        self._note(("process", node.name), PAUSED * node.paused if node.alive else DEAD)

    def of_link(self, network: SimNetwork, source: str, target: str, *_) -> None:
        values = (int(network.is_cut(source, target)), *network.degradation(source, target))
        for what, value in zip(("cut", "loss", "delay"), values, strict=True):
            self._note((what, source, target), value)

    def of_disk(self, disk: Disk, name: str, _value: object) -> None:
        if name == "delay_ns" and (node := getattr(disk, "_node", None)):
            self._note(("sync", node.name), disk.delay_ns)

    def of_operation(self, nemesis: NemesisClient, op: Op) -> None:
        sim: Any = nemesis._faults
        if self._loop is None:
            self._loop, self._origin = sim._loop, sim._loop.now() - op.time
            self.truth.zones, nemesis._journal = dict(sim._network.zone_of), self
        regions = {region.id: sim.region_leader(key) for key in nemesis._keys if (region := sim.region(key))}
        of_first_key = next(map(sim.region_leader, nemesis._keys), None)
        self.truth.leaders[op.time] = Leaders(sim.pd_leader(), of_first_key, Counter(filter(None, regions.values())))

    def of_end(self, *_) -> None:
        self._loop = None

    def begin(self, _kind: str, undo: dict[str, Any]) -> int:
        self._open[entry := len(self.truth.journal)] = undo["effects"]
        self._note_journal()
        return entry

    def undone(self, entry: int) -> None:
        del self._open[entry]
        self._note_journal()

    def _note_journal(self) -> None:
        effects = [effect for of_entry in self._open.values() for effect in of_entry]
        self.truth.journal.append((self._loop.now() - self._origin, effects))


def _looking_after(method, look):
    def call(self, *arguments):
        method(self, *arguments)
        look(self, *arguments)

    return call


def _looking_before(method, look):
    async def call(self, *arguments):
        look(self, *arguments)
        return await method(self, *arguments)

    return call


@contextlib.contextmanager
def recording_faults() -> Iterator[FaultTruth]:
    """Record the one simulated run of a block. Its history stays the same."""
    recorder = _Recorder()
    hooks = (
        (SimNode, ("start", "kill", "pause", "resume"), _looking_after, recorder.of_process),
        (SimNetwork, ("cut", "mend", "degrade"), _looking_after, recorder.of_link),
        (Disk, ("__setattr__",), _looking_after, recorder.of_disk),
        (NemesisClient, ("invoke",), _looking_before, recorder.of_operation),
        (SimCluster, ("stop",), _looking_before, recorder.of_end),
    )
    with pytest.MonkeyPatch.context() as patch:
        for owner, names, wrap, look in hooks:
            for name in names:
                patch.setattr(owner, name, wrap(getattr(owner, name), look))
        yield recorder.truth
