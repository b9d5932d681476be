"""How much memory the containers of an engine can get. Swap does not count: a server that swaps misses its timeouts."""

import contextlib
import re

from quorumquake.cluster.hosts.docker import locality, remote
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.memory import Memory, Room


class FreeMemory:
    """Measures the memory for new containers. All methods block, and raise EnvironmentFailure."""

    def __init__(self, engine: Engine, *, shares_machine: bool) -> None:
        self._engine = engine
        self._shares_machine = shares_machine

    def at_most(self) -> Room | None:
        """Return a limit that certainly holds for the containers; None if none is known.

        The cgroup of the harness is none, because the engine's containers may be outside it.
        """
        if not self._shares_machine:
            total = self._engine.info.get("MemTotal")
            return Room(total, total, "on Docker's machine") if total else None
        with locality.probe_container(self._engine) as (_, pid):
            return Memory(process=pid).shared(with_swap=False)

    def at_least(self) -> Room | None:
        """Return the tightest limit that may hold for the containers; None if none is known."""
        rooms = (self.at_most(), self.of_harness(), None if self._shares_machine else self._of_remote_machine())
        return min(filter(None, rooms), key=lambda room: room.free, default=None)

    def is_plenty(self, needed: int) -> bool:
        """Return whether the harness sees so many free bytes on the engine's machine. It starts no container."""
        room = self.of_harness() if self._shares_machine else None
        return room is not None and needed <= room.free

    def of_harness(self) -> Room | None:
        """Return the memory that the harness sees; None if the engine runs on another kernel."""
        return Memory().shared(with_swap=False) if locality.shares_kernel(self._engine) else None

    def _of_remote_machine(self) -> Room | None:
        with contextlib.suppress(EnvironmentFailure):
            (result,) = remote.try_commands(self._engine, [["cat", "/proc/meminfo"]])
            if free := re.search(r"MemAvailable: +(\d+)", result.out):
                return Room(int(free[1]) << 10, self._engine.info.get("MemTotal", 0), "on Docker's machine")
        return None
