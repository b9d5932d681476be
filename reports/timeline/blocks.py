"""The parts of a timeline that the browser unpacks only when the reader asks: operations, keys and logs."""

import base64
import itertools
import operator
import zlib
from collections import defaultdict
from collections.abc import Collection, Container, Iterable, Sequence
from typing import Any, Final, cast

import msgspec

from quorumquake.harness.core.op import Op, label_of
from quorumquake.harness.core.text import ELLIPSIS, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.timeline.accesses import steps_of
from quorumquake.reports.timeline.hits import Hits
from quorumquake.reports.timeline.lives import NO_WRITER, VersionHistory
from quorumquake.reports.words.operations import title_of

BLOCK_OPS: Final = 512
EXACT: Final = 1 << 53  # larger integers lose digits in a browser
_LENGTHS: Final = (4_000, 600, 160, 60, 24)  # characters of a value that is no integer
_COMPRESSION: Final = 4  # the default level of zlib takes twice as long, and saves few bytes
_FIELDS: Final = 30  # of one value
_NAME: Final = 40  # characters of the name of a field
_ERROR: Final = 200  # characters of an error that are always kept
_KEYS: Final = 8  # the most keys that are listed for one operation
_VERSION_BYTES: Final = 200_000  # of JSON in one block
_encode: Final = msgspec.json.Encoder().encode
_LOG_SECONDS: Final = 900
_LOG_LINES: Final = 40  # of one node in one second


class TimelineEntry(msgspec.Struct, frozen=True):
    """An operation, with what the timeline has found out about it.

    Attributes:
        index: the number of its invocation in the file.
        trace: its trace id, or empty.
        exact: its recorded times as text, if the clock of the timeline cannot show them exactly.
        hits: the faults that hit it, if any.
    """

    invocation: Op
    last: Op
    index: int
    trace: str
    exact: dict[str, str]
    hits: Hits | None


def pack(content: Any) -> str:
    """Return JSON, compressed and in base 64. No character of it means anything in HTML."""
    return base64.b64encode(zlib.compress(msgspec.json.encode(content), _COMPRESSION)).decode()


class _Row(msgspec.Struct, gc=False):
    """The details of an operation. ``names`` and ``values`` are its fields; a value is an integer or a text."""

    label: str
    title: str
    error: str
    trace: str
    hits: Hits | None
    names: tuple[Any, ...]
    values: list[int | str]
    is_whole: bool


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
        self._rows: list[_Row] = []

    @property
    def shortened_to(self) -> int | None:
        """The number of characters to which values were cut to meet the size budget; None if that was not needed."""
        return _LENGTHS[self._level] if self._level else None

    def add(self, entry: TimelineEntry) -> None:
        """Add an operation to the current block."""
        is_whole = entry.invocation.index in self._whole
        limit = _LENGTHS[0 if is_whole else self._level]
        fields = _fields(entry)
        label, title = label_of(entry.invocation, entry.index), _text(_title(entry.invocation), 80)
        error = "" if entry.last.error is None else printable(entry.last.error, max(limit, _ERROR))
        values = _shortened(fields.values(), limit)
        self._rows.append(_Row(label, title, error, entry.trace, entry.hits, (*fields,), values, is_whole))

    def end_block(self) -> None:
        """Pack the current block, and shorten its values until it fits into the room."""
        rows, self._rows = self._rows, []
        self._left += self._share * len(rows)
        while len(block := pack(_in_columns(rows))) > self._left and self._level < len(_LENGTHS) - 1:
            self._level += 1
            for row in rows:
                if not row.is_whole:
                    row.values = _shortened(row.values, _LENGTHS[self._level])
                    row.error = _text(row.error, max(_LENGTHS[self._level], _ERROR))
        self._left -= len(block)
        self.blocks.append(block)


def _in_columns(rows: Sequence[_Row]) -> dict[str, Any]:
    """Return the rows as an ``OperationBlock`` of types.d.ts. Columns compress to half the size of rows."""
    shapes: dict[tuple[Any, ...], int] = {}
    shape_of = [shapes.setdefault(row.names, len(shapes)) for row in rows]
    names = [[printable(name, _NAME) for name in shape] for shape in shapes]
    columns: defaultdict[str, list[int | str]] = defaultdict(list)
    for row, shape in zip(rows, shape_of, strict=True):
        for at, name in enumerate(names[shape]):
            columns[name].append(row.values[at])
    return {
        "labels": [row.label for row in rows],
        "titles": [row.title for row in rows],
        "errors": [row.error for row in rows],
        "traces": [row.trace for row in rows],
        "hits": [row.hits for row in rows],
        "shapes": names,
        "shapeOf": shape_of,
        "columns": [(name, *_as_steps(values)) for name, values in columns.items()],
    }


def _shortened(values: Iterable[Any], limit: int) -> list[int | str]:
    """Keep integers of up to 64 bits, and turn all else into text of at most ``limit`` characters."""
    return [value if type(value) is int and value.bit_length() <= 64 else _text(value, limit) for value in values]


def _title(op: Op) -> str:
    """Describe an invocation in a few words: ``append 4 to 7, read 2``."""
    steps = steps_of(op.value)
    if not steps:
        return title_of(op)
    phrases: list[str] = []
    for f, key, value in steps[:12]:
        action = "read" if f == "r" else f"{'write' if f == 'w' else f} {_word(value)} to"
        phrases.append(f"{action} {_word(key)}")
    return ", ".join(phrases)


def _word(value: Any) -> int | str:
    """Return a key or a value for a title. Most are small integers, which need no check."""
    return value if type(value) is int and value.bit_length() < 64 else _text(value, 20)


def _fields(entry: TimelineEntry) -> dict[Any, Any]:
    """Return an operation's details for display, by name: the items of its value and of ``ext``, and exact times.

    A value that is no dict has the name ``value``.
    """
    invocation = entry.invocation
    last = entry.last
    value = invocation.value if last.value is None else last.value
    if isinstance(value, dict):
        parts = invocation.value | value if isinstance(invocation.value, dict) else value
    else:
        parts = {} if value is None else {"value": value}
    fields = entry.exact | (parts if len(parts) <= _FIELDS else {"value": parts})
    ext = (invocation.ext or {}) | (last.ext or {})
    for name, part in ext.items() if len(ext) <= _FIELDS else [("ext", ext)]:
        if name not in fields:
            fields[name] = part
        elif fields[name] != part:
            fields[f"{name} (ext)"] = part
    return fields


def _text(value: Any, limit: int) -> str:
    """Return a value as printable text of at most ``limit`` characters; a fast path for ``printable``."""
    try:
        text = value if type(value) is str else _encode(value).decode()
    except msgspec.MsgspecError, TypeError, UnicodeEncodeError, RecursionError:
        return printable(value, limit)
    text = text if len(text) <= limit else text[: limit - 1] + ELLIPSIS
    return text if text.isprintable() else printable(text, limit)


def _as_steps(values: Sequence[int | str]) -> tuple[str, list[int | str]]:
    """Return the first integer as text, and the values with each integer as its difference to the one before.

    A browser adds these up exactly, whereas it would round a timestamp. A huge difference leaves the integer as text.
    """
    if int not in map(type, values):
        return "0", list(values)
    if str not in map(type, values):
        integers = cast("Sequence[int]", values)
        if max(integers) - min(integers) < EXACT:
            return str(integers[0]), [0, *map(operator.sub, integers[1:], integers)]
    first = before = next(value for value in values if isinstance(value, int))
    steps: list[int | str] = []
    for value in values:
        if isinstance(value, int) and abs(value - before) < EXACT:
            steps.append(value - before)
            before = value
        else:
            steps.append(str(value))
    return str(first), steps


def pack_keys(keys: Sequence[Collection[int]]) -> str:
    """Compress the key numbers of each operation of one block, as a ``KeyBlock`` of types.d.ts."""
    return pack({
        "keyCounts": list(map(len, keys)),
        "keys": [list(itertools.islice(op_keys, _KEYS)) for op_keys in keys],
    })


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
        steps: list[int] = []
        before = base
        for op in sorted(set(row.readers)) if len(row.readers) > 1 else row.readers:
            steps.append(op - before)
            before = op
        readers.append(steps)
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
