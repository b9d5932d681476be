"""Judges the recorded accusations against a library again, by their facts and today's rules."""

from collections.abc import Iterable
from typing import Final

import msgspec

from quorumquake.checkers.library.breach_rules import AnyBreach
from quorumquake.checkers.library.call_rules import AnyCall
from quorumquake.checkers.library.mistakes import NotedMistake
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.records.library import WRONG_RESULT, Mistake, harm_of

ACCUSATIONS: Final = "accusations"  # the name of the verdict
WITHDRAWN: Final = "withdrawn"  # in its details: their number
_DISCARDED: Final = "results that the client proxy had rejected by mistake were not checked"
_SHOWN: Final = 200  # characters of a reason


def judge_again(mistake: Mistake) -> Mistake | None:
    """Return the mistake that an accusation's facts show; None if they show none. Without facts, the accusation stays.

    Raises:
        msgspec.ValidationError: the facts are malformed, or are for a rule that this version lacks.
    """
    if mistake.facts is msgspec.UNSET:
        return mistake
    facts = msgspec.convert(mistake.facts, AnyBreach | AnyCall)
    if facts.accuses != mistake.name:
        raise msgspec.ValidationError(f"they are those of a {facts.accuses}")
    kind = facts.judge()
    if kind in (mistake.kind, mistake.name):
        return mistake
    if not kind:
        return None
    text = f"the facts of transaction {mistake.start_ts} show this mistake, and not the recorded {mistake.kind}"
    return msgspec.structs.replace(mistake, kind=kind, text=text, harm=harm_of(kind))


class Review:
    """The accusations of one history, after ``judge_again``.

    Attributes:
        upheld: those that stand. Unreadable facts refute nothing, so their accusations are among them.
        withdrawn: the others.
    """

    def __init__(self, noted: Iterable[NotedMistake]) -> None:
        self.upheld: list[NotedMistake] = []
        self.withdrawn: list[NotedMistake] = []
        self._unreadable: list[str] = []
        for note in noted:
            mistake: Mistake | None = note.mistake
            try:
                mistake = judge_again(note.mistake)
            except msgspec.ValidationError as error:
                self._unreadable.append(printable(f"index {note.invoked}: {error}", _SHOWN))
            if mistake is None:
                self.withdrawn.append(note)
            else:
                self.upheld.append(NotedMistake(note.invoked, mistake))

    @property
    def spoiled(self) -> list[int]:
        """The invocations of the operations that lost their result to a withdrawn accusation."""
        return [at for at, mistake in self.withdrawn if mistake.name == WRONG_RESULT or mistake.kind.startswith("raw-")]

    def verdicts(self) -> list[Verdict]:
        """Return a verdict that says what was withdrawn, and is unknown for unreadable facts; none if all stand."""
        if not self.withdrawn and not self._unreadable:
            return []
        verdict = Verdict(ACCUSATIONS, valid=True, details={WITHDRAWN: len(self.withdrawn)})
        verdict.assumed = [_DISCARDED] if self.spoiled else []
        if self._unreadable:
            verdict.valid = "unknown"
            what = count(len(self._unreadable), "accusation")
            verdict.note = f"the facts of {what} against the library cannot be read, first at {self._unreadable[0]}"
        else:
            kinds = dict.fromkeys(
                f"{mistake.name} ({printable(mistake.kind, _SHOWN)})" for _, mistake in self.withdrawn
            )
            verdict.note = f"withdrawn: {listed(list(kinds))}, first at index {self.withdrawn[0].invoked}"
        return [verdict]
