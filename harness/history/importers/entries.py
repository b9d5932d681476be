"""Completes the entries of histories that other tools wrote, and makes blocks of them.

Some fields may be missing:

- ``index`` (or -1): the position counts.
- ``time`` (or -1): the time is 0, and the order in the file counts.
- ``f``: a transaction gets ``txn``.
- ``process``: a field such as ``client`` counts; else invocations and completions must alternate, and each operation
  gets a process of its own.

A process with a name is a client or the nemesis, see ``dialect``. Porcupine writes ``key`` and ``value``, which become
the value ``[key, value]``. All other keys go to ``ext`` (see ``other_fields``), and so do an ``index`` that differs
from the position and the name of a process other than the nemesis.

Some histories have only completions. Each of them then gets an invocation right before it, whose span is empty.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final

import msgspec
import numpy as np

from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, READ, Op, OpType
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.dialect import Dialect
from quorumquake.harness.history.format import Block, describe_error, ints, is_in_order, make_block
from quorumquake.harness.history.source import Source

UNSET: Final = -1
HALVES: Final = "halves of characters as codes"  # see ``edn.without_halves``
GAPS: Final = "gaps in the indices"
NO_TIMES: Final = "order of the file instead of times"
NO_INVOCATIONS: Final = "no invocations"
NO_PROCESSES: Final = "a process for each operation"
_ALTERNATING: Final = "each completion after its invocation instead of processes"
_MAX: Final = 2**63 - 1
_DIGITS: Final = re.compile(r"0|[1-9][0-9]{0,17}")
_SECONDS: Final = 1 << 32  # a fraction above it is in nanoseconds: as seconds since 1970 it would be after 2106


class FullOp(Op, forbid_unknown_fields=True):
    """An operation in the file that has all keys."""


class PartialOp(Op, kw_only=True, forbid_unknown_fields=True):
    """An operation in the file that may lack keys."""

    index: int = UNSET
    time: int | float = UNSET  # pyright: ignore[reportIncompatibleVariableOverride] (a fraction is in seconds)
    process: int | str | None = None  # pyright: ignore[reportIncompatibleVariableOverride, reportGeneralTypeIssues]
    type: OpType
    f: str | None = None  # pyright: ignore[reportIncompatibleVariableOverride, reportGeneralTypeIssues]
    key: Any = msgspec.UNSET


FIELDS: Final = frozenset(PartialOp.__struct_fields__)
ALL_KEYS: Final = msgspec.json.Decoder(FullOp)
SOME_KEYS: Final = msgspec.json.Decoder(PartialOp)


def parse_map(value: Any) -> PartialOp:
    """Return the operation in a map.

    Raises:
        ValueError: the map is not an operation.
    """
    if not isinstance(value, dict):
        raise ValueError("not an operation: it is not a map")  # noqa: TRY004 (the file is wrong, not a type in the program)
    fields = {key: value[key] for key in value.keys() & FIELDS}
    if len(fields) < len(value):
        others = {key: each for key, each in value.items() if key not in FIELDS}
        ext = fields.get("ext")
        fields["ext"] = {**others, **ext} if isinstance(ext, dict) else others
    error = fields.get("error")
    if error is not None and not isinstance(error, (str, list)):
        fields["error"] = [error]
    node = fields.get("node")
    if node is not None and not isinstance(node, str):
        fields["ext"] = {**(fields.get("ext") or {}), "node": fields.pop("node")}
    for name in ("index", "time", "process"):
        if fields.get(name, UNSET) is None:
            del fields[name]
        elif name in fields and not (name == "time" and isinstance(fields[name], float)):
            fields[name] = _whole(fields[name])
    if isinstance(entry_type := fields.get("type"), str):
        fields["type"] = entry_type.strip().removeprefix(":").lower()
    try:
        return msgspec.convert(fields, PartialOp)
    except msgspec.ValidationError as problem:
        raise ValueError(describe_error(problem)) from None


def _whole(value: Any) -> Any:
    """Return the integer that a text or a fraction stands for; other values as they are."""
    if isinstance(value, str) and _DIGITS.fullmatch(value):
        return int(value)
    return int(value) if isinstance(value, float) and value.is_integer() else value


def complete(raw: PartialOp | FullOp, index: int, dialect: Dialect) -> Op:
    """Return the entry at position ``index`` with the missing fields filled in.

    Args:
        raw: the entry in the file.
        index: its position.
        dialect: that of the file, which learns from this entry.

    Raises:
        ValueError: a field is invalid.
    """
    ext = dict(raw.ext) if raw.ext is not None else None
    if raw.index not in (UNSET, index):
        ext = {**(ext or {}), "index": _natural("index", raw.index)}
    process, alone = _whole(_process_in(raw, dialect)), dialect.alone
    if process is None:
        if not alone and (raw.type == INVOKE) != (index % 2 == 0):
            what = "a completion" if raw.type == INVOKE else "an invocation"
            raise ValueError(f"without a process, invocations and completions alternate, so it should be {what}")
        process = index if alone else index // 2
    elif isinstance(process, str):
        if process != NEMESIS:
            ext = {**(ext or {}), "process": process}
        process = dialect.named(process, raw.type, raw.f)
    elif not 0 <= process <= _MAX:
        raise ValueError("the process is neither a non-negative number nor a string")
    else:
        process = dialect.numbered(process)
    entry_type = INFO if process == NEMESIS else raw.type
    time = 0 if raw.time == UNSET else _natural("time", _nanoseconds(raw.time, in_seconds=dialect.in_seconds))
    f, value = raw.f, raw.value
    if isinstance(raw, PartialOp) and raw.key is not msgspec.UNSET:
        value = [raw.key, value]
    if f is None:
        if not _is_transaction(value):
            raise ValueError("it has no f")
        f = "txn"
    return Op(index, time, process, entry_type, f, value, raw.error, raw.node, ext)


def _process_in(raw: PartialOp | FullOp, dialect: Dialect) -> int | str | None:
    return dialect.fields.client_in(raw.ext) if raw.process is None and raw.ext else raw.process


def _nanoseconds(time: float, *, in_seconds: bool) -> int:
    """Return a time in nanoseconds. Most programs that write fractions write seconds, some 2.0 as 2."""
    if isinstance(time, int) and not in_seconds:
        return time
    return round(time * SECOND) if abs(time) < _SECONDS else int(time)


def _natural(name: str, number: int) -> int:
    if not 0 <= number <= _MAX:
        raise ValueError(f"the {name} {number} is not within 0 and 2^63")
    return number


def _is_transaction(value: Any) -> bool:
    return value is None or (
        isinstance(value, list)
        and all(isinstance(micro, list) and len(micro) >= 2 and isinstance(micro[0], str) for micro in value)
    )


def placed(op: Op, position: int, *, implied: bool) -> Op:
    """Return an entry of a history that has only completions at its ``position``, or the invocation that it implies."""
    if implied:
        value = None if op.f == READ and isinstance(op.value, dict) else op.value  # balances are only results
        return op.replace(index=position, type=INVOKE, value=value, error=None)
    return op.replace(index=position)


class Assembler:
    """Makes blocks of the entries that a reader has parsed.

    Attributes:
        problem: why the entry after the last block is invalid; empty if there is no such entry.
        taken: the number of entries in the last block.
        foreign: whether an entry was not one that this harness writes.
    """

    def __init__(self, source: Source, first: int, dialect: Dialect) -> None:
        """Begin with the operation ``first``."""
        self._source = source
        self._dialect = dialect
        self._alone = dialect.alone
        self._next = first  # the index of the next operation
        self._entry = first  # the number of the next entry in the file
        self._last = UNSET  # the last index in the file
        self.problem = ""
        self.taken = 0
        self.foreign = False

    def assemble(self, raws: Sequence[PartialOp | FullOp], ends: Sequence[int] | Integers, at: int) -> Block | None:
        """Return a block of these entries, up to the first that is invalid; None if that is the first one.

        Args:
            raws: the entries.
            ends: the ends of their spans, relative to ``at``.
            at: the position of the first span in the file.
        """
        block = self._block_of_whole_ops(raws, ends, at)
        if block is None:
            self.foreign = True
            ops, spans, untimed = self._complete(raws, ends.tolist() if isinstance(ends, np.ndarray) else ends)
            if not ops:
                return None
            block = make_block(ops, at, np.diff(ints(spans), prepend=0))
            block.time[untimed] = UNSET
        else:
            self.taken = len(raws)
        self._entry += self.taken
        self._next += len(block.ops)
        return block

    def _block_of_whole_ops(
        self, raws: Sequence[PartialOp | FullOp], ends: Sequence[int] | Integers, at: int
    ) -> Block | None:
        """Return the block if no operation lacks a field and all are in order."""
        is_unusual = self._alone or self._dialect.clients or self._dialect.in_seconds
        if not raws or is_unusual or self._last >= self._next or set(map(type, raws)) != {FullOp}:
            return None
        try:
            block = make_block(raws, at, np.diff(ints(ends), prepend=0))
        except (OverflowError, TypeError):
            return None
        if not is_in_order(block, self._next):
            return None
        self._last = raws[-1].index
        self._dialect.highest = max(self._dialect.highest, int(block.process.max()))
        return block

    def _complete(
        self, raws: Sequence[PartialOp | FullOp], ends: Sequence[int]
    ) -> tuple[list[Op], list[int], list[int]]:
        """Return the entries with all fields, the ends of their spans, and which of them have no time.

        The first invalid entry ends them.
        """
        dialect, alone = self._dialect, self._alone
        ops: list[Op] = []
        spans: list[int] = []
        untimed: list[int] = []
        times = [raw.time for raw in raws]
        has_fractions, unprocessed = float in set(map(type, times)), False
        dialect.in_seconds |= has_fractions and max(times) < _SECONDS
        begin = self.taken = 0
        for raw, end in zip(raws, ends, strict=True):
            try:
                self._check_index(raw.index)
                op = complete(raw, self._entry + self.taken, dialect)
            except ValueError as error:
                self.problem = str(error)
                break
            first = len(ops)
            if alone and op.process != NEMESIS:
                ops.append(placed(op, self._next + len(ops), implied=True))
                spans.append(begin)
            ops.append(placed(op, self._next + len(ops), implied=False) if alone else op)
            spans.append(end)
            if raw.time == UNSET:
                untimed += range(first, len(ops))
            if raw.ext and op.process != NEMESIS and (alone or type(raw) is not FullOp):
                dialect.fields.note(ops[-1], has_time=raw.time != UNSET)
            unprocessed |= raw.process is None and _process_in(raw, dialect) is None
            self.taken += 1
            begin = end
        if untimed:
            self._source.assume(NO_TIMES)
        if has_fractions:
            self._source.assume("times in seconds")
        if unprocessed:
            self._source.assume(NO_PROCESSES if alone else _ALTERNATING, needed=True)
        return ops, spans, untimed

    def _check_index(self, index: int) -> None:
        """Check that the indices in the file increase."""
        if index == UNSET:
            return
        if index <= self._last:
            raise ValueError(f"the index is {index} where one above {self._last} should be")
        if index > self._last + 1 and self._last != UNSET:
            self._source.assume(GAPS)
        self._last = index
