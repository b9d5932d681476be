"""Whether all replicas have the same data once all faults have ended."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorumquake.checkers.invariants import Finding, Invariant, Undecided
from quorumquake.checkers.mentions import naming
from quorumquake.cluster.api import CHOOSE_LEADERS
from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.cluster.api.store import ReadsReplicas
from quorumquake.harness.core.generators import (
    clients,
    deferred,
    limit,
    marked_final,
    observed,
    on_nemesis,
    phases,
    repeat,
    sequence,
    stagger,
    time_limit,
    until_ok,
)
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.interfaces import Checker, Generator, WorkloadOption
from quorumquake.harness.core.op import AWAIT_REPLICAS, FAIL, INVOKE, LEAD_FROM, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.background import SingleKeys
from quorumquake.workloads.parts.base import FINAL_NS, RETRY_NS, read_share
from quorumquake.workloads.parts.client import Reads, Transaction, TxnClient
from quorumquake.workloads.parts.values import decode

MOST: Final = 4  # keys that a transaction changes
COMPLETE_S: Final = 30  # for replicas that are behind after the faults
CHOICE_NS: Final = 15 * SECOND  # for reads from a replica that does not lead
CHOICE_RETRY_NS: Final = 500 * MILLISECOND  # each attempt connects anew
DELETE_CHANCE: Final = (1, 4)  # that a change deletes a key; low, so that most keys have a value to compare


class Replicas(SingleKeys):
    """Change many keys, and compare all replicas after the faults.

    All keys are read from each replica in turn, always at the same timestamp. client-go can choose the replica. If that
    does not succeed, and for other clients, each replica becomes the leader of its region.
    """

    name = "replicas"
    claim = "strict-serializable"
    needs = (CHOOSE_LEADERS,)
    OPTIONS = (WorkloadOption("keys", 64, "how many keys there are", minimum=MOST), read_share(10))
    _ts: int | None = None  # at which all replicas are read
    _last: int | None = None  # the replica that was read last
    _replicas: int = USUAL_REPLICAS  # of each region

    async def perform(self, client: TxnClient, f: str, value: Any) -> Any:
        """Read all keys from one replica for ``compare``; run any other operation as a transaction."""
        if f != "compare":
            return await self.transact(client, f, value)
        value["ts"] = value["ts"] or await client.store.current_timestamp()
        if isinstance(client.store, ReadsReplicas):
            return value | await self._read_replica(client.store, value["replica"], value["ts"])
        found = await Reads(await client.store.snapshot(value["ts"]), self._keyspace).scan()
        value["data"] = sorted(found.items())
        return value

    async def _read_replica(self, store: ReadsReplicas, replica: int, ts: int) -> dict[str, Any]:
        """Read all keys at ``ts`` from one replica; return the pairs as ``data``, and keys by store as ``stores``."""
        keys = {self._keyspace.bytes_of(key): key for key in range(self.options["keys"])}
        read = await store.read_replica(replica, list(keys), ts)
        stores = group_pairs((read.stores[data], key) for data, key in keys.items())
        values = [(keys[data], decode(value)[0]) for data, value in read.values.items()]
        return {"data": sorted(values), "stores": dict(sorted(stores.items()))}

    async def change(self, txn: Transaction, order: list[Any]) -> None:
        """Write some keys, and delete others. ``order`` is ``[keys to write, keys to delete, value]``."""
        written, deleted, value = order
        await txn.lock([*written, *deleted])
        for key in written:
            await txn.put(key, value)
        for key in deleted:
            await txn.delete(key)

    def next_write(self, draw: Stream) -> tuple[str, list[Any]]:
        """Draw a transaction that writes a few keys, and sometimes deletes one."""
        keys = draw.sample(range(self.options["keys"]), draw.between(1, MOST))
        deletes = 1 if draw.chance(*DELETE_CHANCE) else 0
        return "change", [keys[deletes:], keys[:deletes], next(self.unique)]

    def observe(self, op: Op) -> None:
        """Remember how many replicas PD wants, which one was read last, and the timestamp for reading the others."""
        if op.f == AWAIT_REPLICAS:
            self._replicas = max(self._replicas, _replicas_to_read([op]))
        if op.f == "compare" and op.type == OK:
            self._ts = op.value["ts"]
            self._last = op.value["replica"]

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return no operations, because ``inspection`` reads everything."""
        return []

    def inspection(self, _: Generator) -> Generator:
        """Return the generator that waits for all replicas, and then reads all keys from each."""
        complete = on_nemesis(limit(repeat(AWAIT_REPLICAS, {"limit_s": COMPLETE_S}), 1))
        return observed(phases(complete, deferred(self._compare_all)), self.observe)

    def _compare_all(self) -> Generator:
        return phases(*(part for replica in range(self._replicas) for part in self._compare(replica)))

    def _compare(self, replica: int) -> tuple[Generator, Generator]:
        lead = on_nemesis(limit(repeat(LEAD_FROM, {"replica": replica}), 1))
        as_leader = self._read_all(replica, f"replica {replica}", RETRY_NS, FINAL_NS)
        if not self.modes.reads_replicas:
            return lead, as_leader
        chosen = self._read_all(replica, f"chosen replica {replica}", CHOICE_RETRY_NS, CHOICE_NS)
        return chosen, deferred(lambda: sequence() if self._last == replica else phases(lead, as_leader))

    def _read_all(self, replica: int, name: str, retry_ns: int, limit_ns: int) -> Generator:
        read = deferred(lambda: repeat("compare", {"replica": replica, "ts": self._ts}))
        return clients(marked_final(time_limit(stagger(until_ok(read), retry_ns, name=name), limit_ns)))

    def checkers(self) -> list[Checker]:
        """Return the checkers that replicas agree and have the right data, followed by the base class's checkers."""
        return [
            Invariant("replicas", find_differing_replicas, finds_all=False),
            Invariant("changes", find_wrong_data, finds_all=False),
            *super().checkers(),
        ]


def find_wrong_data(history: History) -> Iterator[Finding]:
    """Find replicas whose data the changes do not explain: all replicas may agree on wrong data."""
    changes: dict[int, Op] = {}  # the last entry of each, by the index of its invocation
    comparisons: dict[int, Op] = {}  # the last one of each replica
    for op in history.ops():
        if op.f == "change":
            changes[op.index if op.type == INVOKE else int(history.pair[op.index])] = op
        elif op.f == "compare" and op.type == OK:
            comparisons[op.value["replica"]] = op
    for op in comparisons.values():
        ts = op.value["ts"]
        data = dict(op.value["data"])
        last, unknown = _left_by(changes.values(), ts)
        wrong = [key for key in sorted(data | last) if data.get(key) not in (last.get(key), *unknown.get(key, ()))]
        if wrong:
            key = wrong[0]
            found, left = (values.get(key) or "nothing" for values in (data, last))
            text = f"{len(wrong)} keys are wrong: at timestamp {ts}, key {key} has {found} on a replica"
            yield (
                "wrong-replica",
                [op.index],
                f"{text}, but the acknowledged changes leave {left}",
                naming(key, at=[ts]),
            )


def _left_by(changes: Iterable[Op], ts: int) -> tuple[dict[int, Any], dict[int, list[Any]]]:
    """Return two dicts by key: the last value committed by ``ts``, and the values of writes of unknown outcome.

    None stands for a deletion. A successful write without a commit timestamp counts as unknown.
    """
    dated: list[tuple[int, dict[int, Any]]] = []
    unknown: dict[int, list[Any]] = {}
    for op in changes:
        written, deleted, value = op.value
        values = dict.fromkeys(written, value) | dict.fromkeys(deleted)
        if op.type == OK and (commit_ts := (op.ext or {}).get("commit_ts")):
            dated.append((commit_ts, values))
        elif op.type != FAIL:
            for key, content in values.items():
                unknown.setdefault(key, []).append(content)
    dated.sort(key=lambda change: change[0])
    return {key: value for commit_ts, values in dated if commit_ts <= ts for key, value in values.items()}, unknown


def find_differing_replicas(history: History) -> Iterator[Finding]:
    """Find keys that have different values on different replicas."""
    leading = {
        op.value["replica"]
        for op in history.nemesis_ops()
        if op.f == LEAD_FROM and op.value.get("evidence", {}).get("verified")
    }
    comparisons = [
        op
        for op in history.ops(OK_CODE)
        if op.f == "compare" and (op.value["replica"] in leading or "stores" in op.value)
    ]
    # The first replica may have been read at several timestamps at the same time. All others use one of them.
    common_ts = comparisons[-1].value["ts"] if comparisons else None
    comparisons.sort(key=lambda op: op.value["ts"] == common_ts)
    seen: dict[int, Op] = {op.value["replica"]: op for op in comparisons}
    for op in list(seen.values())[1:]:
        first = next(iter(seen.values()))
        one, other = dict(first.value["data"]), dict(op.value["data"])
        if keys := sorted(key for key in one | other if one.get(key) != other.get(key)):
            values = f"{one.get(keys[0], 'nothing')} on one replica and {other.get(keys[0], 'nothing')} on another"
            text = f"{len(keys)} keys differ: at timestamp {op.value['ts']}, key {keys[0]} has {values}"
            yield "replicas-differ", [first.index, op.index], text, naming(keys[0], at=[op.value["ts"]])
    replicas = _replicas_to_read(history.nemesis_ops())
    if len(seen) < replicas:
        raise Undecided(f"only {len(seen)} of {replicas} replicas were read")
    if (fewest := min(_stores_per_key(seen.values()), default=replicas)) < replicas:
        raise Undecided(f"some keys were read from only {fewest} of {replicas} stores")


def _replicas_to_read(nemesis_ops: Iterable[Op]) -> int:
    """Return the number of replicas that PD named while the nemesis waited for them, but at least three."""
    measured = (op.value.get("evidence", {}).get("measured", {}) for op in nemesis_ops if op.f == AWAIT_REPLICAS)
    return max([USUAL_REPLICAS, *(entry.get("replicas", 0) for entry in measured)])


def _stores_per_key(comparisons: Iterable[Op]) -> list[int]:
    """Return for each key how many different stores served it in these reads of replicas, as far as recorded."""
    stores: dict[int, set[str]] = {}
    for op in comparisons:
        for store, keys in op.value.get("stores", {}).items():
            for key in keys:
                stores.setdefault(key, set()).add(store)
    return [len(copies) for copies in stores.values()]
