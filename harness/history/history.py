"""The history of a run for checkers and reports: columns over all operations, and each operation in full."""

import bisect
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec
import numpy as np
lazy import pandas as pd

from quorumquake.harness.core.arrays import Codes, Integers, Ints, Longs, Mask
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, NEMESIS_CODE, TYPES, Chunk, PlainEncoder
from quorumquake.harness.history.epoch_folder import is_of_long_run, open_history
from quorumquake.harness.history.format import Format, JsonLines, history_error
from quorumquake.harness.history.reader import read
from quorumquake.harness.history.recorder import MemoryRecorder
from quorumquake.harness.history.run_folder import COLUMNS, is_in_run
from quorumquake.harness.history.shallow import decode_shallow
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.results import Reading
lazy from quorumquake.harness.history.importers import loading

_READ_OPS: Final = 256  # operations to read from the file at once


class History:
    """The operations of a run in the order of time.

    Each invocation and each completion is one entry. Arrays have one element per entry, and those in ``rows`` have one
    element per row.

    Attributes:
        n: the number of entries.
        time: nanoseconds since the start of the run (int64); never decreases.
        times: the times in the file if they do decrease (int64), with -1 where it has none; otherwise None.
        named_clients: the number of each client that has a name in the file of another tool.
        process: the number of the process (int64); ``NEMESIS_CODE`` for the nemesis.
        type: 0 invoke, 1 ok, 2 fail, 3 info (int8).
        f: the name of the operation as a position in ``f_names`` (int32).
        f_names: the names of the operations.
        pair: the index of the completion of an invocation, and the reverse (int64); -1 if the operation is open.
        fields: the encoder's integers of each entry (int64), by name.
        rows: the encoder's integers of each row (int64), by name.
        row_start: the rows of entry ``i`` are ``row_start[i]:row_start[i + 1]`` (int64, n + 1 elements).
        warnings: problems of the file that do not prevent a check.
        reading: the format of the file, and what was assumed to read it.
        implied: whether the entry is an invocation that the file does not have (bool); its completion follows at once.
        attachments: for a run without a folder, the lines of the other files that its check needs, by name.
    """

    def __init__(self, source: Source, form: Format, chunks: list[Chunk], encoder: RowEncoder) -> None:
        """Build the history by joining the columns of ``chunks``, which cannot be used afterwards.

        Raises:
            UsageError: an invocation or completion does not match those before it.
        """
        self._source = source
        self._form = form
        self._start = chunks[0].header.start
        self.n = sum(chunk.header.ops for chunk in chunks)
        self.f_names, self.f = _join_f(chunks)
        self.type: Codes = np.concatenate([chunk.columns.pop("type") for chunk in chunks], dtype=np.int8)
        self.time = _join(chunks, "time")
        self.times: Longs | None = None
        self.named_clients = source.named_clients
        if form.foreign:
            given = self.time
            self.time = np.maximum.accumulate(np.maximum(given, 0))
            self.times = given if ((given >= 0) & (given < self.time)).any() else None
        self.process = _join(chunks, "process")
        self._span = _ends(chunks, "length")
        self.implied: Mask = np.zeros(self.n, bool) if source.implied is None else source.implied
        self.row_start = _ends(chunks, "rows")
        self.fields = {name: _join(chunks, f"field.{name}") for name in encoder.fields}
        self.rows = {name: _join(chunks, f"row.{name}") for name in encoder.row_fields}
        try:
            self.pair = pair_up(self.process, self.type, self.f, goes_on=type(form) is not JsonLines)
        except Unpaired as error:
            raise self.malformed(error.index, f"{self.f_names[self.f[error.index]]!a} {error}") from None
        self.attachments: dict[str, list[bytes]] = {}
        self.warnings = list(source.warnings)
        is_open = self.pair < 0
        if form.foreign or is_of_long_run(Path(source.name)):  # an epoch may end during a fault
            is_open &= self.process != NEMESIS_CODE
        count = int(np.count_nonzero(is_open))
        if count:
            were = "operation was" if count == 1 else "operations were"
            self.warnings.append(f"{count} {were} still open at the end; the outcome is unknown")
        operations = int(np.count_nonzero((self.type == INVOKE_CODE) & (self.process != NEMESIS_CODE)))
        self.reading = Reading(form.title, operations, list(source.assumed), list(source.needed), source.mapping)

    @staticmethod
    def load(path: str | Path | Source, encoder: RowEncoder | None = None) -> History:
        """Read a run folder or a file of any known format.

        All epochs of a long run together need as much memory as one history of that length. The folder of one epoch
        gives only its history.

        Args:
            path: the folder, the file, or an open file.
            encoder: makes the columns ``fields`` and ``rows``.

        Raises:
            UsageError: it is not a history.
        """
        encoder = encoder or PlainEncoder()
        source = path if isinstance(path, Source) else open_history(path)
        if is_of_run(source):
            return load_in_format(source, JsonLines(), encoder)
        return loading.load(source, encoder)

    @staticmethod
    def from_ops(ops: Iterable[Op], encoder: RowEncoder | None = None) -> History:
        """Create a history from operations, with the same checks as for a file. Their indices are ignored.

        Raises:
            UsageError: they are not a history.
        """
        encoder = encoder or PlainEncoder()
        lines = [msgspec.json.encode(op.replace(index=index)) + b"\n" for index, op in enumerate(ops)]
        source = Source.of(b"".join(lines), "these operations")
        form = JsonLines()
        return History(source, form, read(source, form, encoder), encoder)

    @staticmethod
    def recorded(recorder: MemoryRecorder) -> History:
        """Build a history from a closed ``MemoryRecorder``, which must have at least one operation."""
        source = Source.of(b"".join(recorder.lines), "the history")
        return History(source, JsonLines(), recorder.chunks, recorder.encoder)

    @property
    def source(self) -> Source:
        """The open file; ``load`` can read it again with another encoder."""
        return self._source

    def __len__(self) -> int:
        return self.n

    def op(self, index: int) -> Op:
        """Read an operation from the file."""
        if not 0 <= index < self.n:
            raise IndexError(f"no operation {index} in a history of {self.n}")
        return self._form.op(self._text(index), index)

    def number(self, position: int) -> int:
        """Return the index of an operation in its file. In a foreign file, index and position can differ."""
        if self._source.numbers is not None and 0 <= position < self.n:
            return int(self._source.numbers[position])
        if not self._form.foreign or not 0 <= position < self.n:
            return position
        given = (self.op(position).ext or {}).get("index")
        return given if type(given) is int else position

    def position(self, number: int) -> int | None:
        """Return where the operation is that has this index in its file; None if there is none."""
        if self._source.numbers is not None:
            return next(iter(np.flatnonzero(self._source.numbers == number).tolist()), None)
        place = bisect.bisect_left(range(self.n), number, key=self.number) if self._form.foreign else number
        return place if 0 <= place < self.n and self.number(place) == number else None

    def malformed(self, index: int, reason: str) -> UsageError:
        """Return the error for a history that is malformed because of the operation at ``index``."""
        at = int(self._start + self._span[index]) + self._form.lead(self._text(index))
        return history_error(self._source, at, reason)

    def _text(self, index: int) -> bytes:
        """Return the bytes of an operation."""
        start, end = self._span[index], self._span[index + 1]
        return self._source.read(int(self._start + start), int(self._start + end))

    def ops(self, kind: int | None = None) -> Iterator[Op]:
        """Read all operations from the file, or only those whose ``type`` has the code ``kind``."""
        for first in range(0, self.n, _READ_OPS):
            types = self.type[first : first + _READ_OPS]
            yield from self.ops_at(first + (np.arange(len(types)) if kind is None else np.flatnonzero(types == kind)))

    def ops_at(self, positions: Longs, *, shallow: bool = False) -> Iterator[Op]:
        """Read the operations at these positions. If they lie close together, that takes one read of the file.

        If ``shallow``, long arrays in their values may stay undecoded; see ``decode_shallow``.
        """
        if not len(positions) or np.ptp(positions) > 8 * len(positions):
            return map(self.op, positions.tolist())
        starts, ends = self._span[positions], self._span[positions + 1]
        first = int(starts.min())
        text = self._source.read(self._start + first, self._start + int(ends.max()))
        places = zip(positions.tolist(), (starts - first).tolist(), (ends - first).tolist(), strict=True)
        if shallow and type(self._form) is JsonLines:
            return (decode_shallow(text[start:end]) for _, start, end in places)
        return (self._form.op(text[start:end], position) for position, start, end in places)

    def nemesis_ops(self) -> list[Op]:
        """Read the operations of the nemesis from the file."""
        return [self.op(int(index)) for index in np.flatnonzero(self.process == NEMESIS_CODE)]

    def sha256(self) -> str:
        """Return the SHA-256 of the file in hex. It is the same for equal runs."""
        return self._source.sha256()

    def to_frame(self) -> pd.DataFrame:
        """Return the entries as a pandas table: time, process, type, f, pair and the fields of the encoder."""
        return pd.DataFrame(
            {
                "time": self.time,
                "process": self.process,
                "type": pd.Categorical.from_codes(self.type.tolist(), list(TYPES)),
                "f": pd.Categorical.from_codes(self.f.tolist(), self.f_names),
                "pair": self.pair,
                **self.fields,
            },
            index=pd.RangeIndex(self.n, name="index"),
        )


def load_in_format(source: Source, form: Format, encoder: RowEncoder) -> History:
    """Load a history whose format is known, with the cached columns beside the file if they fit."""
    file = Path(source.name)
    columns = file.parent / COLUMNS
    use_columns = columns.is_file() and not form.foreign and not file.is_dir()
    return History(source, form, read(source, form, encoder, columns if use_columns else None), encoder)


def is_of_run(source: Source) -> bool:
    """Return whether a history lies in a run folder, so that its format is certain."""
    file = Path(source.name)
    return source.numbers is None and (is_in_run(file) or is_of_long_run(file))


def _join(chunks: list[Chunk], name: str) -> Longs:
    return np.concatenate([chunk.columns.pop(name) for chunk in chunks], dtype=np.int64)


def _join_f(chunks: list[Chunk]) -> tuple[list[str], Ints]:
    """Merge the chunks' operation names into one list; return it, and each entry's position in that list."""
    codes: dict[str, int] = {}
    parts: list[Integers] = []
    for chunk in chunks:
        own = [codes.setdefault(name, len(codes)) for name in chunk.header.f_names]
        f = chunk.columns.pop("f")
        parts.append(f if own == list(range(len(own))) else np.array(own, np.int32)[f])
    return list(codes), np.concatenate(parts, dtype=np.int32)


def _ends(chunks: list[Chunk], name: str) -> Longs:
    """Return the running totals of a column, from 0."""
    totals = np.concatenate([[0], *(chunk.columns.pop(name) for chunk in chunks)], dtype=np.int64)
    return np.cumsum(totals, out=totals)


# Pairs of invocation and completion.


class Unpaired(ValueError):
    """The entry at ``index`` breaks the alternation of invocations and completions in its process."""

    def __init__(self, index: int, reason: str) -> None:
        super().__init__(reason)
        self.index = index


def pair_up(process: Integers, types: Integers, f: Integers, *, goes_on: bool = False) -> Longs:
    """Return for each entry the position of its completion or invocation; -1 if the operation is open.

    The nemesis can have several open operations, each with another ``f``, which therefore decides their pairs. If
    ``goes_on``, a process may go on after an ``info``, which none of this harness does.

    Raises:
        Unpaired: see ``pair_up_clients``; never for the nemesis.
    """
    pair = pair_up_clients(process, types, f, goes_on=goes_on)
    begun: dict[int, int] = {}
    nemesis = np.flatnonzero(process == NEMESIS_CODE)
    for index, what in zip(nemesis.tolist(), f[nemesis].tolist(), strict=True):
        first = begun.pop(what, None)
        if first is None:
            begun[what] = index
        else:
            pair[first] = index
            pair[index] = first
    return pair


def pair_up_clients(process: Integers, types: Integers, f: Integers, *, goes_on: bool = False) -> Longs:
    """Return for each client entry the position of its completion or invocation; -1 if it has none.

    Entries of the nemesis get -1. With ``goes_on``, a process may continue after an ``info``.

    Sorted by process and time, the entries of a process alternate between invocation and completion.

    Raises:
        Unpaired: the first completion without invocation, second open operation of a process, operation of a process
            after its ``info``, or completion with another ``f``.
    """
    pair = np.full(len(process), -1, np.int64)
    order, same = _by_process(process)
    kinds = types[order]
    begins = kinds == INVOKE_CODE
    begins_before = np.append(False, begins[:-1])[: len(order)] & same
    retired = np.append(False, kinds[:-1] == INFO_CODE)[: len(order)] & same & (not goes_on)
    at = np.flatnonzero(~begins & begins_before)
    second, first = order[at], order[at - 1]
    _refuse_first(
        (order[~begins & ~begins_before], "completes an operation that was never invoked"),
        (order[begins & begins_before], "is invoked while another operation of its process is open"),
        (order[begins & retired], "is invoked by a process that ended with an info"),
        (second[f[second] != f[first]], "completes an operation with another name"),
    )
    pair[second] = first
    pair[first] = second
    return pair


def _by_process(process: Integers) -> tuple[Integers, Mask]:
    """Return the clients' entries sorted by process, and for each whether the one before is of the same process."""
    if process.max(initial=0) < 1 << 15:
        process = process.astype(np.int16)  # which numpy sorts in linear time
    order = np.argsort(process, kind="stable")[np.count_nonzero(process == NEMESIS_CODE) :]
    in_order = process[order]
    same = np.zeros(len(order), bool)
    same[1:] = in_order[1:] == in_order[:-1]
    return order, same


def _refuse_first(*problems: tuple[Integers, str]) -> None:
    found = [(int(indices.min()), reason) for indices, reason in problems if len(indices)]
    if found:
        raise Unpaired(*min(found))
