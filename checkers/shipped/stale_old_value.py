"""Proves that a wrong old value of the change feed came from a store's cache: docs/findings/feed-stale-old-value.md.

Each link is needed. A pessimistic lock of the writer saw that very value. Another transaction then committed the key.
The writer locked the key again where the subscription could not see it, so nothing replaced the entry of the cache.
This is the proof for a program; ``feed/`` has that for a run.
"""

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.fuzz.program_replay import ProgramTxn, replay
from quorumquake.checkers.fuzz.programs import judge
from quorumquake.harness.records.fuzz.steps import INITIAL, FeedEvent, FeedStream, StepOutcome, Trace

WRONG_OLD_VALUE: Final = "feed-wrong-old-value"

_TAKEN: Final = ("accepted", "unknown")


def sent_cached_values_in_program(trace: Trace) -> bool:
    """Return whether a program keeps all rules once the old values that its requests explain are put right."""
    txns, _ = replay(trace)
    outcomes = tuple(
        _Subscription(trace, txns, step.keys, outcome).repaired() if outcome.streams else outcome
        for _, step, outcome in trace.rows()
    )
    return judge(Trace(trace.program, outcomes)) is None


class _Subscription:
    """The step of a program that follows one key."""

    def __init__(self, trace: Trace, txns: Sequence[ProgramTxn], key: str, outcome: StepOutcome) -> None:
        self._trace = trace
        self._key = key
        self._outcome = outcome
        commits = {event.start_ts: event.ts for stream in outcome.streams for event in stream.events if event.ts}
        writers = (txn for txn in txns if key in txn.writes and txn.start_ts in commits)
        self._writers = sorted(writers, key=lambda txn: commits[txn.start_ts])
        self._commits = commits

    def repaired(self) -> StepOutcome:
        """Return the step's outcome with the right old values in place of the cached ones."""
        streams = self._outcome.streams
        return replace(self._outcome, streams=tuple(self._repaired_stream(stream) for stream in streams))

    def _repaired_stream(self, stream: FeedStream) -> FeedStream:
        is_first = stream is self._outcome.streams[0]
        return replace(stream, events=tuple(self._repaired_event(event, is_first=is_first) for event in stream.events))

    def _repaired_event(self, event: FeedEvent, *, is_first: bool) -> FeedEvent:
        place = next((at for at, txn in enumerate(self._writers) if txn.start_ts == event.start_ts), 0)
        if not place:
            return event
        writer, earlier = self._writers[place], self._writers[:place]
        if event.old_value not in self._locked_values(writer, earlier):
            return event
        if is_first and not self._locked_before_subscription(writer, self._commits[earlier[-1].start_ts]):
            return event
        return replace(event, old_value=earlier[-1].writes[self._key])

    def _locked_values(self, writer: ProgramTxn, earlier: Sequence[ProgramTxn]) -> set[str]:
        """Return the values that the key had when a store took a lock of ``writer``, by the order of the answers."""
        taken = [
            exchange for exchange in self._outcome.exchanges if self._key in exchange.keys and exchange.answer in _TAKEN
        ]
        prewrites = [exchange for exchange in taken if exchange.request in ("prewrite", "async-prewrite")]
        written = [
            min((prewrite.first for prewrite in prewrites if prewrite.txn == txn.id), default=0) for txn in earlier
        ]
        values = [INITIAL[self._key], *(txn.writes[self._key] for txn in earlier)]
        locks = [
            exchange for exchange in taken if exchange.txn == writer.id and exchange.request in ("lock", "shared-lock")
        ]
        return {values[sum(at < place for at in written)] for lock in locks for place in (lock.first, lock.last)}

    def _locked_before_subscription(self, writer: ProgramTxn, commit_ts: int) -> bool:
        """Return whether a call that locked the key after this commit began before the first scan had ended."""
        locks = (out for _, step, out in self._trace.rows() if step.txn == writer.id and self._key in out.locked)
        return any(lock.ts >= commit_ts and lock.began < self._outcome.ended for lock in locks)
