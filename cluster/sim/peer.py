"""One replica of a region on a TiKV server: it serves the commands of clients.

The leader answers reads from the applied data, once Raft has confirmed that this is the newest state. A writing command
first takes latches on its keys. It is then evaluated like a read, and answered when its changes have been applied. The
region's version is checked three times: when the command arrives, when it is evaluated, and when its entry is applied.
Followers serve only reads that ask for it (``replica_reads``).
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from msgspec import Struct

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.meter import count_long_values
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.sim.node import Reply
from quorumquake.cluster.sim.percolator import READS, Evaluation, evaluate, latch_keys
from quorumquake.cluster.sim.raft import Raft, RaftConfig
from quorumquake.cluster.sim.raft_log import RaftLog
from quorumquake.cluster.sim.region_machine import PrepareMerge, RegionMachine, SplitEntry, WriteEntry
from quorumquake.cluster.sim.replica_reads import ReplicaReads
from quorumquake.cluster.sim.states import READ_BESIDE_SPLIT, WRITE_BESIDE_SPLIT
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.records.reach import LONG_VALUES
lazy from quorumquake.cluster.sim.tikv import TikvServer

# TiKV's defaults: 10 election ticks of 1 s, a heartbeat every 2 ticks, raft-store-max-leader-lease of 9 s.
RAFT_CONFIG: Final = RaftConfig(
    heartbeat_ns=2 * SECOND, election_ns=10 * SECOND, lease_ns=9 * SECOND, compact_after=200
)
# In a deep run, as cluster/tikv/config/tikv-deep.toml has it for real servers.
QUICK_RAFT_CONFIG: Final = RaftConfig(
    heartbeat_ns=400 * MILLISECOND, election_ns=2 * SECOND, lease_ns=1800 * MILLISECOND, compact_after=30
)
# These commands read the keys that they lock, or only check that a key is absent.
_CHECK_KEYS: Final = (wire.Prewrite, wire.PessimisticLock)
# Where the log of a region begins, as in TiKV. A peer without a region has an empty log, which begins at 0.
_FIRST_INDEX: Final = 5
_FIRST_TERM: Final = 5

_MERGING: Final = wire.ServerIsBusy("the region is merging")
_PRUNED: Final = wire.ServerIsBusy("the records that could stop so old a transaction are pruned")


class Ticket(Struct):
    """A command's place in the queues of its keys."""

    keys: tuple[bytes, ...]
    run: Callable[[Ticket], object]
    missing: int = 0  # number of queues in which it is not first


class Latches:
    """Queues that let commands on the same key run one at a time, in the order of their arrival.

    A command holds its latches from before it reads until its changes are applied or lost. Latches exist only in the
    leader's memory; what isolates transactions from each other are the locks in the data.
    """

    __slots__ = ("_queues", "_ready", "_releasing")

    def __init__(self) -> None:
        self._queues: dict[bytes, deque[Ticket]] = {}
        self._ready: deque[Ticket] = deque()
        self._releasing = False

    def acquire(self, keys: tuple[bytes, ...], run: Callable[[Ticket], object]) -> None:
        """Call ``run(ticket)`` as soon as the ticket is first in the queues of all its keys, perhaps at once."""
        ticket = Ticket(keys, run)
        for key in keys:
            queue = self._queues.get(key)
            if queue is None:
                queue = self._queues[key] = deque()
            elif queue:
                ticket.missing += 1
            queue.append(ticket)
        if not ticket.missing:
            run(ticket)

    def release(self, ticket: Ticket) -> None:
        """Release the key latches of a finished command, and run the waiting commands that now hold all theirs."""
        for key in ticket.keys:
            queue = self._queues[key]
            first = queue.popleft()
            assert first is ticket
            if queue:
                queue[0].missing -= 1
                if not queue[0].missing:
                    self._ready.append(queue[0])
            else:
                del self._queues[key]
        # A ticket may be released while it runs. A loop avoids a recursion as deep as the queue is long.
        if self._releasing:
            return
        self._releasing = True
        while self._ready:
            ready = self._ready.popleft()
            ready.run(ready)
        self._releasing = False


class Peer:
    """One replica of one region. Its Raft log and its state machine include what is on disk, so they survive a kill.

    Attributes:
        split_off: ids of the regions that were split off this one.
    """

    def __init__(self, server: TikvServer, region_id: int, region: wire.Region | None, data: Mvcc) -> None:
        """``region`` is None if a Raft message created this peer, which then waits for a split or a snapshot."""
        self.region_id = region_id
        self.split_off: list[int] = []
        self._server = server
        self._latches = Latches()
        self._max_ts_valid: object = None  # the leadership and the version of the region for which max_ts is valid
        index, term = (_FIRST_INDEX, _FIRST_TERM) if region is not None else (0, 0)
        self.machine = RegionMachine(
            region,
            index,
            data,
            counts=server.network.counts,
            on_split=partial(server.on_split, self),
            on_restore=self._restored,
            on_prepare_merge=partial(server.merges.prepared, self),
            remove_source=partial(server.merges.remove_source, self),
        )
        members = region.peers if region is not None else ()
        self.raft = Raft(server, str(region_id), members, server.raft_config, self.machine, RaftLog(index, term))
        self.replica_reads = ReplicaReads(server, self)

    @property
    def region(self) -> wire.Region | None:
        """The region as applied here, or None if it is not known yet."""
        return self.machine.region

    def _restored(self, region: wire.Region) -> None:
        self.raft.set_peers(region.peers)
        self._server.merges.remove(self.machine.merged)
        if self.machine.merging is not None:
            self._server.merges.prepared(self)

    def lose_memory(self) -> None:
        """Keep only what is on disk, because the process was killed."""
        self._latches = Latches()
        self.replica_reads.lose_memory()
        self.machine.observer = None
        self.machine.lose_unflushed()
        self.raft.stop()

    def initialise(self, region: wire.Region, data: Mvcc) -> None:
        """Take over the region's data from a split. Keeps the term and the vote, because this peer may have voted."""
        self.raft.log.reset(_FIRST_INDEX, _FIRST_TERM)
        self.machine.replace(region, _FIRST_INDEX, data)
        self.raft.skip_to_base()

    # Commands.

    def execute(self, request: wire.StoreRequest, reply: Reply) -> None:
        """Serve a command, or refuse it with a region error. The region must be known."""
        command = request.command
        if request.read_from != "leader":
            self.replica_reads.execute(request, reply)
            return
        error = self.region_error(request, leads=self.raft.is_leader)
        if error is not None:
            reply(error)
            return
        keys = latch_keys(command)
        region = self.machine.region
        assert region is not None
        for key in keys or read_keys(command):
            if not region.contains(key):
                reply(wire.KeyNotInRegion(key))
                return
        if keys:
            self._latches.acquire(keys, lambda ticket: self.raft.read(partial(self._write, ticket, request, reply)))
        else:
            self.raft.read(partial(self._read, request, reply))

    def region_error(self, request: wire.StoreRequest, *, leads: bool) -> wire.RegionError | None:
        """Return the region error that refuses a request, or None if it may be served.

        The checks have TiKV's order: whether this peer ``leads``, the epoch, and a merge in progress.
        """
        if not leads:
            return wire.NotLeader(self.region_id, self.raft.leader)
        region = self.machine.region
        assert region is not None
        if request.context.epoch != region.epoch:
            return self._epoch_error(region)
        return None if self.machine.merging is None else _MERGING

    def _epoch_error(self, region: wire.Region) -> wire.EpochNotMatch:
        """Build the ``EpochNotMatch`` error, with this region and the regions that were split off from it.

        Thus the client may know of the new regions before PD does.
        """
        others = [self._server.region(region_id) for region_id in self.split_off]
        return wire.EpochNotMatch((region, *(other for other in others if other is not None)))

    def _read(self, request: wire.StoreRequest, reply: Reply, confirmed: bool) -> None:
        """Evaluate a read-only command and reply. Unless Raft has ``confirmed`` the leadership, reply ``NotLeader``."""
        error = self.region_error(request, leads=confirmed)
        if error is not None:
            if confirmed:
                self._server.network.reached[READ_BESIDE_SPLIT] += 1
            reply(error)
            return
        command = request.command
        if isinstance(command, READS) and (lock := self._server.concurrency.read(command)) is not None:
            reply(lock)
            return
        if isinstance(command, wire.ScanLocks) and self._server.concurrency.search(command):
            reply(wire.ServerIsBusy("a lock is still in memory only"))
            return
        reply(evaluate(self.machine.data, command).answer)

    def _write(self, ticket: Ticket, request: wire.StoreRequest, reply: Reply, confirmed: bool) -> None:
        """Evaluate a writing command, propose its changes to Raft, and reply once they are applied.

        ``ticket`` holds the latches of its keys. Unless Raft has ``confirmed`` the leadership, reply ``NotLeader``.
        """
        error = self.region_error(request, leads=confirmed)
        if error is not None:
            self._finish(ticket, reply, error)
            return
        command = request.command
        if isinstance(command, _CHECK_KEYS):
            if command.start_ts < self._server.network.pruned_ts:
                self._finish(ticket, reply, _PRUNED)
                return
            self._server.concurrency.raise_max_ts(max(command.start_ts, command.for_update_ts))
            if isinstance(command, wire.Prewrite) and command.early is not None:
                if not self._check_max_ts():
                    self._finish(ticket, reply, wire.ServerIsBusy("the new leader waits for a timestamp from PD"))
                    return
                command = self._server.concurrency.choose_commit_ts(command, command.early)
        evaluation = evaluate(self.machine.data, command)
        if evaluation.batch is None:
            self._finish(ticket, reply, evaluation.answer)
            return
        if evaluation.early:
            self._server.concurrency.lock(evaluation)
        entry = WriteEntry(request.context.epoch.version, evaluation.batch)
        self.raft.propose(entry, partial(self._applied, ticket, reply, evaluation))

    def _check_max_ts(self) -> bool:
        """Return whether ``max_ts``, the server's highest known read timestamp, covers all past reads of this region.

        If not, ask PD for a new timestamp in the background, and raise ``max_ts`` to it.

        Earlier leaders may have served reads at any timestamp that PD had passed by then. So may the leader of a region
        that was merged into this one.
        """
        assert self.region is not None
        state = (self.raft.leadership, self.region.epoch.version)
        if self._max_ts_valid == state:
            return True

        def received(ts: int) -> None:
            self._server.concurrency.raise_max_ts(ts)
            self._max_ts_valid = state

        self._server.get_timestamp(received)
        return False

    def _applied(self, ticket: Ticket, reply: Reply, evaluation: Evaluation, applied: bool) -> None:
        if evaluation.early:
            self._server.concurrency.unlock(evaluation)
        error = self._apply_error(applied)
        if error is None and evaluation.batch:
            self._server.network.counts[LONG_VALUES] += count_long_values(evaluation.batch)
        self._finish(ticket, reply, error or evaluation.answer)

    def _apply_error(self, applied: bool) -> wire.RegionError | None:
        """Return why the entry that was just applied or lost had no effect, or None if it had."""
        if not applied:
            return wire.StaleCommand()
        region = self.machine.region
        assert region is not None
        if not self.machine.discarded:
            return None
        self._server.network.reached[WRITE_BESIDE_SPLIT] += 1
        return self._epoch_error(region)

    def _finish(self, ticket: Ticket, reply: Reply, answer: Any) -> None:
        reply(answer)
        self._latches.release(ticket)

    def change(self, change: SplitEntry | PrepareMerge, reply: Reply) -> None:
        """Split the region or prepare its merge, if it still has the version that ``change`` names."""
        self.raft.propose(change, lambda applied: reply(self._apply_error(applied) or wire.Done()))


def read_keys(command: wire.Command) -> tuple[bytes, ...]:
    """Return the keys that must be in the region of a read."""
    if isinstance(command, wire.Get):
        return (command.key,)
    if isinstance(command, wire.BatchGet):
        return command.keys
    return (command.start,) if isinstance(command, wire.Scan | wire.ScanLocks) else ()
