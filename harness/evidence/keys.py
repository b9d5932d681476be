"""Finds the keys that anomalies are about, and the timestamps at which their records matter.

The keys come from an anomaly's facts, its incident, its operations and the trace of requests. A wrong guess only takes
up a place in the list.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from quorumquake.checkers.deep.cold_keys import CHANGED
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.op import NEMESIS, Op, transactions_in
from quorumquake.harness.core.stored_keys import decode_key
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.history.mvcc_records import KeyRecords
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.workloads.parts.registry import prefix_of, traits_of

MOST_OPS: Final = 12  # of an anomaly
MOST_TIMESTAMPS: Final = 24  # of a key

_BELOW_PREFIX: Final = r"""(\d+/"[^"]*"|[\w/-]+)"""  # the rest of a stored key
_HEXADECIMAL: Final = re.compile(r"\b(?:[0-9A-F]{2}){12,}\b")
_TIMESTAMP_FIELDS: Final = ("start_ts", "ts", "commit_ts", "for_update_ts")

Names = dict[bytes, str]  # stored keys, with what the history calls them; empty if that is unknown


class AnomalyCase(NamedTuple):
    """An anomaly, with the entries of its operations and the keys of its incident."""

    anomaly: Anomaly
    entries: Sequence[Op]
    incident_keys: Sequence[Any] = ()

    @property
    def epoch(self) -> int | None:
        """The epoch whose history has the operations; None in a short run, and for the common history."""
        return self.anomaly.epoch if isinstance(self.anomaly.epoch, int) else None


def entries_of(anomaly: Anomaly, history: History | None) -> list[Op]:
    """Return the last entry of each of an anomaly's first operations: its completion, if the history has one."""
    if history is None:
        return []
    return [history.op(max(at, int(history.pair[at]))) for at in anomaly.ops[:MOST_OPS] if 0 <= at < history.n]


class KeyFinder:
    """Translates the anomalies of a run into stored keys. ``cold_keys`` are those of a deep run, by their numbers."""

    def __init__(self, workload: Workload, trace: RequestTrace, cold_keys: Mapping[int, bytes]) -> None:
        self._workload = workload
        self._traits = traits_of(workload)
        self._prefix = prefix_of(workload)
        self._trace = trace
        self._cold_keys = cold_keys

    def keys_of(self, cases: Iterable[AnomalyCase]) -> list[KeyRecords]:
        """Return the keys of the anomalies, still without records. Keys that are only suspected come last."""
        certain: list[KeyRecords] = []
        suspected: list[KeyRecords] = []
        for case in cases:
            around = list(_timestamps_in(case))
            ops = case.anomaly.ops[:MOST_OPS]
            for keys, names in zip((certain, suspected), self._find(case), strict=True):
                keys += [KeyRecords(key, name, around=around, ops=ops, epoch=case.epoch) for key, name in names.items()]
        return merge_keys([*certain, *suspected])

    def _find(self, case: AnomalyCase) -> tuple[Names, Names]:
        """Return the keys that an anomaly certainly concerns, and the keys that are only suspected."""
        facts = case.anomaly.about
        if case.anomaly.name == CHANGED:
            cold = {key: f"cold key {number}" for number, key in self._cold_keys.items()}
            named = {key: cold[key] for number, key in self._cold_keys.items() if number in facts.keys}
            return named, {} if named else cold

        uses = [self._traits.keys_used_by(op) for op in case.entries if op.process != NEMESIS]
        written = self._stored(case, (key for keys, _ in uses for key in keys))
        read = self._stored(case, (key for _, keys in uses for key in keys))
        of_incident = self._stored(case, case.incident_keys)
        used = written | read
        named = self._named(case)
        ranked = sorted(named, key=lambda key: key not in of_incident)
        if not named:
            ranked = [key for key in of_incident if key in used or not used]
        names = named | of_incident | used
        certain = {key: names.get(key, "") for key in (*ranked, *written, *self._prewritten(facts.all_timestamps))}
        if named:
            return certain, of_incident
        if certain or read or not facts.all_timestamps:
            return certain, of_incident | read
        return {}, dict.fromkeys(self._workload.keys(), "")

    def _named(self, case: AnomalyCase) -> Names:
        """Return the keys among the facts, and those of this run in the message that the anomaly quotes."""
        facts = case.anomaly.about
        prefix = self._prefix.decode("latin-1")
        unquoted = (key[1:-1] if key.startswith('"') else key for key in facts.stored_keys)
        rests = [_unescaped(key).removeprefix(prefix) for key in unquoted]
        rests += re.findall(re.escape(prefix) + _BELOW_PREFIX, _unescaped(facts.message))
        stored = [self._prefix + rest.encode("latin-1", "replace") for rest in rests] if self._prefix else []
        return dict.fromkeys([*stored, *self._in_hexadecimal(facts.message)], "") | self._stored(case, facts.keys)

    def _in_hexadecimal(self, text: str) -> Iterator[bytes]:
        """Yield the keys of the run in a message of TiKV, such as a panic. They may be encoded, and in a keyspace."""
        for digits in _HEXADECIMAL.findall(text) if self._prefix else ():
            logged = bytes.fromhex(digits)
            for key in (logged, decode_key(logged.removeprefix(b"z"))):
                if self._prefix in key:
                    yield key[key.index(self._prefix) :]

    def _prewritten(self, named: Sequence[int]) -> list[bytes]:
        """Return the keys of the transactions that began at these timestamps, such as the owner of a lock."""
        requests = self._trace.of_transactions(named) if named else []
        return [
            key
            for request in requests
            if request.type == "Prewrite" and request.start_ts in named
            for key in request.keys
        ]

    def _stored(self, case: AnomalyCase, names: Iterable[Any]) -> Names:
        epoch = case.epoch or max((op.epoch for op in case.entries), default=0)
        return {key: str(name) for name in names if (key := self._traits.stored_key(name, epoch))}


def merge_keys(keys: Iterable[KeyRecords]) -> list[KeyRecords]:
    """Return each key once and without records, with the timestamps and operations of all its occurrences."""
    merged: dict[bytes, KeyRecords] = {}
    for entry in keys:
        first = merged.get(entry.key, entry)
        around = list(dict.fromkeys([*first.around, *entry.around]))[:MOST_TIMESTAMPS]
        ops = list(dict.fromkeys([*first.ops, *entry.ops])) if entry.epoch == first.epoch else first.ops
        merged[entry.key] = KeyRecords(entry.key, first.name or entry.name, around=around, ops=ops, epoch=first.epoch)
    return list(merged.values())


def _unescaped(text: str) -> str:
    return text.replace('\\"', '"')


def _timestamps_in(case: AnomalyCase) -> Iterator[int]:
    yield from (ts for ts in case.anomaly.about.all_timestamps if 0 < ts < 1 << 63)
    for op in case.entries:
        for details in (*transactions_in(op), op.value):
            values = map(details.get, _TIMESTAMP_FIELDS) if isinstance(details, dict) else ()
            yield from (ts for ts in values if type(ts) is int and 0 < ts < 1 << 63)
