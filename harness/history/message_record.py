"""Reads the messages between the stores of a run, and detects where some are missing."""

from collections.abc import Iterator
from typing import Final

from quorumquake.harness.core.text import instant
from quorumquake.harness.history.message_file import MessageBlock, read_message_blocks
from quorumquake.harness.history.run_folder import MESSAGES, RunFolder
from quorumquake.harness.history.store_message import Batch
from quorumquake.harness.history.trace_file import DAMAGE, DROP_REASONS

MOST_GAPS: Final = 10  # that get a sentence of their own

_LOSSES: Final = frozendict({  # by the words of the relay
    "size": DROP_REASONS["size"],
    "disk": "the disk was nearly full, or a write failed",
    "queue": "they came faster than the Raft proxy could write them",
    "unreadable": "the Raft proxy could not read them",
})
_DAMAGED: Final = "its file is damaged or cannot be read"
_REMOVED: Final = "that part was removed, as long runs do with older epochs"
_NO_RECORD: Final = "This run has no record of the messages between its stores."
_NO_ORIGIN: Final = "The record of messages cannot be used, because it lacks the start time of the run."


class MessageRecord:
    """The messages of a run, with all its epochs. A missing or damaged file raises no error: see ``gaps``.

    Attributes:
        exists: whether the run recorded messages, or tried to.
    """

    def __init__(self, folder: RunFolder) -> None:
        self._paths = [*sorted(folder.epochs.glob(f"*/{MESSAGES}")), *folder.path.glob(MESSAGES)]
        self.exists = bool(self._paths)
        self._gaps = _Gaps()

    def batches(self) -> Iterator[Batch]:
        """Yield all messages in order; no batch is empty. Those of the cluster's start have negative times."""
        gaps = self._gaps = _Gaps()
        origin = next((block.origin for block in self._blocks() if block and block.origin is not None), None)
        if origin is None:
            gaps.ending = _NO_ORIGIN
            return
        expected = 0  # the number of the next message
        is_damaged = has_ended = False
        for block in self._blocks():
            try:
                messages = block.unpack() if block and block.first >= expected and block.count >= 0 else None
            except DAMAGE:
                messages = None
            if block is None or messages is None:
                is_damaged = True
                continue
            if block.first > expected:
                gaps.add_loss(block.first - expected, _LOSSES.get(block.loss, _DAMAGED if is_damaged else _REMOVED))
            expected, is_damaged, has_ended = block.first + block.count, False, block.is_end
            for message in messages:
                message.time -= origin
            if messages:
                yield Batch(messages, gaps.resume(messages[0].time, messages[-1].time), block.safe_point)
        gaps.end(has_end_mark=has_ended)

    def gaps(self) -> list[str]:
        """Return sentences on what the record lacks, and when. Call it last, because ``batches`` detects the gaps."""
        return self._gaps.sentences() if self.exists else [_NO_RECORD]

    def _blocks(self) -> Iterator[MessageBlock | None]:
        for path in self._paths:
            try:
                yield from read_message_blocks(path)
            except OSError:
                yield None


class _Gaps:
    """Describes each gap by the times of the messages around it."""

    def __init__(self) -> None:
        self.ending = ""  # the sentence about a record that breaks off
        self._first: list[str] = []
        self._count = 0
        self._since = self._until = "its start"  # the latest message, and the end of the latest gap
        self._missing = 0  # since the latest message
        self._reason = ""

    def add_loss(self, count: int, reason: str) -> None:
        """Note that messages are missing after the latest one."""
        self._missing += count
        self._reason = reason

    def resume(self, first_ns: int, last_ns: int) -> bool:
        """Note the times of a batch, and return whether it follows a gap."""
        follows_gap = self._missing > 0
        self._close(instant(first_ns))
        self._since = instant(last_ns)
        return follows_gap

    def end(self, *, has_end_mark: bool) -> None:
        """Note that no batch follows."""
        self._close("its end")
        if not has_end_mark:
            self.ending = f"The record of messages has no end mark, so it may lack messages after {self._since}."

    def sentences(self) -> list[str]:
        """Return a sentence for each of the first gaps, one for all others, and one for a missing end."""
        total = f"The record of messages has {self._count:,} gaps in all; the last one lasts until {self._until}."
        return [each for each in (*self._first, total if self._count > MOST_GAPS else "", self.ending) if each]

    def _close(self, until: str) -> None:
        if not self._missing:
            return
        if self._count < MOST_GAPS:
            what = f"{self._missing:,} of the messages between {self._since} and {until}"
            self._first.append(f"The record lacks {what}, because {self._reason}.")
        self._count += 1
        self._missing, self._until = 0, until
