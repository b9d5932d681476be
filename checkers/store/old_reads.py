"""Judges reads of old snapshots on a cluster where other programs may collect garbage; see ``cluster.api.old_reads``.

A read below the safe point has failed, so no checker uses it. If PD did not reveal the safe point, the read may be
right or wrong. The history is then judged with and without such reads, and only what both verdicts agree on is known.
"""

import math
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import Final

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.client_library import CLIENT_ANOMALY
from quorumquake.checkers.readings import in_words, withheld
from quorumquake.harness.core.op import BELOW_SAFE_POINT, OK, SAFE_POINT, UNCONFIRMED_TS, Op, transactions_in
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, TYPES
from quorumquake.harness.history.derived import Derived
from quorumquake.harness.history.history import History

DROPPED: Final = "below_safe_point"  # in the details of the checker of readbacks
_BLOCK: Final = 1 << 20  # bytes


def count_dropped(history: History, verdicts: Sequence[Verdict]) -> None:
    """Count the operations that failed for reading below the GC safe point, and add that number to a verdict.

    It goes into the ``details`` of the verdict on the client library.
    """
    if mentions(history, BELOW_SAFE_POINT):
        dropped = sum(op.error_word == BELOW_SAFE_POINT for op in history.ops(FAIL_CODE))
        for verdict in verdicts:
            if verdict.checker == CLIENT_ANOMALY:
                verdict.details = {**verdict.details, DROPPED: dropped}


def dropped_warnings(verdicts: Sequence[Verdict]) -> list[str]:
    """Return a warning that says how many reads were dropped for being below the safe point; none if no read was."""
    dropped = sum(verdict.details.get(DROPPED, 0) for verdict in verdicts if verdict.checker == CLIENT_ANOMALY)
    reads = "1 read of an old snapshot was" if dropped == 1 else f"{dropped:,} reads of old snapshots were"
    return [f"{reads} dropped: garbage collection had moved the safe point past the timestamp"] if dropped else []


class UnconfirmedReads:
    """The operations that have read an old snapshot, and of which nothing shows that it was above the safe point."""

    def __init__(self, history: History) -> None:
        self._history = history

    @cached_property
    def completions(self) -> list[int]:
        """The positions of the completions of reads whose snapshot may have been below the safe point.

        The safe point never falls, so the answer for a later operation also counts.
        """
        history = self._history
        if not mentions(history, UNCONFIRMED_TS):
            return []
        found: list[tuple[int, int]] = []  # the completion and the timestamp
        at_most = np.full(history.n + 1, math.inf, object)  # the safe point at each position
        for op in history.ops():
            notes = op.ext or {}
            invoked = int(history.pair[op.index])
            if 0 <= invoked < op.index:
                if type(notes.get(UNCONFIRMED_TS)) is int:
                    found.append((op.index, notes[UNCONFIRMED_TS]))
                if type(notes.get(SAFE_POINT)) is int:
                    at_most[invoked] = notes[SAFE_POINT]
        at_most = np.minimum.accumulate(at_most[::-1])[::-1]
        return [position for position, ts in found if ts < at_most[position]]

    def matter(self, verdicts: Sequence[Verdict]) -> bool:
        """Return whether the verdicts have anomalies, and the history has reads that may be below the GC safe point."""
        return any(verdict.counts or verdict.valid is False for verdict in verdicts) and bool(self.completions)

    def settle(self, verdicts: list[Verdict], check: Callable[[History], list[Verdict]]) -> list[Verdict]:
        """Return the verdicts as far as they also hold without the reads that may be below the GC safe point.

        ``check`` judges the history without these reads.
        """
        if not self.matter(verdicts):
            return verdicts
        others = check(_Without(self._history, self.completions))
        return [self._agreed(one, other) for one, other in zip(verdicts, others, strict=True)]

    def _agreed(self, trusting: Verdict, without: Verdict) -> Verdict:
        if trusting.counts == without.counts and (trusting.valid is False) <= (without.valid is False):
            return trusting
        if trusting.valid is True and without.valid is True:
            return without
        if trusting.valid is False and without.valid is False:
            return replace(without, rest="unknown")  # if these anomalies are known ones, the others remain in doubt
        return withheld(
            trusting,
            f"PD did not reveal the safe point of garbage collection after {len(self.completions):,} of the reads of "
            f"old snapshots; {trusting.checker} is {_in_words(trusting)} with them, and {_in_words(without)} without",
        )


def _in_words(verdict: Verdict) -> str:
    """Summarise a verdict in a few words, naming also the anomalies for which the client library is blamed."""
    return in_words(replace(verdict, valid=False) if verdict.counts and verdict.valid is not True else verdict)


class _Without(Derived):
    """A history in which some operations have returned nothing: they failed, or are open if they have committed."""

    def __init__(self, original: History, completions: Sequence[int]) -> None:
        at = np.arange(original.n)
        at[completions] = original.pair[completions]
        super().__init__(original, at)
        self._emptied = frozenset(completions)
        self.type = original.type.copy()
        for position in completions:
            op = original.op(position)
            if op.type == OK:
                self.type[position] = INFO_CODE if any("commit_ts" in it for it in transactions_in(op)) else FAIL_CODE

    def op(self, index: int) -> Op:
        """Return the entry at ``index``. An entry whose result is hidden has the error below-safe-point instead."""
        if index not in self._emptied:
            return self._original.op(index)
        invocation = self._original.op(int(self.pair[index]))
        time = int(self.time[index])
        return invocation.replace(index=index, time=time, type=TYPES[self.type[index]], error=BELOW_SAFE_POINT)


def mentions(history: History, word: str) -> bool:
    """Return whether the file has this string. Few have, and searching is much quicker than parsing."""
    text = f'"{word}"'.encode()
    source = history.source
    return any(text in source.read(at, at + _BLOCK + len(text)) for at in range(0, source.size, _BLOCK))
