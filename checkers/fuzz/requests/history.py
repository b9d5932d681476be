"""What the transactions of a program wanted to write, and which of them the MVCC records show as committed."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from quorumquake.harness.records.fuzz.requests import CHECK, Message, Sent
from quorumquake.harness.records.fuzz.steps import ABSENT, StepOutcome

_CHANGES: Final = ("Put", "Insert", "Del")
READS: Final = ("KvGet", "KvBatchGet", "KvScan")
LOCKING: Final = ("KvPessimisticLock", "KvPrewrite", "KvFlush")

Fault = tuple[str, str]  # an anomaly, and its sentence


class Exchange(NamedTuple):
    """A request and its answer, with the number of their step."""

    step: int
    sent: Sent


class Version(NamedTuple):
    """The value that a key has from a timestamp on. ``start`` names the transaction."""

    ts: int
    value: str
    start: int


@dataclass
class Txn:
    """What the requests of one transaction say.

    Attributes:
        step: the last step that prewrote or committed it.
        request: its first prewrite or flush.
        mutations: the last mutation of each key.
        listed: the secondary keys that its primary lock lists.
        actions: how each key of a pessimistic transaction was to be checked.
        records: its commit records by key, each with its ``commit_ts``.
    """

    start: int
    step: int
    request: Message
    mutations: dict[str, Message] = field(default_factory=dict)
    listed: set[str] = field(default_factory=set)
    actions: dict[str, str] = field(default_factory=dict)
    records: dict[str, list[Message]] = field(default_factory=dict)

    @property
    def commit_ts(self) -> int:
        """The timestamp of its first commit record; 0 if it has none."""
        return min((record["commit_ts"] for records in self.records.values() for record in records), default=0)

    @property
    def stored(self) -> dict[str, Message]:
        """The mutations that leave a record."""
        return {key: mutation for key, mutation in self.mutations.items() if mutation.get("op") != CHECK}


def start_of(request: Message) -> int:
    """Return the start_ts of the transaction that a request is about; 0 if it names none."""
    return request.get("start_version") or request.get("start_ts") or request.get("lock_ts", 0)


def errors_in(answer: Message) -> list[Message]:
    """Return the errors of keys in an answer, wherever its call has them."""
    single = (message.get("error") for message in (answer, *answer.get("pairs", ())))
    return [*answer.get("errors", ()), *(error for error in single if isinstance(error, dict))]


def exchanges_in(outcomes: Sequence[StepOutcome]) -> list[Exchange]:
    """Return all requests in order. A lock request that waited appears as ``queue``, and again with its answer."""
    found: list[Exchange] = []
    queued: dict[int, Message] = {}
    for step, outcome in enumerate(outcomes, start=1):
        for sent in outcome.sent:
            if sent.call == "queue":
                queued[start_of(sent.request)] = sent.request
            if sent.call not in ("queue", "wake") or sent.answer.get("waiting"):
                found.append(Exchange(step, sent))
            else:
                lock = Sent("KvPessimisticLock", queued[start_of(sent.request)], sent.answer, sent.at, sent.clock)
                found.append(Exchange(step, lock))
    return found


class History:
    """The transactions and the versions of a program that has reached its end, where no lock is left.

    Attributes:
        end: the number of the closing step.
        watched: the last ``MvccGetByKey`` answer for each key. The filler keys of a large transaction have none.
        strays: the commit records that no request has asked for, with their keys.
        protects_optimistic: False to excuse tikv#16620, by which the rollback of an optimistic primary lock can vanish.
    """

    def __init__(self, outcomes: Sequence[StepOutcome], *, protects_optimistic: bool = True) -> None:
        self.protects_optimistic = protects_optimistic
        self.exchanges = exchanges_in(outcomes)
        self.end = len(outcomes)
        self.txns: dict[int, Txn] = {}
        self.watched: dict[str, Message] = {}
        self.strays: list[tuple[str, Message]] = []
        self._versions: dict[str, list[Version]] = {}
        self._read_intents()
        self._read_records()
        for txn in sorted(self.committed(), key=lambda txn: txn.commit_ts):
            for key, mutation in txn.mutations.items():
                if mutation.get("op", "Put") in _CHANGES:
                    version = Version(txn.commit_ts, mutation.get("value", ABSENT), txn.start)
                    self._versions.setdefault(key, []).append(version)
        for _, sent in self.of_call("KvFlashbackToVersion"):
            self._flash_back(sent.request)

    def of_call(self, *calls: str) -> Iterator[Exchange]:
        """Yield the exchanges of these calls."""
        return (exchange for exchange in self.exchanges if exchange.sent.call in calls)

    def committed(self) -> list[Txn]:
        """Return the transactions that have a commit record."""
        return [txn for txn in self.txns.values() if txn.records]

    def commit_ts(self, start: int) -> int:
        """Return the commit timestamp of a transaction; 0 if it has not committed."""
        return self.txns[start].commit_ts if start in self.txns else 0

    def keys(self) -> list[str]:
        """Return the keys that have a version, in order."""
        return sorted(self._versions)

    def versions(self, key: str) -> list[Version]:
        """Return the versions of a key, the oldest first."""
        return self._versions.get(key, [])

    def version_at(self, key: str, ts: int) -> Version:
        """Return the newest version of a key at a timestamp."""
        return next((version for version in reversed(self.versions(key)) if version.ts <= ts), Version(0, ABSENT, 0))

    def _read_intents(self) -> None:
        generations: dict[tuple[int, str], int] = {}
        for step, sent in self.of_call("KvPrewrite", "KvFlush", "KvCommit"):
            request, start = sent.request, start_of(sent.request)
            txn = self.txns.setdefault(start, Txn(start, step, request))
            txn.step = step
            txn.listed.update(request.get("secondaries", ()))
            for mutation in request.get("mutations", ()):
                if request.get("generation", 0) >= generations.get((start, mutation["key"]), 0):
                    generations[start, mutation["key"]] = request.get("generation", 0)
                    txn.mutations[mutation["key"]] = mutation
            keys = (mutation["key"] for mutation in request.get("mutations", ()))
            txn.actions |= dict(zip(keys, request.get("pessimistic_actions", ()), strict=False))

    def _read_records(self) -> None:
        """Assign each commit record to its transaction, or else to ``strays``.

        The last answer on a key counts. Earlier answers add the records that garbage collection may have removed since.
        """
        kept: dict[str, dict[int, Message]] = {}
        safe_point = 0
        for _, sent in self.of_call("MvccGetByKey", "safe-point"):
            if sent.call == "safe-point":
                safe_point = sent.request["safe_point"]
                continue
            key, info = sent.request["key"], sent.answer.get("info", {})
            values = {stored.get("start_ts"): stored.get("value", ABSENT) for stored in info.get("values", ())}
            self.watched[key] = info
            kept[key] = {
                write.get("commit_ts", 0): write | {"value": write.get("short_value") or values.get(write["start_ts"])}
                for write in info.get("writes", ())
                if write.get("type") != "Rollback" and "start_ts" in write
            } | {ts: write for ts, write in kept.get(key, {}).items() if ts <= safe_point}
        flashbacks = {sent.request["start_ts"] for _, sent in self.of_call("KvFlashbackToVersion")}
        for key, writes in kept.items():
            for ts, write in writes.items():
                if (txn := self.txns.get(write["start_ts"])) and key in txn.stored:
                    txn.records.setdefault(key, []).append(write | {"commit_ts": ts})
                elif write["start_ts"] not in flashbacks:
                    self.strays.append((key, write))

    def _flash_back(self, request: Message) -> None:
        for key, versions in self._versions.items():
            if request["start_key"] <= key < request["end_key"]:
                value = self.version_at(key, request["version"]).value
                versions.append(Version(request["commit_ts"], value, request["start_ts"]))
                versions.sort()


def shown(value: str) -> str:
    """Return a value as an explanation prints it: an empty value becomes ``no value``."""
    return value or "no value"
