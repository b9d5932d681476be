"""Fits a new cluster into memory: it counts what the nodes need, and decides whether stores load debug information."""

import asyncio
import contextlib
import sys
import threading
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from quorumquake.cluster.api import OnStep
from quorumquake.cluster.hosts.docker.debug_images import ensure_derived_image, has_derived_image, inflated_size
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.free_memory import FreeMemory
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.memory import GB, MB, Room, amount
from quorumquake.harness.system.slot import current_slot

PER_NODE: Final = 200 * MB  # without debug information
MORE_PER_TIDB: Final = 300 * MB  # it needs up to 320 MB for a bank, and more for DDL
PUBLISHED_DEBUG_INFO: Final = 1900 * MB  # in each store of pingcap/tikv:v8.5.8
_SPARE: Final = 2 * GB  # for the harness, its clients and its check, and for servers that grow

_announced: set[str] = set()  # a campaign creates many clusters in one process


class MemoryNeed(NamedTuple):
    """The number of all nodes and of the stores among them, and the bytes of debug information in each store.

    ``preloaded`` has the bytes that all stores together need for the regions of ``--preload``. ``tidb`` is the
    number of TiDB servers among the nodes.
    """

    nodes: int
    stores: int
    debug_info: int = 0
    preloaded: int = 0
    tidb: int = 0

    @property
    def total(self) -> int:
        """The bytes that all nodes need."""
        return self.nodes * PER_NODE + self.stores * self.debug_info + self.preloaded + self.tidb * MORE_PER_TIDB

    def with_more_stores(self, count: int) -> MemoryNeed:
        """Return the need after so many stores have joined."""
        return self._replace(nodes=self.nodes + count, stores=self.stores + count)

    @property
    def with_harness(self) -> int:
        """The bytes for all nodes, the harness, and a store that joins."""
        return self.with_more_stores(1).total + _SPARE

    def fits_well(self, room: Room | None) -> bool:
        """Return whether the nodes leave enough for the harness, and for a store that joins."""
        return room is None or self.with_harness <= room.free


class MemoryPlan:
    """Chooses the images from which the stores of one cluster run. Its methods raise EnvironmentFailure.

    Args:
        engine: the Docker engine.
        cluster: the name of the cluster.
        program: the path of the server in the stores' images.
        wish: the value of ``--debug-info``.
        shares_machine: whether the engine's containers are processes of this machine.

    Attributes:
        joining: how many stores will join during the run.
        preloaded, tidb: see ``MemoryNeed``.
        restarts: whether faults may restart the stores. At each start, a store inflates its debug information on one
            core, and a panic waits for that before it is logged. A kill meanwhile would hide the panic.
    """

    def __init__(self, engine: Engine, cluster: str, program: str, wish: str | None, *, shares_machine: bool) -> None:
        self.joining = 0
        self.preloaded = 0
        self.tidb = 0
        self.restarts = True
        self._engine = engine
        self._cluster = cluster
        self._program = program
        self._wish = wish
        self._free = FreeMemory(engine, shares_machine=shares_machine)
        self._drops: bool | None = None  # None: the cluster exists already, so its stores show the choice
        self._sizes: dict[str, int] = {}
        self._one_at_a_time = threading.Lock()

    async def prepare(self, nodes: int, stores: Sequence[str], later: Sequence[str], on_step: OnStep) -> dict[str, Any]:
        """Derive the stores' images if necessary, and refuse nodes that would not fit; return facts for the report.

        ``stores`` has the image of each store, and ``later`` those of an upgrade. All of them must exist.
        """
        images = list(dict.fromkeys((*stores, *later)))
        debug_info = await asyncio.to_thread(max, map(self._size_of, images))
        need = MemoryNeed(nodes, len(stores), debug_info, self.preloaded, self.tidb)
        self._drops = False
        if why := await asyncio.to_thread(self._why_drop, need):
            on_step("preparing an image without debug information")
            await asyncio.to_thread(self._drop, images, why)
        await asyncio.to_thread(self._require, need._replace(debug_info=0) if self._drops else need)
        if not need.debug_info:
            return {}
        fact = f"{amount(need.debug_info)} for each store, {'dropped' if self._drops else 'kept'}"
        return {"debug_info": fact, "loads_debug_info": not self._drops}

    def image_to_run(self, image: str) -> str:
        """Return the image for the container of a store: the given one, or the one that is derived from it. Blocks."""
        with self._one_at_a_time:
            if self._drops is None:
                self._drops = has_derived_image(self._engine, self._cluster)
            if self._drops and self._size_of(image):
                return ensure_derived_image(self._engine, image, self._program)  # `cluster clean` may have removed it
            return image

    def _size_of(self, image: str) -> int:
        """Return the bytes of debug information that a store of this image loads; 0 if that is not known."""
        if image not in self._sizes:
            try:
                self._sizes[image] = inflated_size(self._engine, image, self._program)
            except EnvironmentFailure as failure:
                self._sizes[image] = 0
                if self._wish == "drop":
                    _announce(f"warning: --debug-info drop has no effect, because {failure}")
        return self._sizes[image]

    def _why_drop(self, need: MemoryNeed) -> str:
        """Return why the stores must not load their debug information; empty if they may."""
        if not need.debug_info or self._wish == "keep":
            return ""
        if self._wish == "drop":
            return "as --debug-info drop asks"
        if self.restarts:
            return "because loading it after each restart can hide a panic"
        room = self._free.at_least()
        if (own := current_slot().memory) and (room is None or own < room.free):  # the other jobs may not have begun
            room = Room(own, own, "for this job")
        if room is None or need.fits_well(room):
            return ""
        return f"because it takes {amount(need.debug_info)} in each, and only {amount(room.free)} are free {room.where}"

    def _drop(self, images: Sequence[str], why: str) -> None:
        large = [image for image in images if self._size_of(image)]
        try:
            for image in large:
                ensure_derived_image(self._engine, image, self._program)
        except EnvironmentFailure as failure:
            _announce(f"warning: the stores load their debug information, because {failure}")
        else:
            self._drops = True
            what = f"the stores run {' and '.join(large)} without debug information"
            _announce(what, f", {why}; backtraces lack line numbers")

    def _require(self, need: MemoryNeed) -> None:
        need = need.with_more_stores(self.joining)
        if not any(self._sizes.values()) and self._free.is_plenty(need.total):
            return
        room = None
        with contextlib.suppress(EnvironmentFailure):  # the start of the nodes says more about a broken engine
            room = self._free.at_most()
        if room is not None and room.free < need.total:
            raise EnvironmentFailure(self._shortage(need, room))
        room = self._free.of_harness()
        if room is not None and room.free < need.total:  # the containers may be outside the cgroup of the harness
            _announce("warning: the nodes may not fit: ", self._shortage(need, room))

    def _shortage(self, need: MemoryNeed, room: Room) -> str:
        nodes = f"{need.nodes - self.joining} nodes{' and a store that joins later' if self.joining else ''}"
        advice = "choose fewer with --pd and --kv"
        if need.debug_info:
            advice = f"each store loads {amount(need.debug_info)} of debug information, so "
            advice += "give --debug-info drop" if self._wish == "keep" else "choose fewer with --kv"
        if need.preloaded:
            advice += f", or fewer regions with --preload, which take {amount(need.preloaded)}"
        free = f"only {amount(room.free)} are free {room.where}"
        return f"{nodes} need about {amount(need.total)} of memory, but {free}: {advice}"


def _announce(what: str, details: str = "") -> None:
    if what not in _announced:
        _announced.add(what)
        sys.stderr.write(f"{what}{details}\n")
