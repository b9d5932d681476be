"""A simulated machine: one process, which can be killed, paused and restarted, with its own clocks and disk.

Everything that happens on a node goes through ``run`` or ``after``. So a dead node does nothing, a paused node does it
after it resumes, and a restarted process does not see timers of its previous life.
"""

from collections.abc import Callable
from typing import Any, Final

from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.virtual_time import VirtualLoop

# Wall time at the start of a run (2026-01-01T00:00:00Z), so that timestamps look real.
EPOCH_NS: Final = 1_767_225_600 * 1_000_000_000

_MILLION: Final = 1_000_000

Reply = Callable[[Any], None]


class NodeClocks:
    """The wall clock and the monotonic clock of a node, each with an offset, both with the same rate.

    ``true`` is the time of the simulation, in nanoseconds since the start of the run. All arithmetic uses integers.
    Pausing a process does not stop its clocks. Stepping a clock does not move timers, as in a real kernel.
    """

    __slots__ = ("_base_true", "_mono_base", "_wall_base", "ppm")

    def __init__(self) -> None:
        self._base_true = 0
        self._mono_base = 0
        self._wall_base = EPOCH_NS
        self.ppm = 0  # how much faster than true time both clocks run, in parts per million

    def monotonic(self, true: int) -> int:
        """Return the reading of CLOCK_MONOTONIC_RAW in nanoseconds."""
        return self._mono_base + self._local(true - self._base_true)

    def wall(self, true: int) -> int:
        """Return the reading of CLOCK_REALTIME in nanoseconds since 1970."""
        return self._wall_base + self._local(true - self._base_true)

    def true_delay(self, local: int) -> int:
        """Return how much true time passes while this node's clocks advance by ``local`` nanoseconds."""
        return -(-local * _MILLION // (_MILLION + self.ppm))

    def set_wall_offset(self, true: int, offset: int) -> None:
        """Set the wall clock to true time plus ``offset`` nanoseconds."""
        self._rebase(true)
        self._wall_base = EPOCH_NS + true + offset

    def step_monotonic(self, true: int, offset: int) -> None:
        """Step the monotonic clock by ``offset`` nanoseconds."""
        self._rebase(true)
        self._mono_base += offset

    def set_rate(self, true: int, ppm: int) -> None:
        """Make both clocks run ``ppm`` parts per million faster than true time, from now on."""
        self._rebase(true)
        self.ppm = ppm

    def wall_offset(self, true: int) -> int:
        """Return how many nanoseconds the wall clock is ahead of true time."""
        return self.wall(true) - EPOCH_NS - true

    def _local(self, elapsed: int) -> int:
        return elapsed + elapsed * self.ppm // _MILLION

    def _rebase(self, true: int) -> None:
        mono, wall = self.monotonic(true), self.wall(true)
        self._base_true = true
        self._mono_base = mono
        self._wall_base = wall


class SimNode:
    """A node with one process. Subclasses override ``on_start``, ``on_kill`` and ``handle``.

    Attributes:
        incarnation: how many times the process was killed. Callbacks scheduled before the last kill are dropped.
    """

    def __init__(self, name: str, loop: VirtualLoop) -> None:
        self.name = name
        self.loop = loop
        self.clocks = NodeClocks()
        self.alive = False
        self.paused = False
        self.incarnation = 0
        self._backlog: list[tuple[Callable[..., object], tuple[Any, ...]]] = []

    @property
    def runs(self) -> bool:
        """Whether the process is neither dead nor paused."""
        return self.alive and not self.paused

    # Clocks.

    def monotonic(self) -> int:
        """Read the monotonic clock, in nanoseconds."""
        return self.clocks.monotonic(self.loop.instant)

    def wall(self) -> int:
        """Read the wall clock, in nanoseconds since 1970."""
        return self.clocks.wall(self.loop.now())

    # Execution.

    def run(self, fn: Callable[..., object], *args: Any) -> None:
        """Call ``fn`` now. A dead node drops the call; a paused node makes it after it resumes."""
        if not self.alive:
            return
        if self.paused:
            self._backlog.append((fn, args))
            return
        fn(*args)

    def after(self, local_ns: int, fn: Callable[..., object], *args: Any) -> None:
        """Call ``fn`` when this node's clocks have advanced by ``local_ns``, unless the process was killed by then."""
        loop = self.loop
        loop.post(loop.instant + self.clocks.true_delay(local_ns), self.run_in, (self.incarnation, fn, *args))

    def run_in(self, incarnation: int, fn: Callable[..., object], *args: Any) -> None:
        """Call ``fn`` if the process was not killed since ``incarnation``."""
        if incarnation != self.incarnation or not self.alive:
            return
        if self.paused:
            self._backlog.append((fn, args))
        else:
            fn(*args)

    # Starting, killing, pausing.

    def start(self) -> None:
        """Start the process from its disk. Does nothing if it runs."""
        if self.alive:
            return
        self.alive = True
        self.paused = False
        self.on_start()

    def kill(self) -> None:
        """Kill the process: it loses its memory and all unsynced writes."""
        if not self.alive:
            return
        self.alive = False
        self.paused = False
        self.incarnation += 1
        self._backlog.clear()
        self.on_kill()

    def pause(self) -> None:
        """Freeze the process."""
        self.paused = self.alive

    def resume(self) -> None:
        """Let a paused process continue: it makes the calls that arrived during the pause, in order."""
        if not self.paused:
            return
        self.paused = False
        backlog, self._backlog = self._backlog, []
        for fn, args in backlog:
            self.loop.after(0, self.run_in, self.incarnation, fn, *args)

    # For subclasses.

    def on_start(self) -> None:
        """Recover from disk."""

    def on_kill(self) -> None:
        """Discard memory and unsynced writes."""

    def handle(self, request: Any, reply: Reply) -> None:
        """Serve a request. Calls ``reply`` at most once, now or later."""
        raise NotImplementedError


# 64 equally likely durations of an fsync in nanoseconds: log-normal as on an SSD, median 0.6 ms.
FSYNC_NS: Final = (
       86_700,   122_400,   146_600,   166_700,   184_600,   201_100,   216_800,   231_700,
      246_300,   260_400,   274_400,   288_200,   301_900,   315_600,   329_200,   342_900,
      356_700,   370_500,   384_500,   398_700,   413_000,   427_500,   442_300,   457_400,
      472_700,   488_300,   504_300,   520_700,   537_500,   554_700,   572_400,   590_700,
      609_500,   628_900,   649_000,   669_800,   691_400,   713_800,   737_200,   761_600,
      787_100,   813_900,   842_000,   871_700,   903_000,   936_200,   971_500, 1_009_300,
    1_049_800, 1_093_500, 1_140_800, 1_192_400, 1_249_100, 1_311_900, 1_382_200, 1_461_900,
    1_553_500, 1_660_900, 1_789_900, 1_950_200, 2_159_700, 2_455_900, 2_942_100, 4_150_500,
)  # fmt: skip

Action = Callable[[], object]


class Disk:
    """A node's disk: a write is durable once an fsync that started after it has completed.

    The kernel completes an fsync even while the process is paused, but not after a kill: for unsynced writes, a kill
    stands for a power failure. One fsync runs at a time; requests that arrive meanwhile share the next one.

    Attributes:
        delay_ns: what a fault adds to each fsync.
    """

    def __init__(self, node: SimNode, stream: Stream) -> None:
        self.delay_ns = 0
        self._node = node
        self._bits = stream.bits
        self._waiting: list[tuple[Action, Action]] = []
        self._busy = False

    def sync(self, persist: Action, then: Action) -> None:
        """Request an fsync of everything written so far.

        Args:
            persist: marks those writes as durable; called when the fsync completes.
            then: what the process does afterwards; a paused process does it later.
        """
        self._waiting.append((persist, then))
        if not self._busy:
            self._start()

    def lose_unsynced(self) -> None:
        """Drop all pending requests, because the process was killed."""
        self._waiting.clear()
        self._busy = False

    def _start(self) -> None:
        batch, self._waiting = self._waiting, []
        self._busy = True
        loop = self._node.loop
        takes_ns = FSYNC_NS[self._bits(6)] + self.delay_ns
        loop.post(loop.instant + takes_ns, self._complete, (self._node.incarnation, batch))

    def _complete(self, incarnation: int, batch: list[tuple[Action, Action]]) -> None:
        if incarnation != self._node.incarnation:
            return
        for persist, _ in batch:
            persist()
        for _, then in batch:
            self._node.run_in(incarnation, then)
        if self._waiting:
            self._start()
        else:
            self._busy = False
