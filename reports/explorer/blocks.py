"""The parts of a timeline that the browser unpacks only when the reader asks: operations, keys and logs."""

from __future__ import annotations

import base64
import functools
import operator
import zlib
from collections import defaultdict
from collections.abc import Container, Iterable, Sequence
from typing import Any, Final

import msgspec

from quorumquake.checkers.txn.columns import micro_op_name
from quorumquake.harness.core.op import Op, label_of
from quorumquake.harness.core.text import ELLIPSIS, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.reports.explorer.accesses import is_transaction
from quorumquake.reports.explorer.hits import Hits
from quorumquake.reports.explorer.lives import NO_WRITER, VersionHistory
from quorumquake.reports.node_logs import NodeLogs
from quorumquake.reports.operations import title_of

BLOCK_OPS: Final = 512
EXACT: Final = 1 << 53  # larger integers lose digits in a browser
_LENGTHS: Final = (4_000, 600, 160, 60, 24)  # characters of a value that is no integer
_FIELDS: Final = 30  # of one value
_KEYS: Final = 8  # that are listed for one operation
_VERSION_BYTES: Final = 200_000  # of JSON in one block
_LOG_SECONDS: Final = 900
_LOG_LINES: Final = 40  # of one node in one second


class TimelineEntry(msgspec.Struct, frozen=True):
    """An operation, with what the timeline has found out about it.

    Attributes:
        index: the number of its invocation in the file.
        keys: the numbers of its keys.
        trace: its trace id, or empty.
        exact: its times as text, if the timeline's own differ from them or cannot hold them.
        hits: the faults that hit it, if any.
    """

    invocation: Op
    last: Op
    index: int
    keys: list[int]
    trace: str
    exact: dict[str, str]
    hits: Hits | None


def pack(content: Any) -> str:
    """Return JSON, compressed and in base 64. No character of it means anything in HTML."""
    return base64.b64encode(zlib.compress(msgspec.json.encode(content))).decode()


class OperationBlocks:
    """Packs the details of operations, ``BLOCK_OPS`` in a block, and shortens their values as the room demands."""

    def __init__(self, operations: int, room: int, whole: Container[int]) -> None:
        """Prepare to compress the details of this many ``operations`` into ``room`` bytes of the HTML timeline.

        Long values may be shortened to fit, except for operations invoked at a history position in ``whole``.
        """
        self.blocks: list[str] = []
        self._share = room * 0.95 / max(operations, 1)
        self._left = room * 0.05
        self._whole = whole
        self._level = 0

    @property
    def shortened_to(self) -> int | None:
        """The number of characters to which values were cut to meet the size budget; None if that was not needed."""
        return _LENGTHS[self._level] if self._level else None

    def add(self, entries: Sequence[TimelineEntry]) -> None:
        """Pack the entries into a new block, and shorten their values until it fits into the room."""
        self._left += self._share * len(entries)
        while True:
            block = pack(self._describe(entries))
            if len(block) <= self._left or self._level == len(_LENGTHS) - 1:
                break
            self._level += 1
        self._left -= len(block)
        self.blocks.append(block)

    def _describe(self, entries: Sequence[TimelineEntry]) -> dict[str, Any]:
        """Return the details of the entries in columns, as an ``OperationBlock`` of types.d.ts.

        Columns compress to half the size of rows.
        """
        shapes: dict[tuple[str, ...], int] = {}
        shape_of: list[int] = []
        columns: defaultdict[str, list[int | str]] = defaultdict(list)
        errors: list[str] = []
        for entry in entries:
            limit = _LENGTHS[0 if entry.invocation.index in self._whole else self._level]
            fields = _fields(entry, limit)
            shape_of.append(shapes.setdefault(tuple(fields), len(shapes)))
            for name, value in fields.items():
                columns[name].append(value)
            errors.append("" if entry.last.error is None else printable(entry.last.error, max(limit, 200)))
        return {
            "labels": [label_of(entry.invocation, entry.index) for entry in entries],
            "titles": [_text(_title(entry.invocation), 80) for entry in entries],
            "errors": errors,
            "traces": [entry.trace for entry in entries],
            "hits": [entry.hits for entry in entries],
            "keyCounts": [len(entry.keys) for entry in entries],
            "keys": [entry.keys[:_KEYS] for entry in entries],
            "shapes": list(shapes),
            "shapeOf": shape_of,
            "columns": [(name, *_as_steps(values)) for name, values in columns.items()],
        }


def _title(op: Op) -> str:
    """Say what an invocation was to do: ``append 4 to 7, read 2``."""
    if not op.value or not is_transaction(op.value):
        return title_of(op)
    steps = ((micro_op_name(step), _text(step[1], 20), _text(step[2], 20)) for step in op.value[:12])
    return ", ".join(
        f"read {key}" if f == "r" else f"{'write' if f == 'w' else f} {value} to {key}" for f, key, value in steps
    )


def _fields(entry: TimelineEntry, limit: int) -> dict[str, int | str]:
    """Return an operation's details for display, by name: the items of its value and of ``ext``, and exact times.

    A value that is no dict has the name ``value``. Integers of up to 64 bits stay integers; all else becomes text of at
    most ``limit`` characters.
    """
    invocation = entry.invocation
    last = entry.last
    value = invocation.value if last.value is None else last.value
    if isinstance(value, dict):
        parts = invocation.value | value if isinstance(invocation.value, dict) else value
    else:
        parts = {} if value is None else {"value": value}
    fields: dict[str, int | str] = {**entry.exact}
    for source, more in (("value", parts), ("ext", (invocation.ext or {}) | (last.ext or {}))):
        for key, part in more.items() if len(more) <= _FIELDS else [(source, more)]:
            name = _name(key)
            shown = part if type(part) is int and part.bit_length() <= 64 else _text(part, limit)
            if fields.setdefault(name, shown) != shown:
                fields[f"{name} ({source})"] = shown
    return fields


@functools.lru_cache(maxsize=256)
def _name(key: Any) -> str:
    return printable(key, 40)


def _text(value: Any, limit: int) -> str:
    """Return a value as printable text of at most ``limit`` characters; a fast path for ``printable``."""
    try:
        text = value if type(value) is str else msgspec.json.encode(value).decode()
    except (msgspec.MsgspecError, TypeError, UnicodeEncodeError, RecursionError):
        return printable(value, limit)
    text = text if len(text) <= limit else text[: limit - 1] + ELLIPSIS
    return text if text.isprintable() else printable(text, limit)


def _as_steps(values: Sequence[int | str]) -> tuple[str, list[int | str]]:
    """Return the first integer as text, and the values with each integer as its difference to the one before.

    A browser adds these up exactly, whereas it would round a timestamp. A huge difference leaves the integer as text.
    """
    first = before = next((value for value in values if isinstance(value, int)), 0)
    steps: list[int | str] = []
    for value in values:
        if isinstance(value, int) and abs(value - before) < EXACT:
            steps.append(value - before)
            before = value
        else:
            steps.append(str(value))
    return str(first), steps


def pack_versions(histories: Iterable[VersionHistory]) -> tuple[list[str], list[int]]:
    """Compress the keys' version histories into text blocks; return these, and each block's first key number."""
    groups: list[list[msgspec.Raw]] = []
    firsts: list[int] = []
    size = _VERSION_BYTES
    for versions in histories:
        if size >= _VERSION_BYTES:
            groups.append([])
            firsts.append(versions.number)
            size = 0
        packed = msgspec.json.encode(_describe_versions(versions))
        groups[-1].append(msgspec.Raw(packed))
        size += len(packed)
    return [pack(group) for group in groups], firsts


def _describe_versions(versions: VersionHistory) -> list[Any]:
    """Return a key's versions for the timeline's script, as ``[order, texts, places, writers, readers]``.

    ``order`` says what the versions are sorted by; the other items have an entry per version. Writers and readers are
    differences between operation numbers, which compress better. See ``PackedLife`` in types.d.ts.
    """
    order, rows = versions.rows()
    writers: list[int | None] = []
    readers: list[list[int]] = []
    base = 0
    for row in rows:
        writers.append(None if row.writer == NO_WRITER else row.writer - base)
        base = base if row.writer == NO_WRITER else row.writer
        ops = sorted(set(row.readers))
        readers.append(list(map(operator.sub, ops, [base, *ops])))
    return [order, [row.text for row in rows], [row.place for row in rows], writers, readers]


def pack_logs(logs: NodeLogs | None, moments: Iterable[int], end: int, room: int) -> dict[int, str]:
    """Return the compressed log lines by second of the run, up to the time ``end`` (ns), in at most ``room`` bytes.

    The seconds around ``moments`` (ns) have priority. The result is empty without logs.
    """
    if logs is None:
        return {}
    near = [moment // SECOND + step for moment in moments for step in (0, -1, 1)]
    seconds = dict.fromkeys([*near, *range(min(end // SECOND + 1, _LOG_SECONDS))])
    blocks: dict[int, str] = {}
    for second in list(seconds)[:_LOG_SECONDS]:
        begin = second * SECOND
        nodes = logs.around(begin, begin + SECOND // 2, begin + SECOND - 1, _LOG_LINES)
        lines = [(line.time, printable(node.node, 40), line.text) for node in nodes for line in node.lines]
        block = pack({"lines": sorted(lines, key=lambda line: line[0]), "more": any(node.more for node in nodes)})
        if (room := room - len(block)) < 0:
            break
        blocks[second] = block
    return blocks
