"""Reads at old timestamps, again and again, while transfers, faults and garbage collection go on."""

import asyncio
import contextlib
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant, Undecided
from quorumquake.checkers.mentions import naming
from quorumquake.cluster.api import COLLECT_GARBAGE, LOGICAL_BITS, Evidence, Snapshot
from quorumquake.cluster.api.errors import RefusedByServer, StoreError
from quorumquake.cluster.api.store import Compacts
from quorumquake.harness.core.generators import deferred, limit, observed, phases, repeat, sequence
from quorumquake.harness.core.interfaces import Checker, Generator
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.background import PossibleBalances, Transfers
from quorumquake.workloads.parts.base import accounts_option, read_share
from quorumquake.workloads.parts.client import Reads, TxnClient
from quorumquake.workloads.parts.lost_keys import find_lost_keys

REMEMBERED: Final = 512  # timestamps that are read again
AHEAD_MS: Final = 50  # the clock of the application, with the planted mistake
KEPT_MS: Final = 25_000  # garbage collection spares so much: longer than any operation lasts
COLLECTION_S: Final = 17.0  # for a collection with its proof: TiKV asks PD every 10 s for the safe point
COMPACT_EVERY_S: Final = 2.5
ATTEMPTS: Final = 3  # at the last collection
READ_AGAIN: Final = 4  # old timestamps that are read after the last collection
REREAD_CHANCE: Final = (2, 3)  # high, because only a second read shows that a snapshot has changed
COLLECT_CHANCE: Final = (1, 100)  # low, because a garbage collection makes the remembered timestamps unreadable


class TimeTravel(Transfers):
    """Read all accounts at old timestamps: a timestamp shows one moment, and the same one later.

    Garbage collection removes old versions below a safe point. Clients refuse reads below it, but up to 10 s later, and
    until then TiKV answers them wrongly. So only reads that ended before the safe point passed their timestamp are
    judged.
    """

    name = "time-travel"
    claim = "strict-serializable"
    needs = (COLLECT_GARBAGE,)
    reach_ms = KEPT_MS
    MISTAKES = frozendict({
        "own-clock": "The application reads at the time of its own clock, which is 50 ms ahead of PD."
    })
    OPTIONS = (accounts_option(8), read_share(40))

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        self._known: deque[int] = deque(maxlen=REMEMBERED)
        self._newest = 0  # of all timestamps of reads
        self._collected = False  # whether the last collection has succeeded

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Collect garbage, read all balances at a timestamp into ``value``, or run a transfer."""
        if f == "collect":
            await self._collect(client, value)
        elif f == "read":
            if value["ts"] is None:
                value["ts"] = await client.new_timestamp()
                if self.mistake == "own-clock":
                    value["ts"] += AHEAD_MS << LOGICAL_BITS
            value["balances"] = await client.read_at(value["ts"], self._read_all)
        else:
            await self.transact(client, f, value)

    async def _collect(self, client: TxnClient, value: dict[str, Any]) -> None:
        """Raise the safe point, and prove that old versions are gone if the servers keep them until they compact.

        ``value`` may give the ``safe_point``. It receives the one in force, and the ``evidence``.
        """
        store = client.store
        ends_at = asyncio.get_running_loop().time() + COLLECTION_S
        if "safe_point" not in value:
            value["safe_point"] = await store.current_timestamp() - (KEPT_MS << LOGICAL_BITS)
        safe_point = value["safe_point"]
        keys = [self._keyspace.bytes_of(account) for account in range(self.options["accounts"])]
        old = await store.count_old_versions(keys, safe_point) if isinstance(store, Compacts) else 0
        try:
            value["safe_point"] = await store.collect_garbage(safe_point)
        except RefusedByServer:
            del value["safe_point"]
            raise
        if isinstance(store, Compacts):
            evidence = await prove_removal(store, keys, safe_point, old, ends_at)
            value["evidence"] = {"verified": evidence.verified, "measured": evidence.measured}

    async def _read_all(self, snapshot: Snapshot) -> list[int | None]:
        reads = Reads(snapshot, self._keyspace)
        return [await reads.get(account) for account in range(self.options["accounts"])]

    def in_mode(self, f: str, value: Any, modes: Mapping[str, Any]) -> tuple[str, Any]:  # noqa: ARG002
        """Return the operation unchanged: the checker judges a stale read like any read at an old timestamp."""
        return f, value

    def next_read(self, draw: Stream) -> tuple[str, dict[str, int | None]]:
        """Draw a read at a new timestamp, or at the timestamp of an earlier read."""
        known = self._readable()
        return "read", {"ts": draw.choice(known) if known and draw.chance(*REREAD_CHANCE) else None}

    def _readable(self) -> Sequence[int]:
        """Return the remembered timestamps that an operation may read at."""
        oldest = self.oldest_ts()
        return [ts for ts in self._known if ts >= oldest] if oldest else self._known

    def next_write(self, draw: Stream) -> tuple[str, Any]:
        """Draw a transfer, or now and then a garbage collection."""
        if draw.chance(*COLLECT_CHANCE):
            return "collect", self._collection()
        return super().next_write(draw)

    def observe(self, op: Op) -> None:
        """Remember the timestamps of reads, and forget those that garbage collection passes."""
        if op.f == "read" and op.type == OK:
            self._known.append(op.value["ts"])
            self._newest = max(self._newest, op.value["ts"])
        elif op.f == "collect" and "safe_point" in op.value:
            self._known = deque((ts for ts in self._known if ts >= op.value["safe_point"]), maxlen=REMEMBERED)
            self._collected |= op.type == OK

    def _collection(self) -> dict[str, int]:
        """Return the arguments of a garbage collection: a ``safe_point`` ``KEPT_MS`` before the newest timestamp seen.

        The dict is empty if none was seen. As an argument, the safe point is in the history even if the client dies.
        """
        return {"safe_point": self._newest - (KEPT_MS << LOGICAL_BITS)} if self._newest else {}

    def independent(self, f: str, value: Any) -> Any:
        """Return an operation's value without timestamps from other operations, which a shrunk run may lack."""
        return {"read": {"ts": None}, "collect": {}}.get(f, value)

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return the final reads: at a sample of the remembered timestamps, and at a new one."""
        known = list(self._readable())
        again = known[:: max(1, len(known) // READ_AGAIN)][:READ_AGAIN]
        return [("read", {"ts": ts}) for ts in (*again, None)]

    def _final_phase(self) -> Generator:
        """Return a generator that collects garbage, with retries, and then runs the base class's final reads.

        Without faults, only the servers can be the reason if the collection fails.
        """
        self._collected = False

        def attempt() -> Generator:
            return sequence() if self._collected else limit(repeat("collect", self._collection()), 1)

        collection = observed(phases(*(deferred(attempt) for _ in range(ATTEMPTS))), self.observe)
        return phases(collection, deferred(super()._final_phase))

    def first_readable_ts(self, history: History) -> int:
        """Return the highest safe point that may be in force."""
        return max([self.oldest_ts(), *_safe_points(history).values()])

    def may_be_collected(self, history: History, op: Op) -> bool:
        """Return whether the operation with this completion may have read below a safe point."""
        ts = op.value["ts"] if op.f == "read" else (op.ext or {}).get("start_ts")
        return any((ts or 0) < safe_point for begin, safe_point in _safe_points(history).items() if begin < op.index)

    def checkers(self) -> list[Checker]:
        """Return the checker that old snapshots never change, followed by the base class's checkers."""
        return [Invariant("old-snapshots", partial(find_changed_snapshots, self.total)), *super().checkers()]


async def prove_removal(store: Compacts, keys: Sequence[bytes], safe_point: int, old: int, ends_at: float) -> Evidence:
    """Let the servers compact until some of the ``old`` versions of these keys are gone, or the time has passed.

    Args:
        store: the client.
        keys: the keys.
        safe_point: that of the garbage collection.
        old: how many old versions there were before it.
        ends_at: on the clock of the event loop.
    """
    measured: dict[str, Any] = {"old_versions": old}
    if not old:
        return Evidence(False, measured | {"why": f"no version was older than {KEPT_MS // 1000} s and replaced"})
    try:
        async with asyncio.timeout_at(ends_at):
            while True:
                measured.pop("why", None)
                try:
                    measured["compacted"] = await store.compact()
                except RefusedByServer as error:
                    return Evidence(False, measured | {"why": str(error)})
                except StoreError as error:  # a fault, or it takes long and goes on
                    measured["why"] = str(error)
                with contextlib.suppress(StoreError):
                    measured["left"] = await store.count_old_versions(keys, safe_point)
                if measured.get("left", old) < old:
                    measured.pop("why", None)
                    return Evidence(True, measured)
                await asyncio.sleep(COMPACT_EVERY_S)
    except TimeoutError:
        return Evidence(False, {"why": "the servers had compacted their files, but still had them all"} | measured)


def _safe_points(history: History) -> dict[int, int]:
    """Return the safe points that may have come into force, by the index of the invocation that raised them."""
    found: dict[int, int] = {}
    for op in history.ops():
        if op.f == "collect":
            begin = op.index if op.type == INVOKE else int(history.pair[op.index])
            if "safe_point" in op.value:
                found[begin] = op.value["safe_point"]
            else:  # the cluster has refused it
                found.pop(begin, None)
    return found


def find_changed_snapshots(total: int, history: History) -> Iterator[Finding]:
    """Find snapshots that changed or do not fit the transfers, among those that garbage collection had not reached."""
    yield from find_lost_keys(history)
    safe_points = _safe_points(history)
    possible = PossibleBalances(history)
    collected = 0  # the highest safe point that may be in force
    seen: dict[int, tuple[int, list[int]]] = {}  # the first answer at each timestamp, and its index
    for op in history.ops():
        collected = max(collected, safe_points.get(op.index, 0))
        if op.f != "read" or op.type != OK or op.value["ts"] < collected:
            continue
        ts = op.value["ts"]
        balances = op.value["balances"]
        first, known = seen.setdefault(ts, (op.index, balances))
        if balances != known:
            text = f"at timestamp {ts} the accounts had {known}, later {balances}"
            yield "changed-snapshot", [first, op.index], text, naming(at=[ts])
        elif None in balances or sum(balances) != total:
            text = f"at timestamp {ts} the accounts had {balances}, which is not {total}"
            yield "wrong-total", [op.index], text, naming(at=[ts])
        elif first == op.index:
            yield from _wrong_balances(op, possible)
    if reason := why_nothing_was_collected(history):
        raise Undecided(reason)


def _wrong_balances(read: Op, possible: PossibleBalances) -> Iterator[Finding]:
    """Find balances that the transfers up to the timestamp of the read do not explain."""
    ts = read.value["ts"]
    for account, balance in enumerate(read.value["balances"]):
        low, high = possible.limits(account, ts, read)
        if not low <= balance <= high:
            text = f"at timestamp {ts} account {account} had {balance}, but the transfers until then leave "
            text += f"{low} to {high}" if low < high else str(low)
            yield "wrong-balance", [read.index], text, naming(account, at=[ts])


def why_nothing_was_collected(history: History) -> str:
    """Return why the requested garbage collections prove nothing; empty if one had an effect, or none was requested.

    Only servers that compact need a proof: others remove old versions as soon as they learn the safe point.
    """
    collections = [op for op in history.ops() if op.f == "collect" and op.type != INVOKE]
    succeeded = [op for op in collections if op.type == OK]
    if collections and not succeeded:
        error = collections[-1].error
        text = ": ".join(map(str, error)) if isinstance(error, list) else error
        return f"garbage collection was requested {len(collections)} times, and never succeeded ({text})"
    proofs = [op.value["evidence"] for op in succeeded if "evidence" in op.value]
    if not proofs or any(proof["verified"] for proof in proofs):
        return ""
    return f"garbage collection was never seen to remove an old version: {proofs[-1]['measured']['why']}"
