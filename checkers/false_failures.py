"""Finds transactions that show although the client library reported that their commit had failed.

An application believes such an error, and repeats the transaction. The harness does not: if a request may have
committed the transaction, its outcome is ``info`` for all other checkers, and ``client_said`` has the library's error.
A transaction shows if another one has read what it wrote.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from quorumquake.checkers.client_blame import CLIENT_ERRORS, FALSE_FAILURE, VERDICTS
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.seen import SeenTxn, accounts_read
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import CLIENT_SAID, INVOKE, Op, transactions_in
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import INFO_CODE
from quorumquake.harness.history.history import History

Writer = str | int  # the name of a transaction in what it writes; in the bank the id of the transfer


class Denial(NamedTuple):
    """The completion of an operation, one of whose commits may have happened; the library and its error."""

    op: Op
    library: str
    error: str


class FalseFailures:
    """The checker. A history without ``denials`` gives it nothing to judge.

    Args:
        history: that of a run.
        is_bank: whether it is one of the bank, whose records name their writers themselves.
    """

    name = CLIENT_ERRORS

    def __init__(self, history: History, *, is_bank: bool) -> None:
        self._is_bank = is_bank
        self.denials: dict[Writer, Denial] = {}
        for op in history.ops(INFO_CODE if is_bank else None):  # other workloads may repeat a transaction, and succeed
            for notes in transactions_in(op):
                if (said := notes.get(CLIENT_SAID)) and (writer := self._writer(op, notes)) is not None:
                    self.denials[writer] = Denial(op, said["library"], said["error"])

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Look for the writes of the denied transactions in all reads."""
        shown: dict[Writer, tuple[Op, str]] = {}
        for op in history.ops():
            for writer, what in self._read_by(op) if op.type != INVOKE else ():
                if writer in self.denials:
                    shown.setdefault(writer, (op, what))

        def explain(writer: Writer) -> Explained:
            (op, library, error), (reader, what) = self.denials[writer], shown[writer]
            denied, read = (int(history.pair[each.index]) for each in (op, reader))
            return [denied, read], (
                f"the {op.f} by process {op.process} (index {denied}) failed, according to {library}, but the "
                f"{reader.f} by process {reader.process} (index {read}) saw its write of {what}. An application that "
                f"retries does the work twice. Instead of ErrResultUndetermined, Commit returned: {error}"
            )

        evidence, details = FoundAnomalies(), {"denied": len(self.denials), "shown": len(shown)}
        evidence.add_all(FALSE_FAILURE, list(shown), explain)
        if not shown:
            return evidence.verdict(self.name, details=details)
        library = self.denials[next(iter(shown))].library
        what = "1 transaction" if len(shown) == 1 else f"{len(shown):,} transactions"
        note = f"the library {library} reported a failure for {what} that had committed"
        return evidence.verdict(self.name, valid=VERDICTS[context.client_anomalies], details=details, note=note)

    def _writer(self, op: Op, notes: dict[str, Any]) -> Writer | None:
        return op.value["id"] if self._is_bank else notes.get("writer")

    def _read_by(self, op: Op) -> Iterator[tuple[Writer, str]]:
        """Yield the writer of each version that the operation has read from others, and the key in words."""
        if not self._is_bank:
            for txn in (SeenTxn.of(op.index, notes) for notes in transactions_in(op)):
                yield from ((writer, f"key {key}") for key, writer in txn.reads if writer and writer != txn.writer)
        elif isinstance(op.value, dict):
            yield from ((writer, f"account {account}") for account, writer in accounts_read(op.value))
