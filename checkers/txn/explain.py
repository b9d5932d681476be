"""Describes transactions and their dependencies in words: the common part for lists and registers."""

import json
from collections.abc import Sequence
from typing import Any, Final

import numpy as np

from quorumquake.checkers.graph.explain import GraphNarrator
from quorumquake.checkers.mentions import mention_key, mention_op
from quorumquake.checkers.txn.columns import ELEMENT, HIDDEN, micro_op_name
from quorumquake.checkers.txn.facts import Facts
from quorumquake.harness.core.interfaces import HistoryLike

# Limits of what an explanation shows.
_MICRO_OPS: Final = 6  # of one transaction
_ELEMENTS: Final = 12  # of a list
_LIST_ENDS: Final = (2, 7)  # elements at the beginning and the end of a longer list
_CHARACTERS: Final = 60  # of any other value
_TRANSACTIONS: Final = 4  # of a list of transactions


def value_text(value: Any) -> str:
    """A value as text, a long list without its middle."""
    if value is None:
        return "nil"
    if not isinstance(value, list):
        text = json.dumps(value, ensure_ascii=False)
        return text if len(text) <= _CHARACTERS else f"{text[:_CHARACTERS]}…"
    first, last = _LIST_ENDS
    if len(value) <= _ELEMENTS:
        return f"[{' '.join(map(value_text, value))}]"
    return f"[{' '.join([*map(value_text, value[:first]), '…', *map(value_text, value[-last:])])}]"


def micro_op_text(micro_op: list[Any]) -> str:
    """``append 3 to key 7``, ``write 3 to key 7`` or ``read key 7 as 3``."""
    _, key, value = micro_op
    f = micro_op_name(micro_op)
    if f == "append":
        return f"append {value_text(value)} to key {value_text(key)}"
    if f == "w":
        return f"write {value_text(value)} to key {value_text(key)}"
    return f"read key {value_text(key)} as {value_text(value)}"


class TxnNarrator(GraphNarrator):
    """Quotes micro-operations, and explains dependencies. ``T40`` is the transaction that was invoked at index 40."""

    wrote = "wrote"  # the verb for a write

    def __init__(self, history: HistoryLike, facts: Facts) -> None:
        super().__init__(history, facts.txns.invocation, facts.txns.completion)
        self.facts = facts

    def name(self, txn: int) -> str:
        """Return the short name of a transaction, such as ``T40``."""
        return f"T{self._index(txn)}"

    def describe(self, txn: int) -> str:
        """Describe a transaction: ``T40 (index 40, process 3: read key 7 as [1 2], append 3 to key 7)``."""
        txns = self.facts.txns
        shown = [micro_op_text(micro_op) for micro_op in self._value(txn)]
        if len(shown) > _MICRO_OPS:
            shown[_MICRO_OPS - 1 :] = [f"and {len(shown) - _MICRO_OPS + 1} more"]
        what = ", ".join(shown) or "nothing"
        return f"{self.name(txn)} (index {mention_op(self._index(txn))}, process {int(txns.process[txn])}: {what})"

    def _index(self, txn: int) -> int:
        return self.history.number(int(self.invocation[txn]))

    def micro_op(self, row: int) -> list[Any]:
        """Return entry ``row`` of ``MicroOps`` as ``[f, key, value]``; for a list element, the read of that list."""
        ops = self.facts.ops
        txn = ops.txn[row]
        place = -1
        while row >= 0 and ops.txn[row] == txn:
            place += int(ops.what[row] not in (ELEMENT, HIDDEN))
            row -= 1
        return self._value(int(txn))[place]

    def key(self, row: int) -> str:
        """Return the key of micro-operation number ``row`` as text: ``key 7``."""
        return f"key {value_text(mention_key(self.micro_op(row)[1]))}"

    def value(self, row: int) -> str:
        """Return the value that micro-operation number ``row`` read or wrote, as text."""
        return value_text(self.micro_op(row)[2])

    def element(self, row: int) -> str:
        """Return the list element at index ``row`` of ``MicroOps`` as text.

        Only a list's last elements have an index.
        """
        ops = self.facts.ops
        end = row
        while end < len(ops.what) and ops.what[end] in (ELEMENT, HIDDEN):
            end += 1
        return value_text(self.micro_op(row)[2][row - end])

    def _value(self, txn: int) -> list[Any]:
        """The micro-operations of a transaction, with the results of its reads if they are known."""
        completion = int(self.completion[txn])
        if completion >= 0:
            value = self.history.op(completion).value
            if value is not None:
                return value
        return self.history.op(int(self.invocation[txn])).value

    def dependency(self, source: int, target: int, label: str) -> str:
        """A sentence that explains a ``ww``, ``wr`` or ``rw`` edge."""
        if label == "wr":
            read = self._read_of(target, source)
            return f"{self.name(source)} {self.written(int(self.facts.read_version[read]))}, and {self._seen(read)}."
        overwritten = self._overwritten(source, target) if label == "rw" else None
        return self._missed(*overwritten) if overwritten else self._replaced(*self._successive(source, target))

    def missed(self, reader: int, read: int, written: int) -> str:
        """Return a sentence: ``reader`` read the version ``read``, although a transaction wrote ``written``."""
        facts = self.facts
        seen = int(np.flatnonzero((facts.read_txn == reader) & (facts.read_version == read))[0])
        return f"But {self._seen(seen)}, although {self.writer(written)} {self.written(written)}."

    def writer(self, version: int) -> str:
        """The name of the transaction that wrote a version."""
        return self.name(int(self.facts.versions.writer[version]))

    def row_of(self, version: int) -> int:
        """Return the index of the micro-operation that made the last write of a version."""
        return int(self.facts.written.row[self.facts.version_write[version]])

    def written(self, version: int) -> str:
        """Describe the write of a version, such as ``wrote 3 to key 7``."""
        row = self.row_of(version)
        return f"{self.wrote} {self.value(row)} to {self.key(row)}"

    def _seen(self, read: int) -> str:
        row = int(self.facts.read_row[read])
        reader = int(self.facts.read_txn[read])
        return f"{self.name(reader)} read {self.key(row)} as {self.value(row)}"

    def _read_of(self, reader: int, writer: int) -> int:
        reads = np.flatnonzero(self.facts.read_txn == reader)
        return int(reads[self.facts.versions.writer[self.facts.read_version[reads]] == writer][0])

    def _versions_of(self, writer: int) -> list[int]:
        return np.flatnonzero(self.facts.versions.writer == writer).tolist()

    def _successive(self, source: int, target: int) -> tuple[int, int]:
        """Return a version by ``source`` and one of the same key by ``target``, if possible in this known order."""
        key = self.facts.version_key
        pairs = [(a, b) for b in self._versions_of(target) for a in self._versions_of(source) if key[a] == key[b]]
        return self._best(pairs, pairs) or pairs[0]

    def _overwritten(self, source: int, target: int) -> tuple[int, int] | None:
        """Return the numbers of a read by ``source`` and of a version by ``target`` that may be newer; else None."""
        facts = self.facts
        reads = np.flatnonzero(facts.read_txn == source).tolist()
        key = facts.version_key
        read = facts.read_version
        pairs = [(r, v) for v in self._versions_of(target) for r in reads if key[read[r]] == key[v]]
        return self._best(pairs, [(int(read[r]), v) for r, v in pairs])

    def _best(self, pairs: list[tuple[int, int]], versions: list[tuple[int, int]]) -> tuple[int, int] | None:
        """Return the entry of ``pairs`` whose (earlier, later) entry in ``versions`` has the best evidence.

        Direct succession is best, then a known order, then a possible one. Return None if no order is possible.
        """
        parent = self.facts.versions.parent
        direct = next((pair for pair, (a, b) in zip(pairs, versions, strict=True) if parent[b] == a), None)
        if direct is not None:
            return direct
        known = [self._precedes(a, b) for a, b in versions]
        for wanted in (True, None):
            for pair, order in zip(pairs, known, strict=True):
                if order is wanted:
                    return pair
        return None

    def _precedes(self, a: int, b: int) -> bool | None:
        """Whether version ``a`` comes before ``b`` of the same key; None if the history does not say."""
        above_a, above_b = self._line(a), self._line(b)
        if a in above_b or b in above_a:
            return a in above_b
        writer = self.facts.versions.writer
        from_start = [bool(writer[above[-1]] < 0) for above in (above_a, above_b)]
        return from_start[0] if from_start[0] != from_start[1] else None

    def _line(self, version: int) -> list[int]:
        """The version, the one that it replaced, and so on."""
        found = [version]
        while (parent := int(self.facts.versions.parent[found[-1]])) >= 0:
            found.append(parent)
        return found

    def _replaced(self, version: int, by: int) -> str:
        raise NotImplementedError

    def _missed(self, read: int, version: int) -> str:
        raise NotImplementedError

    # For the anomalies without a cycle, which lists and registers explain from rows of ``MicroOps``.

    def _txn(self, row: int) -> int:
        return int(self.facts.ops.txn[row])

    def _read(self, row: int) -> str:
        return f"{self.describe(self._txn(row))} read {self.key(row)} as {self.value(row)}"

    def _listed(self, txns: Sequence[int]) -> str:
        """A shortened list of transactions."""
        more = f"; and {len(txns) - _TRANSACTIONS} more" if len(txns) > _TRANSACTIONS else ""
        return self.describe_all(txns[:_TRANSACTIONS]) + more
