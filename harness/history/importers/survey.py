"""The first pass over a file with invocations or completions that is not plain.

It reads each record as far as that is possible by itself or beside its invocation, and learns what only the whole file
shows. ``entries`` makes the second pass.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from quorumquake.harness.core.op import FAIL, INFO, INVOKE, NEMESIS, OK, READ, OpType
from quorumquake.harness.history.format import FIELDS, JSON_TYPES
from quorumquake.harness.history.importers import words
from quorumquake.harness.history.importers.fields import FieldRoles, Fields, moment_of
from quorumquake.harness.history.importers.names import AGAINST_INVALID, SKIP, Given
from quorumquake.harness.history.importers.records import (
    UNSET,
    as_map,
    complete_reads,
    error_of,
    is_ours,
    is_transaction,
)
from quorumquake.harness.history.importers.translation import Doubt, Doubts
from quorumquake.harness.history.source import Source

SECONDS: Final = 1 << 32  # a fraction above it is in nanoseconds: as seconds since 1970 it would be after 2106
_DIGITS: Final = re.compile(r"0|[1-9][0-9]{0,17}")
_MAX: Final = 2**63 - 1
_RETURN: Final = frozenset(("return", "response", "complete", "completion"))  # types that leave the outcome open
_WITH_VALUES: Final = frozenset(("write", "cas", "add", "insert", "append", "enqueue"))
_CHANGES: Final = _WITH_VALUES | {"acquire", "release", "delete"}


class Draft(msgspec.Struct, array_like=True, gc=False):
    """An entry after the first pass: its fields have their roles, but its value is not yet translated."""

    at: int  # its first byte in the file
    index: int | None
    time: int | float | None
    process: int | str | None
    type: OpType
    f: str
    word: str | None  # one of ``words.OPERATIONS``, or ``SKIP``
    key: list[Any]  # empty if no field has one
    space: list[Any]  # the namespace; empty if no field has one
    value: Any
    error: Any = None
    node: str | None = None
    ext: dict[str, Any] | None = None
    start: tuple[str, int | float] | None = None  # from other fields than ``time``, see ``moment_of``
    end: tuple[str, int | float] | None = None


def is_pair(value: Any) -> bool:
    """Whether the value may be a key with its value."""
    return type(value) is list and len(value) == 2


def may_have_key(draft: Draft) -> bool:
    """Whether an entry has no key field and its value is a pair that may mean ``[key, value]``."""
    is_keyless = not draft.key and draft.word != "txn"
    return is_keyless and is_pair(draft.value) and (draft.word != "cas" or is_pair(draft.value[1]))


class FirstPass:
    """Turns the records of a file into drafts, and collects the facts that only the whole file shows.

    Attributes:
        has_invocations: whether any client has an invocation.
        has_pairs: whether values are lists of a key and the value itself.
        in_seconds: whether the times are seconds, also the whole numbers among them.
        highest: the highest number of a process; -1 if there is none.
        named: the operations of each process that has a name, with their types.
        words: the meaning of each name of the clients' operations.
        written: the texts that operations write.
        digits: the texts among all values of reads and writes that spell an integer.
        types: the types of all values of reads and writes.
        learnt: the invocations whose completion has said more, by their first byte.
        blank: the first bytes of the entries of changes that did not succeed, and whose value no entry has.
    """

    def __init__(self, given: Given, source: Source) -> None:
        self.given = given
        self._is_ours = is_ours(source)
        self.doubts = Doubts(given)
        self.is_literal = self._is_ours or given.is_literal
        self.fields = Fields(given, self.doubts)
        self.has_invocations = self.has_pairs = self.has_keys = self.has_transactions = self.in_seconds = False
        self.lacks_process = self.has_time = False
        self.highest = UNSET
        self.named: dict[str, dict[tuple[str, OpType], None]] = {}
        self.words: dict[str, str | None] = {}
        self.written: set[str] = set()
        self.digits: set[str] = set()
        self.types: set[type] = set()
        self.learnt: dict[int, Draft] = {}
        self.blank: dict[int, OpType] = {}
        self._learns = False  # whether completions have the values of changes
        self._open: dict[Any, tuple[Draft, Mapping[str, Any]]] = {}
        self._scales: set[str] = set()

    def draft(self, record: Any, at: int) -> Draft:
        """Return the record at the byte ``at`` as a ``Draft``: its fields identified, its value not yet converted.

        Also collect facts about the whole file, such as whether it has keys. Raise a ValueError if the record is no
        history entry.
        """
        record = as_map(record)
        layout = self.fields.layout(tuple(record))
        cells = layout.cells(record)
        value = cells.get("value")
        entry_type = _type(record, layout)
        f = cells.get("operation")
        f = "txn" if f is None and (value is None or is_transaction(value)) else f
        if not isinstance(f, str):
            raise ValueError("it has no f: name its field with --columns operation=NAME")  # noqa: TRY004 (as above)
        process = self._process(record, layout, f, entry_type)
        word = None if self.is_literal or process == NEMESIS else self.given.operation(f)
        if not self.is_literal:
            complete_reads(word or f, entry_type, value)
        has_steps = word != SKIP and not self.is_literal and value and is_transaction(value) and len(value[0]) == 3
        if has_steps:  # Elle does not look at f
            f = word if word and f in words.UNCHECKED else f
            word = "txn"
        key = [cells["key"]] if "key" in cells else []
        space = [cells["namespace"]] if "namespace" in cells else []
        own = record.get("ext") or {}
        ext = {name: record[name] for name in record if name not in FIELDS and name not in own} | own
        node = record.get("node")
        if node is not None and not isinstance(node, str):
            ext["node"] = node
            node = None
        if isinstance(process, str) and process != NEMESIS:
            ext["process"] = process
        index = _natural("index", record.get("index"))
        error = error_of(cells.get("error"))
        time = self._time(cells.get("time"))
        draft = Draft(at, index, time, process, entry_type, f, word, key, space, value, error, node)
        draft.ext = ext or record.get("ext")
        if process != NEMESIS and word != SKIP:
            self._of_client(draft, record, layout, cells)
        return draft

    def _process(self, record: Mapping[str, Any], layout: FieldRoles, f: str, entry_type: OpType) -> int | str | None:
        found = [_whole(record[name]) for name in layout.clients if record[name] is not None]
        process = "/".join(map(str, found)) if found[1:] else next(iter(found), None)  # the threads of a client
        if process is None:
            self.lacks_process = True
        elif not isinstance(process, str):
            self.highest = max(self.highest, _natural("process", process, unset=None) or 0)
        elif process != NEMESIS:
            self.named.setdefault(process, {})[f, entry_type] = None
        return process

    def _time(self, value: Any) -> int | float | None:
        if value is None or value == UNSET:
            return None
        scale, time = moment_of("", value) or ("", None)
        if time is None or not 0 <= time <= _MAX:
            raise ValueError(f"the time {value!a:.40} is neither a date nor a number within 0 and 2^63")
        self._scales.add(scale)
        if len(self._scales) > 1:
            raise ValueError("some times are dates with a time zone, and others are not")
        self.in_seconds |= type(time) is float and time < SECONDS
        self.has_time = True
        return time

    def _of_client(self, draft: Draft, record: Mapping[str, Any], layout: FieldRoles, cells: Mapping[str, Any]) -> None:
        word = draft.word
        fields = self.fields
        asked, asked_record = (None, None) if draft.type == INVOKE else self._open.pop(draft.process, (None, None))
        if not isinstance(draft.process, str) or self.given.operation(draft.f):
            self.has_invocations |= draft.type == INVOKE
            self.words[draft.f] = word
        draft.value = _value(draft, cells)
        if asked is not None:
            self._share_keys(asked, draft)
        if draft.type == INVOKE:
            self._open[draft.process] = draft, record
        else:
            self._of_completion(asked, draft, cells, [record[name] for name in layout.types])
        own = self._note_value(draft)
        if layout.others:
            draft.start, draft.end = (fields.moment(record, layout, role) for role in ("start", "end"))
            if draft.time is None and (moment := fields.moment(record, layout, "time")):
                draft.start, draft.end = (moment, None) if draft.type == INVOKE else (draft.start, draft.end or moment)
        if not self._is_ours:
            fields.note(record, layout, asked_record)
            fields.compare(record, layout, draft.type, word, own)

    def _of_completion(self, asked: Draft | None, done: Draft, cells: Mapping[str, Any], types: list[Any]) -> None:
        output, outcome = cells.get("output"), cells.get("outcome")
        if done.word in _CHANGES:
            self._of_change(asked, done, outcome if str(outcome).lower() in words.NO else output)
        elif output is not None and done.type == OK:
            done.value = [done.value[0], output] if self.has_pairs and is_pair(done.value) else output
        elif done.word == READ and done.type != OK:
            self._of_failed_read(asked, done, [done.error, *types])
        if done.word == "txn" and asked is not None and _lacks(_writes(asked.value), _writes(done.value)):
            steps = zip(asked.value, done.value, strict=True)
            asked.value = [old if old[0] in ("r", READ) else new for old, new in steps]
            self.learnt[asked.at] = asked

    def _share_keys(self, asked: Draft, done: Draft) -> None:
        """Give an invocation and its completion the key and the namespace that only one of them has."""
        if (done.key and asked.key in ([], [None])) or (done.space and not asked.space):
            asked.key = done.key or asked.key
            asked.space = done.space or asked.space
            self.learnt[asked.at] = asked
        done.key = done.key or asked.key
        done.space = done.space or asked.space

    def _note_value(self, draft: Draft) -> Any:
        """Return a partly parsed entry's value without its key, and record what it shows about the file.

        That is whether the file has keys or transactions, the types of its values, and the strings that are written.
        """
        own = draft.value
        word = draft.word
        if may_have_key(draft):
            self.has_pairs |= word in _CHANGES or (word == READ and draft.type == INVOKE)
            own = own[1] if self.has_pairs else own
        self.has_keys |= bool(draft.key) or self.has_pairs or word == "txn"
        self.has_transactions |= word in ("txn", "transfer")
        if word in _WITH_VALUES:
            self.written.update(it for it in (own if word == "cas" and is_pair(own) else [own]) if type(it) is str)
        elif word == "txn" and is_transaction(own):
            self.written.update(each[-1] for each in own if each[0] not in ("r", READ) and type(each[-1]) is str)
        if word in (READ, "write", "append") and draft.type in (INVOKE, OK):
            self.types.add(type(own))
            if type(own) is str and _DIGITS.fullmatch(own):
                self.digits.add(own)
        return own

    def _of_change(self, asked: Draft | None, done: Draft, output: Any) -> None:
        """Use what a writing operation returned to correct its completion ``done`` or its invocation ``asked``.

        An answer such as false or "timeout" can change the outcome, and a value can fill in a missing argument.
        ``output`` is the answer if another field than the value has it.
        """
        word = done.word or ""
        is_test = done.word in ("cas", "acquire")
        said = _answer(asked, done) if output is None else output
        text = str(said).lower() if type(said) in (bool, str) or (is_test and type(said) is int) else ""
        outcome = OK if is_test and text == "1" else words.outcome_of(text) if not text.isdecimal() else None
        if outcome and word == "write" and asked and _is_blank(asked) and self._takes_completion(asked, done):
            outcome, text = None, ""  # it has written this word
        if text in words.NO and (is_test or text != "0") and done.type != FAIL:
            done.type = words.after_no(word)
        elif outcome is not None:
            done.type = INFO if outcome != OK and done.type == OK else done.type
        elif asked is not None and said is not None and done.type != FAIL and word in _WITH_VALUES:
            self._of_value(asked, done, said)
        if asked is not None and done.type != OK and _is_blank(asked):
            self.blank |= dict.fromkeys((asked.at, done.at), done.type)

    def _of_value(self, asked: Draft, done: Draft, said: Any) -> None:
        """Copy the value ``said`` from a write's completion ``done`` into its invocation ``asked``, if that lacks it.

        If both have different values, or a cas has an unclear answer, follow ``--columns`` or record the ambiguity.
        """
        new = [asked.value[0], said] if self.has_pairs and is_pair(asked.value) else said
        is_other = type(said) is not dict and done.value == new != asked.value
        if _lacks(asked.value, new):
            asked.value = new
            self.learnt[asked.at] = asked
            self._learns = True
        elif done.word == "cas" and (not is_pair(said) or any(each is False for each in said)):
            question = f"a cas answered {said!a:.40}, which may mean that it did not succeed"
            done.type = INFO if self.doubts.choose("unclear", question) == INFO else done.type
        elif done.word in ("write", "cas") and is_other and self._takes_completion(asked, done):
            asked.value = new
            self.learnt[asked.at] = asked

    def _takes_completion(self, asked: Draft, done: Draft) -> bool:
        question = f"a {done.word} was invoked with {asked.value!a:.40} and completed with {done.value!a:.40}"
        return self.doubts.choose("written", question) == "completion"

    def finish(self) -> None:
        """End the first pass; put an invalid verdict in doubt if a write of unknown outcome lacks its value."""
        self.blank |= {asked.at: INFO for asked, _ in self._open.values() if _is_blank(asked)}
        if not self._learns:
            self.blank = {}  # nil is what they write
        if INFO in self.blank.values():
            question = "a change of unknown outcome has no value: record the value in its invocation"
            self.doubts.append(Doubt(question, None, AGAINST_INVALID))

    def _of_failed_read(self, asked: Draft | None, done: Draft, reasons: list[Any]) -> None:
        """Let a read that failed because its key is absent return nil, if the user says so."""
        reason = next((each for each in reasons if each is not None and words.says_absent(each)), None)
        if reason is not None and self.doubts.is_absent(reason):
            pair = (asked or done).value
            done.type = OK
            done.value = [pair[0], None] if is_pair(pair) and not done.key else None


def _type(record: Mapping[str, Any], layout: FieldRoles) -> OpType:
    """Return a record's type: invoke, fail, info or ok. If its fields disagree, the first in this list wins.

    Raise a ValueError if it has no known type.
    """
    values = [record[name] for name in layout.types if record[name] is not None]
    if not values:
        raise ValueError("not an operation: it has no type: name its field with --columns outcome=NAME")
    found: list[OpType] = [each for each in map(words.type_of, values) if each]
    for entry_type in (INVOKE, FAIL, INFO, OK):
        if entry_type in found:
            return entry_type
    if words.plain(str(values[0])) not in _RETURN:
        raise ValueError(f"not an operation: its type is {values[0]!a:.40}, none of invoke, ok, fail, info")
    return OK if str(layout.cells(record).get("error")).lower() in words.NO_ERROR else INFO


def _value(draft: Draft, cells: Mapping[str, Any]) -> Any:
    """Return an entry's value, completed from separate fields such as a cas's ``expected`` or a transfer's ``amount``.

    ``cells`` has the record's fields under these standard names.
    """
    if draft.word == "cas" and "expected" in cells and not is_pair(draft.value) and type(draft.value) is not bool:
        return [cells["expected"], draft.value]
    if draft.value is None and draft.word == "transfer":
        return {role: cells[role] for role in ("from", "to", "amount") if role in cells} or None
    return cells.get("amount") if draft.value is None and draft.word else draft.value


def _answer(asked: Draft | None, done: Draft) -> Any:
    """Return what the completion of a change answered, without the key; None if it only repeats the argument."""
    value = done.value
    if asked is None:
        return value if done.word == "cas" else None if done.word in _WITH_VALUES else _last(value)
    if value == asked.value and type(value) is type(asked.value):
        return None
    return value[1] if may_have_key(asked) and is_pair(value) and value[0] == asked.value[0] else value


def _last(value: Any) -> Any:
    return value[1] if is_pair(value) else value


def _is_blank(asked: Draft) -> bool:
    return _last(asked.value) is None and asked.word in _WITH_VALUES and asked.word != "cas"


def _lacks(asked: Any, done: Any) -> bool:
    """Whether the values differ, and only where the first one has nil."""
    if type(asked) is list and type(done) is list and len(asked) == len(done):
        return asked != done and all(old == new or old is None or (type(old) is list and _lacks(old, new))
                                     for old, new in zip(asked, done, strict=True))  # fmt: skip
    return asked is None and done is not None


def _writes(transaction: Any) -> list[Any]:
    return [each[:2] if each[0] in ("r", READ) else each for each in transaction] if is_transaction(transaction) else []


def _whole(value: Any) -> Any:
    """Return the integer that a text or a fraction stands for; other values as they are."""
    if isinstance(value, str) and _DIGITS.fullmatch(value):
        return int(value)
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _natural(name: str, value: Any, unset: int | None = UNSET) -> int | None:
    if value is None or (value := _whole(value)) == unset:
        return None
    if type(value) is not int:
        found = JSON_TYPES[{list: "array", dict: "object"}.get(type(value), type(value).__name__)]
        raise ValueError(f"not an operation: its {name} is {found}, not an integer")
    if not 0 <= value <= _MAX:
        raise ValueError(f"the {name} {value} is not within 0 and 2^63")
    return value
