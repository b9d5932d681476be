"""Decides linearizability of registers and key-value stores.

Each key is judged on its own, which is enough (Herlihy and Wing, 1990). If every observed value of a key has one
writer, zones decide the key exactly, in O(n log n) for all keys together. A search decides the other keys, and all keys
of key-value stores; it may run out of time. Failed operations are ignored. This includes a failed cas, which says
nothing about the value: a store may refuse a cas for other reasons.

Zones follow Gibbons and Korach (*Testing shared memories*, SIAM J. Comput. 1997), with cas added. For each key:

- A write and the reads that saw its value form a cluster: no other write may come between them. A successful cas comes
  directly after the cluster of the value that it expects, so it joins that cluster and its own. Joined clusters form a
  block. A block begins with a plain write or with the initial value of the key.
- The order inside a block is fixed, except for reads of the same value: the write, its reads, the cas that replaced the
  value, the reads of the new value, and so on. These are the parts of the block. The order agrees with real time if and
  only if no operation completes before an operation of an earlier part is invoked.
- Two cas that replaced the same value, or a cycle of cas, have no order.
- Blocks do not mix, so a linearization is an order of the blocks. Let f be the first completion in a block, and s the
  last invocation. Block A must precede block B if f(A) < s(B). If there is a cycle of such demands, two blocks demand
  it of each other: in a longer cycle let Z have the greatest s, and X, Y, Z follow each other. Then f(X) < s(Y) <=
  s(Z), so Y can be left out. Without a cycle there is an order.
- f(A) < s(B) and f(B) < s(A) means: call [f, s] a forward zone if f < s, otherwise [s, f] a backward zone. Then two
  forward zones overlap, or a backward zone lies inside a forward zone. Two backward zones never conflict.

A value with several writers that no operation saw is no obstacle: each of these writes is a block of its own.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.anomalies import rank
from quorumquake.checkers.arrays import first_of_each, grouped, last_where, running_maximum
from quorumquake.checkers.evidence import SHOWN_OF_EACH, Explained, FoundAnomalies
from quorumquake.checkers.models import LINEARIZABLE, OF_REGISTERS, SEQUENTIAL, answer, closed
from quorumquake.checkers.register.columns import (
    CAS,
    KV_F,
    NO_WRITER,
    READ,
    WRITE,
    Operations,
    Sources,
    operations_of,
    sources,
)
from quorumquake.checkers.register.explain import OperationNarrator
from quorumquake.checkers.register.search import (
    STORE,
    Found,
    SearchCall,
    explain_stuck,
    linearize,
    register,
    search_keys,
)
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Doubt, Validity, Verdict, worst


class Disorder(NamedTuple):
    """Two operations of one block in the wrong order: ``later`` completed before ``earlier`` was invoked."""

    later: int
    earlier: int


class BlockConflict(NamedTuple):
    """Two blocks that must both precede the other. A block is identified by its first operation.

    Attributes:
        forward: the block with a forward zone.
        other: the first block in conflict with it.
        others: the number of blocks in conflict with it.
    """

    forward: int
    other: int
    others: int


class Blocks(NamedTuple):
    """The blocks of all keys, and the operations that fit into no block, by their numbers in ``Operations``.

    Attributes:
        thin_air: operations that observed a value without a writer.
        rivals: pairs of cas that replaced the same value, one pair after the other.
        circular: cas that form cycles.
        head: for each operation the first operation of its block; ``n + key`` for the initial value of the key, -1 for
            no block.
        part: the number of its part in the block.
    """

    thin_air: Longs
    rivals: Longs
    circular: Longs
    head: Longs
    part: Longs


class ZoneFindings(NamedTuple):
    """The blocks of all keys, and their contradictions. ``broken`` marks the keys that are not linearizable."""

    blocks: Blocks
    disorders: list[Disorder]
    conflicts: list[BlockConflict]
    broken: Mask


def zones(ops: Operations, found: Sources, n: int) -> ZoneFindings:
    """Decide linearizability of the keys on which each observed value has one writer, by Gibbons and Korach's zones.

    Return the contradictions, and a mask of the keys that they break. ``n`` is the length of the history.
    """
    keys = len(ops.initial)
    blocks = _blocks(ops, found)
    broken = np.zeros(keys, bool)
    if not keys:
        return ZoneFindings(blocks, [], [], broken)
    for odd in (blocks.thin_air, blocks.rivals, blocks.circular):
        broken[ops.key[odd]] = True
    # The initial value of a key is an operation, too. It completed before all others began.
    members = np.flatnonzero(blocks.head >= 0)
    begins = len(ops.access) + np.arange(keys)
    number = np.concatenate((members, begins))
    head = np.concatenate((blocks.head[members], begins))
    part = np.concatenate((blocks.part[members], np.zeros(keys, np.int64)))
    invoked = np.concatenate((ops.invoked[members], np.full(keys, -2)))
    completed = np.concatenate((ops.completed[members], np.full(keys, -1)))
    order = np.argsort(head * (int(part.max(initial=0)) + 1) + part)
    number, head, part, invoked, completed = (column[order] for column in (number, head, part, invoked, completed))

    starts = np.flatnonzero(first_of_each(head))
    disorders = _disorders(number, head, part, invoked, completed)
    first_done = np.minimum.reduceat(completed, starts)
    last_begun = np.maximum.reduceat(invoked, starts)
    heads = head[starts]
    key_of = np.concatenate((ops.key, np.arange(keys)))
    conflicts = _conflicts(heads, key_of[heads] * (n + 4) + 2, first_done, last_begun)
    broken[key_of[np.array([disorder.later for disorder in disorders], np.int64)]] = True
    broken[key_of[np.array([conflict.forward for conflict in conflicts], np.int64)]] = True
    return ZoneFindings(blocks, disorders, conflicts, broken)


def _blocks(ops: Operations, found: Sources) -> Blocks:
    total = len(ops.access)
    plain = ~found.ambiguous[ops.key]
    thin_air = np.flatnonzero(plain & (ops.access != WRITE) & (found.writer == NO_WRITER))
    cas = np.flatnonzero(plain & (ops.access == CAS) & (found.writer != NO_WRITER))
    alone = cas[found.writer[cas] == cas]  # it expects the value that it writes itself
    cas = cas[found.writer[cas] != cas]
    before = found.writer[cas]
    order = np.argsort(before, kind="stable")
    same = np.flatnonzero(before[order][1:] == before[order][:-1])
    rivals = cas[order[np.stack((same, same + 1), axis=1)].ravel()] if len(same) else np.empty(0, np.int64)

    # Follow the chains of cas to their heads, doubling the step each time. The rest is in cycles.
    number = np.arange(total + len(ops.initial))
    jump = number.copy()
    depth = np.zeros(len(number), np.int64)
    jump[cas] = before
    depth[cas] = 1
    inner = np.zeros(len(number), bool)
    inner[cas] = True
    moving = cas
    reach = 1
    while len(moving) and reach <= 2 * len(cas):
        further = jump[moving]
        going = inner[further]
        moving, further = moving[going], further[going]
        depth[moving], jump[moving] = depth[moving] + depth[further], jump[further]
        reach *= 2
    circular = np.sort(np.concatenate((moving, alone)))
    head = jump[:total].copy()
    part = 2 * depth[:total]
    reads = np.flatnonzero(plain & (ops.access == READ) & (found.writer != NO_WRITER))
    head[reads] = jump[found.writer[reads]]
    part[reads] = 2 * depth[found.writer[reads]] + 1
    out = ~plain
    out[thin_air[ops.access[thin_air] == READ]] = True
    if len(rivals) or len(circular):
        out |= np.isin(ops.key, ops.key[np.concatenate((rivals, circular))])
    head[out] = -1
    return Blocks(thin_air, rivals, circular, head, part)


def _disorders(number: Longs, head: Longs, part: Longs, invoked: Longs, completed: Longs) -> list[Disorder]:
    """Return the pairs of operations whose required order within a block contradicts real time.

    A block is a write with the reads and cas that build on it. For each operation ``number``, ``head`` identifies its
    block and ``part`` is its required rank there. All arrays are sorted by these two.
    """
    stride = int(max(completed.max(), invoked.max())) + 4
    base = np.cumsum(first_of_each(head)) * stride
    latest, holder = running_maximum(base + invoked)
    part_start = last_where(first_of_each(head, part))
    before = np.where(part_start > 0, latest[np.maximum(part_start - 1, 0)], 0)
    # In the first part of a block, ``before`` belongs to the previous block, whose numbers are all smaller.
    wrong = np.flatnonzero(before > base + completed)
    earlier = holder[part_start[wrong] - 1]
    return [Disorder(*pair) for pair in zip(number[wrong].tolist(), number[earlier].tolist(), strict=True)]


def _conflicts(heads: Longs, base: Longs, first_done: Longs, last_begun: Longs) -> list[BlockConflict]:
    forward = np.flatnonzero(first_done < last_begun)
    low = base[forward] + first_done[forward]
    order = np.argsort(low)
    forward, low = forward[order], low[order]
    high = base[forward] + last_begun[forward]
    if not len(forward):
        return []
    top, holder = running_maximum(high)
    overlapping = np.flatnonzero(top[:-1] > low[1:]) + 1
    by = [holder[overlapping - 1]]
    others = [forward[overlapping]]
    backward = np.flatnonzero(first_done > last_begun)
    at = np.searchsorted(low, base[backward] + last_begun[backward]) - 1
    inside = np.flatnonzero((at >= 0) & (top[at] > base[backward] + first_done[backward]))
    by.append(holder[at[inside]])
    others.append(backward[inside])
    found, first, count = np.unique(np.concatenate(by), return_index=True, return_counts=True)
    other = np.concatenate(others)[first]
    rows = zip(heads[forward[found]].tolist(), heads[other].tolist(), count.tolist(), strict=True)
    return [BlockConflict(*row) for row in rows]


_VALUES_SHOWN: Final = 5  # of a chain of cas


class Judgement(NamedTuple):
    """The verdict on a model, the anomalies that break it, figures, and why it is unknown."""

    valid: Validity
    evidence: FoundAnomalies
    details: dict[str, Any]
    note: str = ""


def linearizability(
    history: HistoryLike,
    ops: Operations,
    failed: Operations,
    deadline: float,
    report: Callable[[FoundAnomalies], None] = lambda _: None,
) -> Judgement:
    """Decide whether registers are linearizable.

    Args:
        history: the history.
        ops: the operations that happened.
        failed: the failed writes and cas.
        deadline: when searches give up, in seconds of ``time.process_time()``.
        report: receives the evidence before the first search, and whenever a search adds to it.
    """
    found = sources(ops)
    by_zones = zones(ops, found, history.n)
    evidence = FoundAnomalies()
    explain = _BlockExplanations(OperationNarrator(history, ops), OperationNarrator(history, failed), by_zones)
    blocks = by_zones.blocks
    evidence.add_all("ThinAirRead", blocks.thin_air, explain.thin_air)
    evidence.add_all("double-cas", blocks.rivals.reshape(-1, 2), explain.rivals)
    if len(blocks.circular):
        evidence.add("CyclicCO", explain.circular, blocks.circular.tolist())
    evidence.add_all("non-linearizable", by_zones.disorders, explain.disorder)
    evidence.add_all("non-linearizable", by_zones.conflicts, explain.conflict)
    parts = grouped(np.flatnonzero(found.ambiguous[ops.key]), ops.key)
    if parts and evidence.counts:
        report(evidence)

    def search(own: Longs, until: float) -> Found:
        initial = int(ops.initial[ops.key[own[0]]])
        return linearize(search_calls(ops, own, history.n), register(initial), until)

    verdicts, note = search_keys(
        parts, search, explain.stuck, evidence, report, narrator=explain.narrator, deadline=deadline
    )
    details = {
        "operations": len(ops.access),
        "keys": int(np.count_nonzero(np.bincount(ops.key))),
        "keys_searched": len(parts),
        "keys_broken": int(by_zones.broken.sum()) + sum(valid is False for valid in verdicts),
    }
    return Judgement(worst([not by_zones.broken.any(), *verdicts]), evidence, details, note)


def verdict_on(
    name: str, evidence: FoundAnomalies, decided: dict[str, Validity], notes: dict[str, str], context: CheckContext
) -> Verdict:
    """Return the verdict on all models of registers. ``notes`` says by model why it may be unknown."""
    models = closed({**dict.fromkeys(OF_REGISTERS, "unknown"), **decided})
    left = dict.fromkeys(note for model, note in notes.items() if models[model] == "unknown")
    is_late = decided.get(LINEARIZABLE) == "unknown" or (SEQUENTIAL in context.asked and SEQUENTIAL in notes)
    return Verdict(
        name,
        valid=answer(models, context.asked),
        anomalies=sorted(evidence.anomalies, key=lambda anomaly: rank(anomaly.name)),
        counts=dict(evidence.counts),
        models=models,
        note="; ".join(left),
        doubts=[Doubt.OUT_OF_TIME] if is_late else [],
        shortfall=answer(models, context.asked) == "unknown",
    )


def search_calls(ops: Operations, own: Any, n: int) -> list[SearchCall]:
    """Convert the operations that ``own`` selects to calls for ``linearize``.

    Their values are the numbers of (key, value) pairs. ``n`` is the length of the history.
    """
    columns = (ops.access, ops.slot, ops.old_slot, ops.invoked, ops.completed)
    rows = list(zip(*(column[own].tolist() for column in columns), strict=True))
    last_seen = _last_seen(rows, n)
    calls = []
    for access, value, old, invoked, completed in rows:
        expires = max(invoked, last_seen.get(value, 0)) if completed >= n else n
        calls.append(
            SearchCall((access, value, old), invoked, *(end if end < n else None for end in (completed, expires)))
        )
    return calls


def _last_seen(rows: Sequence[tuple[int, ...]], n: int) -> dict[int, int]:
    """Map each value to the position of the last completion of an operation that observes it.

    A cas of unknown outcome observes its expected value for as long as its new one is observed.

    Each row is (access, value, expected value, invoked, completed). ``n`` is the length of the history.
    """
    last: dict[int, int] = {}
    expected: dict[int, set[int]] = {}  # by the new value of such a cas
    for access, value, old, _, completed in rows:
        if access == CAS and completed >= n:
            expected.setdefault(value, set()).add(old)
        elif access != WRITE:
            observed = value if access == READ else old
            last[observed] = max(last.get(observed, 0), completed)
    changed = list(expected.keys() & last.keys())
    for value in changed:
        for old in expected.get(value, ()):
            if last.get(old, 0) < last[value]:
                last[old] = last[value]
                changed.append(old)
    return last


class _Block(NamedTuple):
    first_done: int
    last_begun: int
    text: str
    indices: list[int]
    members: list[int]


class _BlockExplanations:
    """Explains the anomalies; each method returns the indices of the operations and the text."""

    def __init__(self, narrator: OperationNarrator, failed: OperationNarrator, found: ZoneFindings) -> None:
        self.narrator = narrator
        self._failed = failed
        self._found = found

    def thin_air(self, number: int) -> Explained:
        observed = int(self.narrator.ops.observed[number])
        reader = self.narrator.op(number)
        culprits = np.flatnonzero(self._failed.ops.slot == observed).tolist()
        if not culprits:
            text = f"{reader} saw {self.narrator.expected(number)}, which no operation wrote."
            return self.narrator.indices([number]), text
        text = f"{reader} saw {self.narrator.expected(number)}, which only failed operations tried to write: "
        indices = self.narrator.indices([number]) + self._failed.indices(culprits[:SHOWN_OF_EACH])
        return indices, f"{text}{self._failed.listed(culprits)}."

    def rivals(self, pair: list[int]) -> Explained:
        say = self.narrator
        first, second = pair
        text = f"{say.op(first)} and {say.op(second)} both succeeded, but {say.expected(first)} was written once."
        return say.indices(pair), f"{text} After the first one, the second one had to fail."

    def circular(self, numbers: list[int]) -> Explained:
        say = self.narrator
        text = f"each of these replaced the value that another one wrote, in a cycle: {say.listed(numbers)}."
        return say.indices(numbers[:SHOWN_OF_EACH]), text

    def disorder(self, disorder: Disorder) -> Explained:
        say = self.narrator
        later, earlier = disorder
        part = self._found.blocks.part
        ops = say.ops
        if part[earlier] + 1 == part[later] and part[later] % 2:
            why = f"it saw the value of {say.op(earlier)}, which {say.begun(earlier)}"
        else:
            why = f"{say.op(earlier)} must come before it, as the values show, and {say.begun(earlier)}"
        text = f"{say.op(later)} {say.done(later)}, but {why}."
        return sorted(int(ops.invoked[number]) for number in disorder), text

    def conflict(self, conflict: BlockConflict) -> Explained:
        forward, other = self._block(conflict.forward), self._block(conflict.other)
        if other.first_done < other.last_begun:
            why = "but a register has only one value at a time"
        else:
            why = "which lies within that time"
        why += f"; {conflict.others - 1} more values conflict in this way" if conflict.others > 1 else ""
        text = f"on {self.narrator.key(forward.members[0])}, {forward.text}; {other.text}, {why}."
        return sorted({*forward.indices, *other.indices}), text

    def _block(self, head: int) -> _Block:
        say = self.narrator
        ops = self.narrator.ops
        members = np.flatnonzero(self._found.blocks.head == head)
        total = len(ops.access)
        at_done = int(members[np.argmin(ops.completed[members])])
        at_begun = int(members[np.argmax(ops.invoked[members])])
        first_done = -1 if head >= total else int(ops.completed[at_done])
        last_begun = int(ops.invoked[at_begun])
        parts = self._found.blocks.part[members]
        values = list(
            dict.fromkeys(say.value(int(member)) for member in members[np.argsort(parts, kind="stable")][:200])
        )
        if head >= total:
            values.insert(0, say.expected(int(members[np.argmin(parts)])))
        shown = values if len(values) <= _VALUES_SHOWN else [*values[:2], "...", *values[-2:]]
        value = (
            f"value {values[0]}"
            if len(set(values)) == 1
            else f"the chain of values {' to '.join(dict.fromkeys(shown))}"
        )
        since = "the beginning" if head >= total else f"{say.place(first_done)}, when {say.op(at_done)} had completed,"
        until = f"{say.place(last_begun)}, when {say.op(at_begun)} was invoked"
        if first_done < last_begun:
            text = f"{value} was present from {since} to {until}"
        else:
            between = f"only between {say.place(last_begun)} and {say.place(first_done)}"
            text = f"{value} was present {between}, by {say.listed(members.tolist())}"
        indices = say.indices(sorted({at_done, at_begun, *([head] if head < total else [])}))
        return _Block(first_done, last_begun, text, indices, members.tolist())

    def stuck(self, own: Longs, found: Found) -> Explained:
        ops = self.narrator.ops
        values = []
        for slot in found.states:
            holders = np.flatnonzero(ops.slot == slot)
            values.append(self.narrator.value(int(holders[0])) if len(holders) else "the initial value")
        return explain_stuck(self.narrator, own.tolist(), found, " or ".join(sorted(values)))


class KvLinearizability:
    """Checks key-value stores with get, put and append, in histories with the columns of ``KvEncoder``.

    The initial value of a key is the empty string, which also stands for an absent key.
    """

    name = "linearizability"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Decide whether the gets, puts and appends on each key are linearizable."""
        ops, _ = operations_of(history, KV_F)
        narrator = OperationNarrator(history, ops)
        evidence = FoundAnomalies()
        parts = grouped(np.arange(len(ops.key)), ops.key)

        def search(own: Longs, until: float) -> Found:
            return linearize(_calls(history, ops, own.tolist())[1], STORE, until)

        def stuck(own: Longs, found: Found) -> Explained:
            numbers, calls = _calls(history, ops, own.tolist())
            return explain_stuck(narrator, numbers, found, _states(found, calls))

        def report(evidence: FoundAnomalies) -> None:
            context.report(verdict_on(self.name, evidence, {LINEARIZABLE: False}, {}, context))

        verdicts, note = search_keys(
            parts, search, stuck, evidence, report, narrator=narrator, deadline=context.deadline
        )
        verdict = verdict_on(self.name, evidence, {LINEARIZABLE: worst([True, *verdicts])}, {}, context)
        verdict.details = {"operations": len(ops.access), "keys": len(parts)}
        verdict.note = note
        return verdict


def _calls(history: HistoryLike, ops: Any, own: Sequence[int]) -> tuple[list[int], list[SearchCall]]:
    """Return the numbers and calls of the operations on a key.

    A put or append of unknown outcome is left out if its value is part of no value that was read: no get lies between
    it and the next put.
    """
    read = []
    calls: list[tuple[int, SearchCall]] = []
    for number in own:
        invoked, completed = int(ops.invoked[number]), int(ops.completed[number])
        access = int(ops.access[number])
        value = history.op(completed if access == READ else invoked).value[1] or ""  # None: the key was absent
        if access == READ:
            read.append(value)
        calls.append((number, SearchCall((access, value, None), invoked, completed if completed < history.n else None)))
    text = "\n".join(read)
    kept = [(number, call) for number, call in calls if call.completed is not None or call.action[1] in text]
    return [number for number, _ in kept], [call for _, call in kept]


def _states(found: Found, calls: Sequence[SearchCall]) -> str:
    assert found.stuck is not None
    states = " or ".join(_short(state) for state in found.states)
    access, value, _ = calls[found.stuck].action
    return f"{states}, but it returned {_short(value)}" if access == READ else states


def _short(text: str) -> str:
    return repr(text if len(text) <= 60 else f"{text[:20]}...{text[-35:]}")
