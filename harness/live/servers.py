"""The servers for a snapshot: their state, the changes of leaders, and their series. Times are in ns."""

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.api.drill import SeenStores, Watch
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.drill.entries import Entry, Event, Regions
from quorumquake.harness.records.live import WINDOW_S, Mark, Node, Region, Series
from quorumquake.harness.records.series import PD_LEADER, UP, Sample, Server
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.effects import Dead
from quorumquake.reports.servers.series import MEASURES

RUNNING: Final = "running"
_KV: Final = "kv"
_SILENT: Final = ("Disconnected", "Down")
_UNITS: Final = frozendict({"busy": "share", "leaders": "regions", "lag": "entries", "cpu": "cores", "memory": "bytes"})
_EVENTS: Final = frozendict({
    "pd-leader": "{} leads PD",
    "evicted": "PD evicts {} as slow",
    "readmitted": "PD readmits {}",
})
_MOST_MARKS: Final = 150  # of elections, and of all other kinds
_MOST_NODES: Final = 200
_MOST_POINTS: Final = 5000  # of all series together
_SAMPLE_NS: Final = 2 * SECOND


class RecentServers:
    """What PD has last said of the servers, and what has changed in the last ``WINDOW_S`` seconds."""

    def __init__(self, cluster: Cluster, watch: Watch | None) -> None:
        self._cluster = cluster
        self._watch = watch
        self._stores: SeenStores | None = None
        self._seen: float | None = None
        self._leaders: Mapping[int, str] = {}
        self._elections = deque[Mark](maxlen=_MOST_MARKS)
        self._events = deque[Mark](maxlen=_MOST_MARKS)
        self._points = defaultdict[tuple[str, str], deque[tuple[float, float]]](lambda: deque(maxlen=WINDOW_S))
        self._series: list[Series] | None = None  # None after a new sample
        self._sample_due = 0

    def look(self, now: int) -> None:
        """Note whether PD has answered again. A simulation has no sampler, so take its leaders here."""
        if self._watch and self._watch.stores is not None and self._watch.stores is not self._stores:
            self._stores, self._seen = self._watch.stores, round(now / SECOND, 1)
        if self._stores and self._cluster.deterministic and now >= self._sample_due:
            self._sample_due = now + _SAMPLE_NS
            led, states = self._regions_led(), self._stores.states
            self.add(Sample(now, now, {name: Server(leaders=led.get(name)) for name in states if states[name] == UP}))

    def _regions_led(self) -> Mapping[str, int]:
        if not self._watch or not self._stores:
            return {}
        if not self._cluster.deterministic:
            return self._stores.leaders
        return dict.fromkeys(self._stores.states, 0) | self._watch.regions_led()

    def on_change(self, change: Entry) -> None:
        """Put a change that the watch has seen on the timeline."""
        if isinstance(change, Event):
            text = _EVENTS[change.kind].format(change.node)
            self._events.append(Mark(round(change.time / SECOND, 2), change.kind, text, change.node))
        elif isinstance(change, Regions):
            taken = defaultdict[str, list[str]](list)
            for region, leader in change.leaders.items():
                if (before := self._leaders.get(region, leader)) != leader:
                    taken[leader].append(before)
            self._leaders = change.leaders
            for leader, earlier in taken.items():
                text = f"{leader} took {count(len(earlier), 'region')} over from {listed(sorted(set(earlier)))}"
                self._elections.append(Mark(round(change.time / SECOND, 2), "election", printable(text, 100), leader))

    def marks(self, now: int) -> list[Mark]:
        """Return the elections and evictions of the window."""
        return [mark for mark in (*self._elections, *self._events) if mark.time >= now / SECOND - WINDOW_S]

    def nodes(
        self, active: Sequence[ActiveFault], exits: Sequence[ServerExit], struck: Mapping[str, str]
    ) -> list[Node]:
        """Return our servers, and those that only PD names. ``struck`` has the states that a disaster has left."""
        watch, states = self._watch, self._stores.states if self._stores else {}
        ours = {each.node: "exited" for each in exits if each.restarted is None and each.cause != "full"}
        ours |= {**_held_down(active), **struck}
        nodes = {
            node.name: Node(node.name, _KV if node.role == "tikv" else node.role, node.zone)
            for node in self._cluster.nodes
        }
        for role, names in (("pd", watch.lookout.members if watch else ()), (_KV, states)):
            nodes |= {name: Node(name, role, ours="") for name in names if name not in nodes}
        led = self._regions_led()

        def seen(node: Node) -> Node:
            state = ours.get(node.name, node.ours)
            if not watch:
                return replace(node, ours=state)
            view = PD_LEADER if node.name == watch.pd_leader else states.get(node.name, "")
            differs = view in _SILENT if state == RUNNING else bool(state) and view in (UP, PD_LEADER)
            is_evicted = node.name in watch.evicted
            return Node(
                node.name, node.role, node.zone, state, view, differs, is_evicted, led.get(node.name), self._seen
            )

        return [seen(node) for node in list(nodes.values())[:_MOST_NODES]]

    def regions(self, writes: Mapping[int, str], split_keys: Sequence[bytes], keys: Sequence[bytes]) -> list[Region]:
        """Name the regions of ``writes`` as PD does, by the first of the watched ``keys`` in each."""
        seen = self._watch.regions if self._watch else []
        ends = [region.keys.stop for region in seen]

        def region_of(place: int, letters: str) -> Region:
            first = bisect_left(keys, split_keys[place - 1]) if place else 0
            is_watched = first < len(keys) and (place == len(split_keys) or keys[first] < split_keys[place])
            if not seen or not is_watched:
                return Region(0, "", letters)
            found = seen[bisect_left(ends, first + 1)]
            return Region(found.id, found.leader, letters)

        return [region_of(*each) for each in writes.items()]

    def add(self, sample: Sample) -> None:
        """Add a sample to the series."""
        time = round(sample.time / SECOND, 1)
        if sample.idle is not None:
            self._points["", "busy"].append((time, round(1 - sample.idle, 3)))
        for node, server in list(sample.servers.items())[:_MOST_NODES]:
            for measure in MEASURES:
                if (value := getattr(server, measure)) is not None:
                    self._points[node, measure].append((time, value))
        self._series = None

    def series(self, now: int) -> list[Series]:
        """Return the series of the window. Of points that lie too close for so many series, the highest stays."""
        if self._series is None:
            for key, points in list(self._points.items()):
                while points and points[0][0] < now / SECOND - WINDOW_S:
                    points.popleft()
                if not points:
                    del self._points[key]
            width = WINDOW_S * len(self._points) / _MOST_POINTS
            self._series = [
                Series(node, measure, _UNITS.get(measure, ""), _thinned(list(points), width))
                for (node, measure), points in self._points.items()
            ]
        return self._series


def _thinned(points: list[tuple[float, float]], width_s: float) -> list[tuple[float, float]]:
    """Keep the last point, and the highest of the others in each period of this width."""
    if width_s <= _SAMPLE_NS / SECOND:
        return points
    periods = groupby(points[:-1], lambda point: point[0] // width_s)
    return [*(max(period, key=lambda point: point[1]) for _, period in periods), points[-1]]


def _held_down(active: Sequence[ActiveFault]) -> dict[str, str]:
    effects = [effect for fault in active for effect in fault.effects]
    states = {node: state for effect in effects for node, state in effect.holds_down.items()}
    return states | {each.node: "stopped" if each.graceful else "killed" for each in effects if isinstance(each, Dead)}
