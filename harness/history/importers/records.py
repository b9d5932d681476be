"""What the readers of JSON, EDN and Jepsen's text produce: records, without a meaning.

Most files are plain: they say everything in Jepsen's words, so their records are operations as they stand. At the first
record that is not plain, ``Unusual`` hands the whole file to ``survey`` and ``entries``.
"""

import itertools
import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, OK, READ, Op, OpType
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, NEMESIS_CODE, OK_CODE
from quorumquake.harness.history.format import FIELDS, Block, ints, make_block
from quorumquake.harness.history.importers import words
from quorumquake.harness.history.importers.names import role_of
from quorumquake.harness.history.source import Source

UNSET: Final = -1
HALVES: Final = "halves of characters as codes"  # see ``edn.without_halves``
GAPS: Final = "gaps in the indices"
NO_TIMES: Final = "order of the file instead of times"
UNDERSTOOD: Final = frozenset(("index", "process", "node", "final", "final?"))  # in ``ext``
_NOTES: Final = frozenset(("origin", "row"))  # in ``ext``, from ``qq.record`` and from a converted table
_SAMPLE: Final = 1 << 16  # bytes at each end of a file
# Notes that only our clients make, the last operation of our nemesis, or one of our readbacks, in JSON or EDN.
_OURS: Final = re.compile(
    rb'[":](?:committed_by|read_sources|staleness_ms)[" ]|[":]writer"?[: ]+"\d+\.\d+"|'
    rb'[":]commit_ts"?[: ]+\d+, ?[":]written[" ]|[":]heal-all"?, ?[":]value"?[: ]+\{\}|'
    rb'[":]readback"?, ?[":]value"?[: ]+\{(?:[":]id"?[: ]+\d+, ?)?[":]of[" ]'
)
_ECHOED: Final = frozenset(("write", "cas", "add", "enqueue", "acquire", "release"))  # a completion adds nothing
_HARMLESS: Final = frozenset(("remark", "node", "error", "duration", "process"))
_CLOCKS: Final = frozenset(("start", "end", "time"))


class Unusual(Exception):
    """Raised if a file is not in Jepsen's words and fields, so that it needs a translation."""


class PlainEntry(Op, kw_only=True, forbid_unknown_fields=True):
    """A record that has only the fields of ``Op``, with their types. It is quicker to decode than a map."""

    index: int = UNSET
    time: int = UNSET
    process: int | str  # pyright: ignore[reportGeneralTypeIssues]
    type: OpType  # pyright: ignore[reportGeneralTypeIssues]
    f: str | None = None  # pyright: ignore[reportIncompatibleVariableOverride]


class _WiderEntry(PlainEntry, kw_only=True, forbid_unknown_fields=False):
    """A record that may have further fields, and an error of any type."""

    error: Any = None


ENTRY: Final = msgspec.json.Decoder(PlainEntry)
ENCODER: Final = msgspec.json.Encoder()


class RecordBlock(NamedTuple):
    """Consecutive records, each an ``Op`` or any value, with their spans as in ``Block``."""

    values: Sequence[Any]
    start: int
    lengths: Integers

    def starts(self, source: Source, syntax: Syntax) -> list[int]:
        """Return the first byte of each record."""
        borders = [0, *np.cumsum(self.lengths).tolist()]
        text = source.read(self.start, self.start + borders[-1])
        return [self.start + start + syntax.lead(text[start:end]) for start, end in itertools.pairwise(borders)]


class Syntax(Protocol):
    """How a file spells its records."""

    title: str

    def records(self, source: Source, start: int = 0) -> Iterator[RecordBlock]:
        """Yield the records from the byte ``start`` on. Raise ``Malformed`` after the last one before a problem."""
        ...

    def record(self, text: bytes) -> Any:
        """Parse the text of one record that ``records`` has read before."""
        ...

    def lead(self, text: bytes) -> int:
        """Return how many bytes of ``text``, such as blanks, precede the record in it."""
        ...


def is_ours(source: Source) -> bool:
    """Whether the content shows that a run of this harness has written the history, in whatever format it is now."""
    return any(_OURS.search(source.read(at, at + _SAMPLE)) for at in (0, max(source.size - _SAMPLE, 0)))


def as_map(record: Any) -> dict[str, Any]:
    """Return a record as a dict, with the fields of its ``ext`` at the top. Raise a ValueError if it is no map."""
    if isinstance(record, Op):
        record = {name: it for name, it in msgspec.structs.asdict(record).items() if it is not None or name == "value"}
    if not isinstance(record, dict):
        raise ValueError("not an operation: it is not a map")  # noqa: TRY004 (the file is wrong, not a type in the program)
    ext = record.get("ext")
    if ext is not None and not isinstance(ext, dict):
        raise ValueError("not an operation: its ext is not a map")
    return {**record, **{name: ext[name] for name in ext if name not in FIELDS}} if ext else record


def is_transaction(value: Any) -> bool:
    """Whether the value is a list of micro-operations."""
    if type(value) is not list:
        return False
    for step in value:  # noqa: SIM110 (twice as fast)
        if type(step) is not list or len(step) < 2 or type(step[0]) is not str:
            return False
    return True


def complete_reads(f: str | None, entry_type: str, value: Any) -> None:
    """Append nil to each read of a transaction that has no result yet. Elle accepts ``[:r 7]`` for ``[:r 7 nil]``."""
    if entry_type == OK or f in _ECHOED or type(value) is not list:
        return
    for step in value:
        if type(step) is list and len(step) == 2:
            break
    else:
        return
    if is_transaction(value):
        for step in value:
            if len(step) == 2 and step[0] in ("r", READ):
                step.append(None)


def _is_plain_name(f: str) -> bool:
    """Whether the checkers can take this name of a client's operation as it is, without a translation."""
    word = words.operation_of(f)
    return f not in words.UNCHECKED and word in (f, None) and word not in ("delete", "increment", "insert", "append")


class Plain:
    """The ``Format`` of a file in Jepsen's words and fields, whose records are operations as they stand.

    Attributes:
        is_literal: whether operations and values mean what they say, whatever their words.
        unread: the names of the clients' other fields, which go to ``ext``.
    """

    def __init__(self, syntax: Syntax, source: Source, *, foreign: bool = True) -> None:
        self.syntax = syntax
        self.title = syntax.title
        self.lead = syntax.lead
        self.foreign = foreign
        self._is_ours = is_ours(source)
        self.is_literal = self._is_ours or source.is_literal
        self.unread: dict[str, None] = {}
        self._ignored = UNDERSTOOD.union(source.ignored_fields)

    def blocks(self, source: Source, start: int = 0, first: int = 0, time: int = 0) -> Iterator[Block]:
        """Yield the operations in blocks from the byte ``start``, which has the index ``first`` and follows ``time``.

        Raise ``Unusual`` if the file must first be converted to Jepsen's names and fields.
        """
        last = first - 1
        asked = dict[Any, Any]()
        has_begun = first > 0
        has_gaps = is_untimed = False
        for records in self.syntax.records(source, start):
            ops = records.values
            if not set(map(type, ops)) <= {PlainEntry, Op}:
                ops = list(map(self.entry, ops))
            block = self._block(ops, records, asked)
            clients = block.type[block.process != NEMESIS_CODE]
            if not has_begun and len(clients) and clients[0] != INVOKE_CODE:
                raise Unusual
            has_begun |= len(clients) > 0
            indices = [op.index for op in ops]
            if last == first - 1 and indices == list(range(first, first + len(ops))):
                last = indices[-1]
            elif indices.count(UNSET) == len(ops):
                self.foreign = True
                for index, op in enumerate(ops, first):
                    op.index = index
            else:
                given = self._number(ops, [last, *(index for index in indices if index != UNSET)], first)
                last = int(given[-1])
                has_gaps = has_gaps or bool((np.diff(given[given != UNSET]) > 1).any())
            for op in itertools.compress(ops, (block.time == UNSET).tolist()):
                op.time = 0
                is_untimed = True
            self.foreign |= bool((np.diff(block.time, prepend=time) < 0).any())
            first = first + len(ops)
            time = int(block.time[-1])
            yield block
        self._add_assumptions(source, has_gaps=has_gaps, is_untimed=is_untimed)

    def _block(self, ops: Sequence[Op], records: RecordBlock, asked: dict[Any, Any]) -> Block:
        try:
            block = make_block(ops, records.start, records.lengths)
        except OverflowError, TypeError:
            raise Unusual from None
        nemesis = [ops[at] for at in np.flatnonzero(block.process < 0).tolist()]
        if (block.time < UNSET).any() or any(op.process != NEMESIS for op in nemesis):
            raise Unusual
        for op in nemesis + [op for op in ops if op.f is None]:
            self.foreign |= op.f is None or op.type != INFO
            self.complete(op)
        block.type[block.process < 0] = INFO_CODE
        for op in () if self.is_literal else itertools.compress(ops, (block.type != OK_CODE).tolist()):
            complete_reads(op.f, op.type, op.value)
        self._screen([op for op in ops if op.process != NEMESIS] if nemesis else ops, asked)
        return block

    def _screen(self, ops: Sequence[Op], asked: dict[Any, Any]) -> None:
        """Raise ``Unusual`` if a name, field or value of these client entries must be converted to Jepsen's form.

        ``asked`` maps each process to the argument of its last writing operation; this method updates it.
        """
        if self.is_literal:
            return
        noted = [op for op in ops if op.ext or op.error]
        names = {op.f for op in ops}
        roles = set(map(role_of, {name for op in noted for name in op.ext or ()} - self._ignored - _NOTES))
        if not all(map(_is_plain_name, names)) or not roles <= _HARMLESS | _CLOCKS:
            raise Unusual
        if any(op.f == READ and op.type != OK and words.says_absent(op.error) for op in noted if op.error):
            raise Unusual
        if names & _ECHOED:
            _require_echoes(ops, asked)
        results = [op.value for op in ops if op.type == OK]
        json = ENCODER.encode_lines(results)  # it shows much faster than a loop that no value ends with a text
        if (b'"]' in json or b'"\n' in json) and any(map(_has_odd_text, results)):
            raise Unusual

    def _number(self, ops: Sequence[Op], indices: list[int], first: int) -> Integers:
        """Renumber ``ops`` from ``first`` on, and keep an index that differs in ``ext``.

        Return ``indices``, which are from the file, as an array. Raise ``Unusual`` unless they increase.
        """
        self.foreign = True
        try:
            given = ints(indices)
        except OverflowError:
            raise Unusual from None
        if (np.diff(given) <= 0).any():
            raise Unusual
        for index, op in enumerate(ops, first):
            if op.index not in (UNSET, index):
                op.ext = {**(op.ext or {}), "index": op.index}
            op.index = index
        return given

    def entry(self, record: Any) -> Op:
        """Return a parsed record as an operation, with its extra fields in ``ext``.

        Raise ``Unusual`` if it is not in Jepsen's form, or an extra field may affect the check, as a key would.
        """
        if isinstance(record, Op):
            return record
        if not isinstance(record, dict) or "key" in record:
            raise Unusual
        others = {name: value for name, value in record.items() if name not in FIELDS}
        try:
            op = msgspec.convert(record, _WiderEntry)
        except msgspec.ValidationError:
            raise Unusual from None
        op.error = error_of(op.error)
        if others:
            op.ext = others | op.ext if op.ext else others
        if op.process == NEMESIS:
            return op
        for name, value in others.items():
            if value is not None and name not in self._ignored:
                role = role_of(name)
                if not (self._is_ours or role in _HARMLESS or (role in _CLOCKS and op.time != UNSET)):
                    raise Unusual
                self.unread[name] = None
        return op

    def _add_assumptions(self, source: Source, *, has_gaps: bool, is_untimed: bool) -> None:
        """Record in ``source`` that the file has gaps in its indices, no times, or unread fields."""
        if has_gaps:
            source.assume(GAPS)
        if is_untimed:
            source.assume(NO_TIMES)
        if self.unread:
            source.assume(without([*self.unread]))

    def complete(self, op: Op) -> None:
        """Name an unnamed operation ``txn``, and give an entry of the nemesis the type ``info``.

        Raise ``Unusual`` if an unnamed operation has a value that is no transaction.
        """
        if op.f is None and op.value is not None and not is_transaction(op.value):
            raise Unusual
        op.f = "txn" if op.f is None else op.f
        if op.process == NEMESIS:
            op.type = INFO

    def op(self, text: bytes, index: int) -> Op:
        """Parse the text of one record into the operation at position ``index``."""
        op = self.entry(self.syntax.record(text))
        self.complete(op)
        if not self.is_literal:
            complete_reads(op.f, op.type, op.value)
        ext = op.ext if op.index in (UNSET, index) else {**(op.ext or {}), "index": op.index}
        return Op(index, max(op.time, 0), op.process, op.type, op.f, op.value, op.error, op.node, ext)


def _require_echoes(ops: Sequence[Op], asked: dict[Any, Any]) -> None:
    """Raise ``Unusual`` if a writing operation completes with a value that is neither its argument nor None.

    ``asked`` maps each process to its last such argument; this function updates it.
    """
    for op in ops:
        if op.f not in _ECHOED:
            continue
        if op.type == INVOKE:
            asked[op.process] = op.value
        elif op.value != asked.get(op.process, op.value) and op.value is not None:
            raise Unusual


def _has_odd_text(value: Any) -> bool:
    """Whether a result, or one of its micro-operations, ends in a text that may mean nil, a number or a failure."""
    parts = value if type(value) is list and value and type(value[0]) is list else [value]
    return any(words.is_odd(each[-1] if type(each) is list and each else each) for each in parts)


def error_of(value: Any) -> str | list[Any] | None:
    """Convert a value to the type of ``Op.error``: wrap it in a list unless it is None, a string or a list."""
    return value if value is None or isinstance(value, (str, list)) else [value]


def without(names: Sequence[str]) -> str:
    """Return the phrase ``without the fields a and b``, by which a result names the unread fields."""
    noun = "fields" if len(names) > 1 else "field"
    return f"without the {noun} {words.first_few(names)}"
