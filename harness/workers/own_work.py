"""Divides the work of a run with a driver: the driver carries out the workload, and the pinned client-go the rest."""

from collections.abc import Callable
from typing import Any, Final

from quorumquake.cluster.api import Snapshot, Store
from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.core.op import OK, READBACK, Op
from quorumquake.harness.core.time import SECOND

FINAL_PATIENCE_NS: Final = 10 * SECOND  # the bank gives its final reads up after 15 s at the earliest
_ONLY_OF_HARNESS: Final = ("collect_garbage", "count_old_versions", "compact", "read_replica")


class OwnWork:
    """Decides which operations of a client process are the harness's own.

    The driver gets the final reads first, so the history shows if it cannot get past a lock. If they keep failing, the
    harness takes them over, because a run without them cannot show a lost write.
    """

    def __init__(self) -> None:
        self._failing_since: dict[int, int] = {}  # by epoch: when the first of its final operations failed

    def includes(self, op: Op, now_ns: int) -> bool:
        """Return whether the pinned client-go must carry out this invocation."""
        if op.f == READBACK or op.is_between_epochs:
            return True
        return op.is_final and now_ns - self._failing_since.get(op.epoch, now_ns) >= FINAL_PATIENCE_NS

    def observe(self, op: Op, completion: Op, now_ns: int) -> None:
        """Receive an operation that has ended."""
        if completion.type != OK and op.is_final:
            self._failing_since.setdefault(op.epoch, now_ns)


class Turn:
    """Says whose client carries out the current operation of a logical process."""

    def __init__(self) -> None:
        self.is_of_harness = False


class DividedStore:
    """A ``Store`` that uses the driver's client or the harness's, as ``turn`` says.

    An operation becomes the harness's once it makes a call that the driver lacks.
    """

    def __init__(self, of_driver: Store, of_harness: Store, turn: Turn, library: LibraryFacts) -> None:
        self._of_driver = of_driver
        self._of_harness = of_harness
        self._turn = turn
        self.library_facts = library
        vars(self).update({name: self._by_harness(name) for name in _ONLY_OF_HARNESS})

    def __getattr__(self, name: str) -> Any:
        """Return the attribute of the client whose turn it is."""
        return getattr(self._current(), name)

    def _current(self) -> Store:
        return self._of_harness if self._turn.is_of_harness else self._of_driver

    def _by_harness(self, name: str) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            self._turn.is_of_harness = True
            return getattr(self._of_harness, name)(*arguments)

        return call

    async def snapshot(self, *where: Any, **named: Any) -> Snapshot:
        """Return a snapshot."""
        if self.library_facts.lacks("snapshot"):
            self._turn.is_of_harness = True
        return await self._current().snapshot(*where, **named)

    async def close(self) -> None:
        """Close both clients."""
        try:
            await self._of_driver.close()
        finally:
            await self._of_harness.close()
