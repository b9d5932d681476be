"""The second pass over a file with invocations or completions that is not plain: it writes the ``Translation``.

Some fields may be missing:

- ``index`` (or -1): the position counts.
- ``time`` (or -1): the time is 0, and the order in the file counts.
- ``f``: a transaction gets ``txn``.
- ``process``: invocations and completions must alternate, and each operation gets a process of its own.

A ``key`` and a ``value`` become the value ``[key, value]``. All other fields go to ``ext``, and so do an ``index`` that
differs from the position and the name of a process. In a file with only completions, each gets an invocation right
before it.
"""

import re
import tempfile
from array import array
from collections.abc import Iterator
from typing import IO, Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.op import FAIL, FINAL, INFO, INVOKE, NEMESIS, OK, READ, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import NEMESIS_CODE, TYPE_CODES
from quorumquake.harness.history.format import Malformed
from quorumquake.harness.history.importers import words
from quorumquake.harness.history.importers.faults import is_of_fault
from quorumquake.harness.history.importers.names import SKIP, Given
from quorumquake.harness.history.importers.records import ENCODER, GAPS, NO_TIMES, UNSET, Syntax, is_transaction
from quorumquake.harness.history.importers.survey import SECONDS, Draft, FirstPass, is_pair, may_have_key
from quorumquake.harness.history.importers.translation import Lines, Translation
from quorumquake.harness.history.source import Source

NO_INVOCATIONS: Final = "no invocations"
_NO_PROCESSES: Final = "a process for each operation"
_ALTERNATING: Final = "each completion after its invocation instead of processes"
_BESIDE_NUMBERS: Final = 1_000_000  # the first number for a name if other clients have numbers
_FAULTY: Final = re.compile(r"(?i)chaos|fault|killer")  # in the name of a process
_DRAFTS: Final = msgspec.json.Decoder(list[Draft])


class Entries(Translation):
    """The translation of a file with an entry for each invocation or completion.

    Attributes:
        clocks: the fields that have the times in ``moments``.
        moments: the scale and the time of entries, by their positions.
        unread: the names of the fields that were not read.
    """

    def __init__(self, original: Source, syntax: Syntax, given: Given) -> None:
        """Translate ``original`` in two passes. Raise ``Malformed`` if the file is not a history."""
        survey = FirstPass(given, original)
        with tempfile.TemporaryFile() as drafts, tempfile.TemporaryFile() as file:
            for records in syntax.records(original):
                starts = records.starts(original, syntax)
                found: list[Draft] = []
                try:
                    found.extend(map(survey.draft, records.values, starts))
                except ValueError as error:
                    raise Malformed(starts[len(found)], str(error)) from None
                drafts.write(ENCODER.encode(found) + b"\n")
            drafts.seek(0)
            survey.finish()
            writer = _Writer(survey, original)
            lines = writer.write(drafts, file)
            super().__init__(original, file, lines, syntax.title, survey.doubts)
        self._starts = writer.starts
        self.moments = writer.moments
        fields = survey.fields
        self.implied = np.frombuffer(writer.implied, bool)
        self.named_clients = writer.clients
        self.clocks = list(fields.clocks)
        self.unread = [name for name in fields.unread if name not in self.clocks or not survey.has_invocations]
        self.timing = None if survey.has_invocations else fields.doubt_of_times(has_time=survey.has_time)
        has_processes = survey.has_invocations or not survey.lacks_process
        fields.add_doubts(keyed=survey.has_keys, transactional=survey.has_transactions, has_processes=has_processes)
        for role, names in fields.renamed.items():
            self.assume(f"{words.first_few(names)} as the {role}")

    def line_at(self, position: int) -> int:
        """Return the line of the original file that has the entry at this position."""
        return self.original.line_of(self._starts[position])


class _Writer:
    """Turns drafts into operations.

    Attributes:
        clients: the number of each client that has a name.
        starts: the first byte of the record of each operation.
        implied: for each entry, whether it is an invocation that the file does not have.
        moments: see ``Entries``.
    """

    def __init__(self, survey: FirstPass, source: Source) -> None:
        self._survey = survey
        self._assume = source.assume
        self._only_completions = not survey.has_invocations
        self.starts = array("q")
        self.implied = bytearray()
        self.moments: dict[int, tuple[str, float]] = {}
        self._count = 0  # of the records so far
        self._last = UNSET  # the last index among them
        meant = self._meant = set(survey.words.values())
        self._of_lists = "append" in meant and list in survey.types
        are_texts = survey.types <= {str, type(None)} and survey.has_keys and set(survey.words) <= {"get", "put"}
        self._of_strings = are_texts or ("append" in meant and not self._of_lists)
        if self._only_completions and survey.words:
            self._assume(NO_INVOCATIONS)
        digits = min(survey.digits, default="") if int in survey.types else ""
        question = f"{digits!a} and {digits} may be one value or two"
        self._reads_digits = bool(digits) and survey.doubts.choose("values", question) == "numbers"
        if survey.in_seconds:
            self._assume("times in seconds")
        if survey.lacks_process:
            self._assume(_NO_PROCESSES if self._only_completions else _ALTERNATING, needed=True)
        first = max(_BESIDE_NUMBERS, survey.highest + 1) if survey.highest >= 0 else 0
        self.clients = {name: number for number, name in enumerate(self._find_clients(), first)}
        if self.clients and first:
            self._assume(words.first_few(f"{name} as process {number}" for name, number in self.clients.items()))
        if not survey.is_literal:
            survey.doubts.of_unchecked(survey.words)

    def _find_clients(self) -> Iterator[str]:
        """Yield the names of the clients. A client is known by its operations, and the nemesis by its faults."""
        survey = self._survey
        others = list[str]()
        for name, entries in survey.named.items():
            if NEMESIS in name.lower() or name in survey.given.nemeses:
                continue
            done = dict.fromkeys(f for f, entry_type in entries if entry_type != INFO)
            own = [f for f, entry_type in entries if f in done or self._only_completions]
            if any(survey.given.operation(f) or f in survey.words for f in own):
                yield name
            elif done:
                others.append(name)
                for f in (f for f in done if not is_of_fault(f) and not _FAULTY.search(name)):
                    why = f"the process {name} is taken for the nemesis, because its operation {f} is not known"
                    survey.doubts.of_operation(f, why, f"nemesis={name}")
        if others:
            self._assume(f"{words.first_few(others)} as the nemesis", needed=True)

    def write(self, drafts: IO[bytes], file: IO[bytes]) -> Lines:
        """Convert the partly parsed entries in ``drafts`` to operations, and write them to ``file`` as JSON lines.

        Return arrays with the original index, time, process and type of each line.
        """
        numbers = array("q")
        times = array("q")
        processes = array("q")
        types = array("b")
        for line in drafts:
            ops: list[Op] = []
            for draft in _DRAFTS.decode(line):
                try:
                    found = self._ops(self._survey.learnt.get(draft.at, draft))
                except ValueError as error:
                    raise Malformed(draft.at, str(error)) from None
                for op in found:
                    numbers.append(self._count if draft.index is None else draft.index)
                    times.append(UNSET if draft.time is None else op.time)
                    processes.append(op.process if isinstance(op.process, int) else NEMESIS_CODE)
                    types.append(TYPE_CODES[op.type])
                ops += found
                self._count += 1
            file.write(ENCODER.encode_lines(ops))
        return Lines(np.asarray(numbers), np.asarray(times), np.asarray(processes), np.asarray(types))

    def _ops(self, draft: Draft) -> list[Op]:
        """Convert a partly parsed record to a list of history entries; empty if the record is left out.

        If the file has only completions, a client's entry gets an invocation in front of it.
        """
        ext = self._ext(draft)
        position = len(self.starts)
        process = self._process(draft)
        time = draft.time or 0
        if draft.time is None:
            self._assume(NO_TIMES)
        time = round(time * SECOND) if self._survey.in_seconds and time < SECONDS else int(time)
        if process == NEMESIS:
            value = [*draft.key, draft.value] if draft.key else draft.value
            ops = [Op(position, time, process, INFO, draft.f, value, draft.error, draft.node, ext)]
        elif (found := self._operation(draft)) is None:
            return []
        else:
            f, value = found
            ops = [
                Op(position + self._only_completions, time, process, draft.type, f, value, draft.error, draft.node, ext)
            ]
            if self._only_completions:
                value = None if f == READ and isinstance(value, dict) else value  # balances are results
                ops.insert(0, ops[0].replace(index=position, type=INVOKE, value=value, error=None))
            if self._only_completions or draft.time is None:
                for op in ops:
                    if moment := draft.start if op.type == INVOKE else draft.end:
                        self.moments[op.index] = moment
        self.starts.extend([draft.at] * len(ops))
        self.implied += b"\1\0" if len(ops) == 2 else b"\0"  # of two entries, the first is implied
        return ops

    def _ext(self, draft: Draft) -> dict[str, Any] | None:
        ext = {**(draft.ext or {}), FINAL: True} if draft.word and words.plain(draft.f) == "finalread" else draft.ext
        if draft.index is None:
            return ext
        if draft.index <= self._last:
            raise ValueError(f"the index is {draft.index} where one above {self._last} should be")
        if draft.index > self._last + 1 and self._last != UNSET:
            self._assume(GAPS)
        self._last = draft.index
        return ext if draft.index == self._count else {**(ext or {}), "index": draft.index}

    def _process(self, draft: Draft) -> int | str:
        if draft.process is not None:
            return self.clients.get(draft.process, NEMESIS) if isinstance(draft.process, str) else draft.process
        if not self._only_completions and (draft.type == INVOKE) != (self._count % 2 == 0):
            what = "a completion" if draft.type == INVOKE else "an invocation"
            raise ValueError(f"without a process, invocations and completions alternate, so it should be {what}")
        return self._count if self._only_completions else self._count // 2

    def _operation(self, draft: Draft) -> tuple[str, Any] | None:
        """Return the name and the value of a client's entry as the checkers know them; None to leave it out."""
        survey = self._survey
        word = draft.word
        key = draft.key
        value = draft.value
        if survey.has_pairs and may_have_key(draft):
            key = value[:1]
            value = value[1]
        elif not key and word == "delete" and survey.has_pairs and value is not None:
            key = [value]
        if word == SKIP or self._is_unknown(draft, value):
            return None
        if draft.type == OK and self._has_failed(draft, value):
            draft.type = INFO
            value = value if word == "txn" else None
            self._assume("unknown outcome for results that name a failure", needed=True)
        if word == "txn" and (value is None or is_transaction(value)):
            space = draft.space or draft.key
            steps = [[f, [*space, key] if space else key, *map(self._single, rest)] for f, key, *rest in value or ()]
            return draft.f if draft.f == READ or not words.operation_of(draft.f) else "txn", value and steps
        is_keyless = not key and "key" not in survey.given.fields and "namespace" not in survey.given.fields
        key = [[*draft.space, *key]] if key and draft.space else key or draft.space or [""]
        f, value = self._meaning(draft, value)
        if self._of_lists and f in (READ, "append"):
            return "txn", [["r" if f == READ else f, key[0], None if f == READ and draft.type != OK else value]]
        f = {READ: "get", "write": "put"}.get(f, f) if self._of_strings else f
        is_bare = is_keyless and not (self._of_strings and not survey.has_keys)
        return f, value if is_bare or (word in words.IDS and not draft.key) else [key[0], value]

    def _is_unknown(self, draft: Draft, value: Any) -> bool:
        """Whether the entry belongs to a writing operation that did not succeed and whose argument was not recorded."""
        if draft.word == "cas" and self._only_completions:
            return draft.type == FAIL and not is_pair(value)
        return draft.at in self._survey.blank

    def _has_failed(self, draft: Draft, value: Any) -> bool:
        """Whether an operation of the type ``ok`` counts as unknown, because it returned a text such as "timeout"."""
        results = [value] if draft.word in words.RETURNS or draft.word in words.IDS else []
        if draft.word == "txn" and is_transaction(value):
            results = [each[-1] for each in value]
        for text in results:
            if type(text) is str and text not in self._survey.written and words.may_be_failure(text):
                question = f"a {draft.f:.60} returned {text!a:.60}, which may mean that it did not succeed"
                return self._survey.doubts.choose("unclear", question) == INFO
        return False

    def _single(self, value: Any) -> Any:
        """Convert a text that stands for nil or for a number; return any other value unchanged."""
        if type(value) is not str:
            return value
        if value.isdecimal():
            return int(value) if self._reads_digits and value in self._survey.digits else value
        if value in self._survey.written or not words.is_nothing(value) or (self._of_strings and not value):
            return value
        self._assume(f"{value!a} for an absent key")
        return None

    def _meaning(self, draft: Draft, value: Any) -> tuple[str, Any]:
        word = draft.word
        if word in (*words.RETURNS, "write", "cas"):
            return word, list(map(self._single, value)) if word == "cas" and is_pair(value) else self._single(value)
        if word == "delete" and "add" not in self._meant:
            return "write", "" if self._of_strings else None
        if word == "increment" and (value is None or not self._only_completions):  # otherwise it may be the sum
            return "add", 1 if value is None else value
        if word == "insert":
            return "add" if list in self._survey.types else "write", value
        if word in ("acquire", "release") and type(value) is bool:
            return word, None
        return draft.f if word in (None, "delete", "increment") else word, value
