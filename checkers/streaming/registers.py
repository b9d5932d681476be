"""Decide linearizability of registers while the history is recorded, if every observed value has one writer.

After every ``block`` operations the checker decides the operations that it keeps, by zones, and then forgets as many as
possible. If a value was written twice and observed, only the check after the run can decide its key; the verdict is
then "unknown".

``checkers.register.linearizability`` defines the terms: a block is a write with its reads and the cas that follow, f is
its first completion, and s its last invocation. For each key let L be the smallest invocation among its open
operations, or the present. All later operations are invoked at L or later, except for writes of unknown outcome that no
operation has observed. These are kept apart.

- Let the top be the block with the greatest s among those with f < L. Any other block B with f(B) < L and f(B) < s(top)
  comes before the top. A new member of B would be invoked after f(top), so the top would also come before B, which is a
  violation. So B gets no new member and can be forgotten: an operation that observes its values later is a violation.
- B forbids nothing that the top does not forbid, too. Suppose that B contradicts a block X later: f(X) < s(B) and f(B)
  < s(X). f(X) never falls, and what completes later does so after s(B), so f(X) < s(B) is true now. Only s(X) grows, by
  a new member that is invoked at L or later. As s(B) <= s(top), f(X) < s(top), and f(top) < L. So the top contradicts
  X, too. (X is not the top, or else B and the top would contradict each other now.) A new top has a greater s, and its
  f is below the new L, so the same holds for the next top.
- In a block whose parts are in order let q be the greatest part with an operation that completed before L. A new
  operation in a part before q would contradict the order. So everything before q is dropped, and the write of q becomes
  the head. Its interval includes the closed reads of q and everything that was dropped: it ends with their first
  completion, and begins with their last invocation. So f and s stay the same. This creates no disorder: all of them
  were invoked before L, and everything that stays completes at L or later.

A write of unknown outcome that is observed late is a block of its own and enters with its whole interval, so the above
holds for it. A cas of unknown outcome whose expected value was forgotten would join a block that takes no members.
"""

from typing import Final, NamedTuple

import numpy as np

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.evidence import streaming_verdict
from quorumquake.checkers.register.columns import (
    CAS,
    READ,
    REGISTER_F,
    WRITE,
    Operations,
    RegisterEncoder,
    seen,
    sources,
)
from quorumquake.checkers.register.linearizability import ZoneFindings, zones
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.op import INFO, INVOKE, OK, Op
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.interning import NIL

# Columns of a table of operations; keys are numbered from 0.
ACCESS, KEY, VALUE, OLD, INVOKED, COMPLETED, WIDTH = range(7)
NEVER: Final = 1 << 62  # the completion of an operation of unknown outcome


def folded(table: Longs, is_open: Mask, known: Mask, decided: ZoneFindings, low: Longs) -> Longs:
    """Return the rows of ``table`` that later linearizability checks still need, with old operations merged.

    Args:
        table: the operations that happened.
        is_open: marks the open ones.
        known: marks those on keys that are decided.
        decided: their blocks (each a write with the reads and cas that build on it), which have no contradictions.
        low: for each key, where its earliest open operation began, or else the history's length.
    """
    keys = len(low)
    total = len(table)
    head, part = decided.blocks.head, decided.blocks.part
    known = known & (head >= 0)
    table, is_open, head, part = table[known], is_open[known], head[known], part[known]
    key, invoked, completed = table[:, KEY], table[:, INVOKED], table[:, COMPLETED]
    first, last = np.full(total + keys, NEVER), np.full(total + keys, -2)
    first[total:] = -1
    np.minimum.at(first, head, completed)
    np.maximum.at(last, head, invoked)
    held = np.zeros(total + keys, bool)
    held[head[is_open]] = True

    key_of = np.zeros(total + keys, np.int64)
    key_of[total:] = np.arange(keys)
    key_of[head] = key
    exists = np.zeros(total + keys, bool)
    exists[total:] = True
    exists[head] = True
    fit = np.flatnonzero(exists & (first < low[key_of]))
    fit = fit[np.lexsort((last[fit], key_of[fit]))]
    top = np.full(keys, -1, np.int64)
    top[key_of[fit]] = fit  # numpy keeps the last assignment, which has the greatest s
    gone = np.zeros(total + keys, bool)
    gone[fit] = (fit != top[key_of[fit]]) & (first[fit] < last[top[key_of[fit]]])
    gone &= ~held
    stays = ~gone[head] & ~is_open
    return _trimmed(table[stays], head[stays], part[stays], low, held, total)


def _trimmed(  # noqa: PLR0917 (columns)
    table: Longs, head: Longs, part: Longs, low: Longs, held: Mask, total: int
) -> Longs:
    """Return the operations in ``table``, with the settled beginning of each block merged into one operation.

    A block is a write with the reads and cas that build on it. ``head`` is each operation's block and ``part`` its rank
    there; blocks from ``total`` on begin with an initial value. An operation is settled if it completed before its
    key's position in ``low``. ``held`` marks blocks with open operations, which stay unchanged.
    """
    table = table.copy()
    free = ~held[head]
    closed = free & (table[:, COMPLETED] < low[table[:, KEY]])
    depth = part // 2
    until = np.full(len(held), -1, np.int64)
    np.maximum.at(until, head[closed], depth[closed])
    behind = free & (depth < until[head])
    now = free & (depth == until[head])
    into = behind | (now & closed) | (now & (part % 2 == 0))
    first, last = np.full(len(held), NEVER), np.full(len(held), -2)
    first[total:] = -1
    np.minimum.at(first, head[into], table[into, COMPLETED])
    np.maximum.at(last, head[into], table[into, INVOKED])
    new = now & (part % 2 == 0)
    table[new, INVOKED], table[new, COMPLETED] = last[head[new]], first[head[new]]
    table[new, ACCESS] = WRITE
    table[new, OLD] = NIL
    # The beginning of a key has no row. One read of the initial value represents all of them.
    of_beginning = np.flatnonzero(now & closed & (depth == 0) & (head >= total))
    of_beginning = of_beginning[table[of_beginning, INVOKED] == last[head[of_beginning]]]
    keep = ~into | new
    keep[of_beginning] = True
    return table[keep]


BLOCK: Final = 8192


class _Call(NamedTuple):
    access: int
    key: int
    value: int
    old: int
    invoked: int
    completed: int


class StreamingRegisters:
    """Checks registers for linearizability during the run. ``observe`` takes the entries in their order.

    Attributes:
        violation: the first violation, or None.
    """

    name = "linearizability"

    def __init__(self, block: int = BLOCK) -> None:
        """Start a linearizability checker that runs during the test, after every ``block`` acknowledged operations."""
        self.violation: Anomaly | None = None
        self._encoder = RegisterEncoder()
        self._block = block
        self._entries = 0
        self._open: dict[int | str, _Call] = {}
        self._unseen: dict[tuple[int, int], list[_Call]] = {}  # by key and value
        self._fresh: list[_Call] = []
        self._kept = np.zeros((0, WIDTH), np.int64)
        self._keys: dict[int, int] = {}
        self._repeated: set[int] = set()  # keys with a value that was written twice and seen
        self._operations = 0
        self._largest = 0

    @property
    def figures(self) -> dict[str, int]:
        """Figures on the checker's memory, and on what it has observed."""
        return {
            "operations": self._operations,
            "keys": len(self._keys),
            "kept": len(self._kept) + len(self._fresh),
            "largest_kept": self._largest,
            "open": len(self._open),
            "unseen_info": sum(map(len, self._unseen.values())),
            "keys_with_repeated_values": len(self._repeated),
        }

    def observe(self, op: Op) -> None:
        """Take the next entry of the history.

        Raises:
            ValueError: it is malformed.
        """
        at = self._entries
        self._entries += 1
        if not op.is_regular or self.violation is not None:
            return
        key, value, old = self._encoder.encode(op)[0]
        if op.type == INVOKE:
            key = self._keys.setdefault(key, len(self._keys))
            self._open[op.process] = _Call(REGISTER_F[op.f], key, value, old, at, NEVER)
            return
        call = self._open.pop(op.process)
        self._operations += 1
        if op.type == OK:
            value = value if call.access == READ else call.value
            self._fresh.append(call._replace(value=value, completed=at))
            if len(self._fresh) >= self._block:
                self.settle()
        elif op.type == INFO and call.access != READ:
            self._unseen.setdefault((call.key, call.value), []).append(call)

    def finish(self) -> Verdict:
        """Return the verdict on the whole history; open operations have an unknown outcome."""
        self.settle()
        twice = len(self._repeated)
        left_open = (
            f"{twice} keys have values that were written twice: the check afterwards decides them" if twice else ""
        )
        return streaming_verdict(self.name, "linearizable", self.violation, left_open, self.figures)

    def settle(self) -> None:
        """Check the buffered operations for linearizability. Set ``violation``, or drop those no later check needs."""
        if self.violation is not None:
            return
        open_calls = [call for call in self._open.values() if call.access != READ]
        table = np.array(self._fresh, np.int64).reshape(-1, WIDTH)
        table = np.concatenate((self._kept, table, np.array(open_calls, np.int64).reshape(-1, WIDTH)))
        is_open = np.zeros(len(table), bool)
        is_open[len(table) - len(open_calls) :] = True
        late = self._asked_for(table)
        table = np.concatenate((table, np.array(late, np.int64).reshape(-1, WIDTH)))
        is_open = np.concatenate((is_open, np.zeros(len(late), bool)))
        self._fresh.clear()
        self._largest = max(self._largest, len(table))
        if self._repeated:
            own = ~np.isin(table[:, KEY], list(self._repeated))
            table, is_open = table[own], is_open[own]
            late = [call for call in late if call.key not in self._repeated]
        end = self._entries
        ops = _operations(table, len(self._keys), end)
        happened = seen(ops, end)
        for call, did in zip(late, happened[len(table) - len(late) :].tolist(), strict=True):
            if not did:
                self._unseen.setdefault((call.key, call.value), []).append(call)
        table = table[happened]
        is_open = is_open[happened]
        ops = ops.where(happened)
        found = sources(ops)
        self._repeated |= set(np.flatnonzero(found.ambiguous).tolist())
        # ``zones`` ignores keys that are ambiguous now; operations on earlier ones were dropped above.
        decided = zones(ops, found, end)
        self.violation = _anomaly(decided, table)
        if self.violation is None:
            known = ~np.isin(ops.key, list(self._repeated))
            self._kept = folded(table, is_open, known, decided, self._low())

    def _low(self) -> Longs:
        """Return for each key where its earliest open operation began, or else the history's length: L in the proof."""
        low = np.full(len(self._keys), self._entries, np.int64)
        for call in self._open.values():
            low[call.key] = min(low[call.key], call.invoked)
        return low

    def _asked_for(self, table: Longs) -> list[_Call]:
        """Remove and return the set-aside writes of unknown outcome whose values ``table`` may have observed."""
        if not self._unseen:
            return []
        observed = np.where(table[:, ACCESS] == READ, table[:, VALUE], table[:, OLD])
        asked = [*zip(table[:, KEY].tolist(), observed.tolist(), strict=True)]
        late: list[_Call] = []
        while asked:
            calls = self._unseen.pop(asked.pop(), ())
            late += calls
            asked += [(call.key, call.old) for call in calls if call.access == CAS]
        return late


def _operations(table: Longs, keys: int, end: int) -> Operations:
    values = np.concatenate((table[:, VALUE], table[:, OLD], np.array([NIL], np.int64)))
    dense = np.unique(values, return_inverse=True)[1].astype(np.int64)
    stride = int(dense.max()) + 1
    n = len(table)
    return Operations(
        table[:, ACCESS].astype(np.int8),
        table[:, KEY],
        table[:, KEY] * stride + dense[:n],
        table[:, KEY] * stride + dense[n:-1],
        table[:, INVOKED],
        np.minimum(table[:, COMPLETED], end),
        np.zeros(n, np.int64),
        np.arange(keys, dtype=np.int64) * stride + dense[-1],
    )


def _anomaly(decided: ZoneFindings, table: Longs) -> Anomaly | None:
    blocks = decided.blocks
    at = np.maximum(table[:, INVOKED], 0)
    if len(blocks.thin_air):
        name = "ThinAirRead"
        concerned = blocks.thin_air[:1]
        why = "read a value that no operation wrote, that a failed operation wrote, or that had been overwritten before"
    elif len(blocks.rivals):
        name = "double-cas"
        concerned = blocks.rivals[:2]
        why = "replaced the same value, which was written once"
    elif len(blocks.circular):
        name = "CyclicCO"
        concerned = blocks.circular[:4]
        why = "replaced each other's values in a cycle"
    elif decided.disorders:
        name = "non-linearizable"
        concerned = np.array(decided.disorders[0])
        why = "have no valid order: the first completed before the second began, but the second must come first"
    elif decided.conflicts:
        name = "non-linearizable"
        blocks_of = decided.conflicts[0][:2]
        members = [np.flatnonzero(blocks.head == head) for head in blocks_of]
        last = [rows[np.argmax(table[rows, INVOKED])] for rows in members if len(rows)]
        concerned = np.array([*blocks_of, *last])
        why = "have no valid order: their values and their times contradict each other"
    else:
        return None
    concerned = concerned[concerned < len(at)]
    indices = sorted({int(index) for index in at[concerned]})
    listed = ", ".join(str(index) for index in indices) or "none"
    return Anomaly(name, indices, f"the operations begun at index {listed} {why}.", rules_out=rules_out(name))
