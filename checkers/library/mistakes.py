"""Reports the mistakes of a library that its operations have noted; see ``cluster.tikv.clients.tap``."""

from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from quorumquake.checkers.client_library import CLIENT_LIBRARY, VERDICTS
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention
from quorumquake.checkers.store.old_reads import mentions
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.op import CLIENT_MISTAKES
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import count, instant, listed
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.library import DRIVER_FAILURE, TAP_FAILURE, UNWATCHED, Mistake

TAP: Final = "relay"  # the verdict on what the tap has seen, by the name that stored results have
NO_TAP: Final = "aborted reads were not checked, because no client proxy watched the library"
_PARTLY_WATCHED: Final = "the client proxy did not see the requests of some operations"


class NotedMistake(NamedTuple):
    """A mistake, with the position of the invocation of the operation that has noted it."""

    invoked: int
    mistake: Mistake


class _Txn(msgspec.Struct):
    start_ts: int = 0


class _Accusation(msgspec.Struct):
    """The fields of ``Mistake.facts`` that name transactions."""

    owner: _Txn | None = None
    txn: _Txn | None = None
    breaches: list[_Accusation] = []


def mistakes_in(history: History) -> list[NotedMistake]:
    """Return the mistakes that the operations have noted. Raises UsageError if a note is malformed."""
    found: list[NotedMistake] = []
    for op in history.ops() if mentions(history, CLIENT_MISTAKES) else ():
        invoked = int(history.pair[op.index])
        if op.ext and CLIENT_MISTAKES in op.ext and 0 <= invoked < op.index:
            try:
                mistakes = msgspec.convert(op.ext[CLIENT_MISTAKES], list[Mistake])
            except msgspec.ValidationError as error:
                raise history.malformed(op.index, f"{CLIENT_MISTAKES} is not a list of mistakes: {error}") from None
            found += [NotedMistake(invoked, mistake) for mistake in mistakes]
    return found


class LibraryMistakes:
    """Reports one anomaly for each kind of mistake, with the first case and the number of operations that had one."""

    name = CLIENT_LIBRARY

    def __init__(self, library: str, noted: Sequence[NotedMistake]) -> None:
        self._library = library
        self._noted = [note for note in noted if note.mistake.name not in (UNWATCHED, TAP_FAILURE)]

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Group the mistakes. If there is one, ``--client-anomalies`` decides the verdict."""
        groups: dict[tuple[str, str, str], list[NotedMistake]] = {}
        for entry in sorted(self._noted, key=lambda entry: entry.mistake.harm == "none"):
            mistake = entry.mistake
            cause = without_numbers(mistake.text) if mistake.name == DRIVER_FAILURE else ""
            groups.setdefault((mistake.name, mistake.kind, cause), []).append(entry)

        evidence = FoundAnomalies()
        for (name, _, _), group in groups.items():
            explained = len(evidence.anomalies)
            evidence.add(name, self._explain, history, group)
            if len(evidence.anomalies) > explained and (lines := group[0].mistake.lines):
                evidence.anomalies[-1] = msgspec.structs.replace(evidence.anomalies[-1], lines=list(lines))
        if not groups:
            return evidence.verdict(self.name)
        note = f"the library {self._library} is to blame for {listed(list(evidence.counts))}"
        return evidence.verdict(self.name, valid=VERDICTS[context.client_anomalies], note=note)

    def _explain(self, history: History, group: Sequence[NotedMistake]) -> Explained:
        invoked, mistake = group[0]
        op = history.op(invoked)
        mention(Facts(kind=mistake.kind, transactions=_transactions_of(mistake)) | Facts.of_message(mistake.text))
        text = f"{mistake.text} ({mistake.kind}, {self._library})."
        text += f" It was detected during the {op.f} by process {op.process} (index {invoked})."
        if others := {note.invoked for note in group} - {invoked}:
            last = instant(int(history.time[max(others)]))
            text += f" This also happened in {count(len(others), 'other operation')}, last at {last}."
        return [invoked], text


def _transactions_of(mistake: Mistake) -> tuple[int, ...]:
    """Return the start_ts of the transaction concerned, and those of the owners of locks that its reads ignored."""
    accusation = convert_or(mistake.facts or {}, _Accusation, _Accusation())  # the review reports a damaged one
    parts = (accusation, *accusation.breaches)
    others = (txn.start_ts for part in parts for txn in (part.owner, part.txn) if txn)
    return tuple(dict.fromkeys(filter(None, (mistake.start_ts, *others))))


def judge_tap(noted: Sequence[NotedMistake], *, has_tap: bool) -> Verdict:
    """Return the verdict on the tap. It has ``assumed`` if a mistake of the library may have gone unseen."""
    if not has_tap:
        return Verdict(TAP, valid=True, assumed=[NO_TAP])
    gaps = {mistake.name: mistake.text for _, mistake in reversed(noted) if mistake.name in (UNWATCHED, TAP_FAILURE)}
    if TAP_FAILURE in gaps:
        note = f"quorumquake's client proxy failed, which is no fault of the client or of TiKV: {gaps[TAP_FAILURE]}"
        return Verdict(TAP, "unknown", note=note, assumed=[_PARTLY_WATCHED])
    return Verdict(TAP, valid=True, note=gaps.get(UNWATCHED, ""), assumed=[_PARTLY_WATCHED] if gaps else [])
