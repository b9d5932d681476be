"""Finds the defects of client libraries, and decides whether the library or TiKV is to blame for an anomaly."""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.arrays import calls_of, f_code
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention, mention_key
from quorumquake.checkers.run.stats import clients_work
from quorumquake.checkers.seen import SeenTxn, accounts_read
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.op import CLIENT_SAID, INVOKE, READBACK, Op, find_lock, transactions_in
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Doubt, Validity, Verdict
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE, OK_CODE
from quorumquake.harness.history.history import History

CLIENT_ANOMALY: Final = "client-anomaly"  # the name of these checkers
CLIENT_ERRORS: Final = "client-errors"  # the name of ``FalseFailures``
CLIENT_LIBRARY: Final = "client-library"  # that of the checker in ``checkers.library.mistakes``
CLIENT_CHECKERS: Final = (CLIENT_ANOMALY, CLIENT_ERRORS, CLIENT_LIBRARY)  # ``--client-anomalies`` may decide these
HALF_COMMIT: Final = "half-commit"  # the anomaly that the first ones report
FALSE_FAILURE: Final = "false-failure"  # that of the other one
REPEATED_WRITE: Final = "repeated-write"  # in its place with RawKV, see ``checkers.register.raw``


VERDICTS: Final[frozendict[str, Validity]] = frozendict({"unknown": "unknown", "fail": False, "ignore": True})
Writer = str | int  # the name of a transaction in what it writes; in the bank the id of the transfer
STUCK_NS: Final = 45 * SECOND  # an operation ends after 20 s, and its locks expire 20 s later
_NAMED: Final = 3
_ERROR: Final = "lock-timeout"


def blame_client(context: CheckContext) -> tuple[Validity, str]:
    """Return the validity of a run with partially applied commits, and a phrase that blames the client library.

    With tikv-client, the setting ``context.client_anomalies`` gives the validity. Other clients give ``(False, "")``.
    """
    if context.client == "tikv-client":
        return VERDICTS[context.client_anomalies], ", because of tikv-client and not of TiKV"
    return False, ""


def judge_half_commits(
    evidence: FoundAnomalies, context: CheckContext, *, acknowledged: int, read: int, whole: int
) -> Verdict:
    """Return the verdict on the partially applied commits in ``evidence``; it is valid if there are none.

    Otherwise it is invalid, or with tikv-client what ``--client-anomalies`` says.
    Its details count the commits that were ``acknowledged``, ``read`` back, and found ``whole``.
    """
    half = evidence.counts[HALF_COMMIT]
    details = {"acknowledged": acknowledged, "read_back": read, "whole": whole, "half": half}
    if not half:
        return Verdict(CLIENT_ANOMALY, valid=True, details=details)
    valid, reason = blame_client(context)
    note = f"{half} acknowledged {'commit is' if half == 1 else 'commits are'} missing in part or as a whole{reason}"
    return evidence.verdict(CLIENT_ANOMALY, valid=valid, details=details, note=note)


def note_origin(verdicts: Sequence[Verdict]) -> None:
    """If other checkers failed, note in the client library's verdict that either TiKV or the library may be the cause.

    Other checkers ignore what partially applied commits explain. So these do not explain the anomalies they report.
    """
    own = next((verdict for verdict in verdicts if verdict.checker == CLIENT_ANOMALY), None)
    others = any(verdict.valid is False for verdict in verdicts if verdict is not own)
    if own is None or not others or "acknowledged" not in own.details:
        return
    acknowledged, read, whole, half = (own.details[name] for name in ("acknowledged", "read_back", "whole", "half"))
    own.note = (
        f"origin undecided: of {acknowledged:,} acknowledged commits {read:,} were read back, {whole:,} of them whole"
    )
    if half:
        own.note += f", and the {half:,} half commits do not explain the anomalies"


def acknowledged_writes(history: HistoryLike) -> Longs:
    """Return the positions of the completions of all operations that succeeded and may have written."""
    return np.flatnonzero(clients_work(history) & (history.type == OK_CODE) & (history.f != f_code(history, "read")))


class DroppedWrites:
    """Finds writes that are missing although the client library reported the commit.

    tikv-client drops a part of a transaction if it cannot look up a region. The application loses data, but TiKV never
    had it. Commits are therefore read back after the run (``workloads.parts.readback``). If a write is missing, no
    anomaly in the history is known to be one of TiKV. The checkers of the bank are more exact: see
    ``checkers.bank.half_commits``.
    """

    name = CLIENT_ANOMALY

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Report the acknowledged commits whose writes were missing when a client read them again after the run."""
        calls = calls_of(history, READBACK)
        if not len(calls.invoked):
            return Verdict(self.name, valid=True, note="no commit was read back", doubts=[Doubt.NOT_READ_BACK])
        readbacks = [history.op(int(position)) for position in calls.where(calls.outcome == OK_CODE).completed]
        broken = [op for op in readbacks if op.value["missing"]]

        def explain(op: Op) -> Explained:
            of = op.value["of"]
            readback = int(history.pair[op.index])
            commit = history.op(of)
            keys = ", ".join(str(mention_key(key)) for key in op.value["missing"])
            text = f"the {commit.f} by process {commit.process} (index {of}) was acknowledged as committed"
            return [of, readback], f"{text}, but its writes of these keys are not there: {keys}"

        evidence = FoundAnomalies()
        evidence.add_all(HALF_COMMIT, broken, explain)
        acknowledged = len(acknowledged_writes(history))
        read = len(readbacks)
        verdict = judge_half_commits(evidence, context, acknowledged=acknowledged, read=read, whole=read - len(broken))
        if broken:
            verdict.details["because_of_client"] = bool(blame_client(context)[1])
        return verdict


def excuse(verdicts: Sequence[Verdict]) -> None:
    """Make other verdicts unknown if writes that the client dropped may be the reason for their anomalies."""
    own = next(verdict for verdict in verdicts if verdict.checker == CLIENT_ANOMALY)
    if not own.details.get("because_of_client"):
        return
    for verdict in verdicts:
        if verdict.valid is False and verdict.checker != CLIENT_ANOMALY:
            verdict.valid = "unknown"
            verdict.models = {model: valid or "unknown" for model, valid in verdict.models.items()}
            verdict.note = f"the missing writes may explain the anomalies of {verdict.checker}"


class Denial(NamedTuple):
    """The completion of an operation, one of whose commits may have happened; the library and its error."""

    op: Op
    library: str
    error: str


class FalseFailures:
    """Finds transactions that show although the client library reported that their commit had failed.

    An application believes such an error, and repeats the transaction. The harness does not: if a request may have
    committed the transaction, its outcome is ``info`` for all other checkers, and ``client_said`` has the library's
    error. A transaction shows if another one has read what it wrote. A history without ``denials`` gives it nothing to
    judge. In that of a bank, the records name their writers themselves.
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
        """Report transactions that the library reported as failed, although another operation read their writes."""
        shown: dict[Writer, tuple[Op, Any]] = {}
        for op in history.ops():
            if op.type == INVOKE:
                continue
            for writer, key in self._read_by(op):
                if writer in self.denials:
                    shown.setdefault(writer, (op, key))

        def explain(writer: Writer) -> Explained:
            op, library, error = self.denials[writer]
            reader, key = shown[writer]
            mention(Facts.of_message(str(error)))
            what = f"{'account' if self._is_bank else 'key'} {mention_key(key)}"
            denied, read = (int(history.pair[operation.index]) for operation in (op, reader))
            is_go = library.startswith("client-go")
            call = "ErrResultUndetermined, Commit" if is_go else "an undetermined outcome, the commit"
            return [denied, read], (
                f"the {op.f} by process {op.process} (index {denied}) failed, according to {library}, but the "
                f"{reader.f} by process {reader.process} (index {read}) saw its write of {what}. An application that "
                f"retries does the work twice. Instead of {call} returned: {error}"
            )

        evidence = FoundAnomalies()
        details = {"denied": len(self.denials), "shown": len(shown)}
        evidence.add_all(FALSE_FAILURE, list(shown), explain)
        if not shown:
            return evidence.verdict(self.name, details=details)
        library = self.denials[next(iter(shown))].library
        what = "1 transaction" if len(shown) == 1 else f"{len(shown):,} transactions"
        note = f"the library {library} reported a failure for {what} that had committed"
        return evidence.verdict(self.name, valid=VERDICTS[context.client_anomalies], details=details, note=note)

    def _writer(self, op: Op, notes: dict[str, Any]) -> Writer | None:
        return op.value["id"] if self._is_bank else notes.get("writer")

    def _read_by(self, op: Op) -> Iterator[tuple[Writer, Any]]:
        """Yield the writer of each version that the operation has read from others, and the key or account."""
        if not self._is_bank:
            for txn in (SeenTxn.of(op.index, notes) for notes in transactions_in(op)):
                yield from ((writer, key) for key, writer in txn.reads if writer and writer != txn.writer)
        elif isinstance(op.value, dict):
            yield from ((writer, account) for account, writer in accounts_read(op.value))


class StuckLocks:
    """Finds locks that the clients never get past, although their transactions have ended long ago.

    If tikv-client dies, its locks on other keys than the primary can stay: later clients of the same kind do not
    release them, while client-go does so after 20 s. Operations on such a key fail until the end of the run, but TiKV
    is available. The verdict is always valid: such a lock breaks no consistency.
    """

    name = "locks"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Search a ``harness.history.history.History`` for operations that met the same lock long after each other."""
        times: dict[tuple[int, str], list[int]] = {}
        for position in np.flatnonzero(clients_work(history) & (history.type == FAIL_CODE)).tolist():
            op = history.op(position)
            if op.error_word == _ERROR and isinstance(op.error, list) and (lock := find_lock(str(op.error[-1]))):
                times.setdefault(lock, []).append(op.time)
        stuck = [
            f"{key} from {seen[0] / SECOND:.0f} s to {seen[-1] / SECOND:.0f} s ({len(seen)} operations failed)"
            for (_, key), seen in times.items()
            if seen[-1] - seen[0] >= STUCK_NS
        ]
        more = f" and {len(stuck) - _NAMED} more" if len(stuck) > _NAMED else ""
        note = f"lock never released: {', '.join(stuck[:_NAMED])}{more}"
        if context.client == "tikv-client":
            note += "; tikv-client is to blame, not TiKV"
        return Verdict(self.name, valid=True, details={"stuck": len(stuck)}, note=note if stuck else "")
