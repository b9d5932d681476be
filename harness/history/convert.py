"""Converts a history to another format. Its memory does not grow with the history."""

import collections
import contextlib
import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.credentials import public_op
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import UNRECORDABLE, Op
from quorumquake.harness.history.compression import GzipWriter
from quorumquake.harness.history.edn_writer import edn_line
from quorumquake.harness.history.epoch_folder import all_entries
from quorumquake.harness.history.format import readable_line, validated
from quorumquake.harness.history.importers.detection import format_of, with_meaning
from quorumquake.harness.history.importers.loading import each_op
from quorumquake.harness.history.importers.names import Given
from quorumquake.harness.history.importers.translation import Translation
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.source import Source

STANDARD_OUTPUT: Final = "-"

_BUFFER: Final = 1 << 20  # bytes


def json_line(op: Op) -> bytes:
    """Return the operation as a line in the format of this harness."""
    return msgspec.json.encode(op) + b"\n"


_WRITERS: Final[frozendict[str, Callable[[Op], bytes]]] = frozendict({".jsonl": json_line, ".edn": edn_line})


def convert(source: Source, target: str, columns: Mapping[str, str] | None = None) -> None:
    """Write the history to a new file. The suffix of ``target`` decides the format.

    ``columns`` is the value of ``--columns``.

    An operation without a time gets that of the one before. Times that decrease stay, because they may matter.

    Raises:
        UsageError: the source is not a history, or the target exists, has an unknown suffix or cannot be written.
    """
    line_of = _writer(target)

    def write(read: Source) -> None:
        if isinstance(read, Translation):
            read.warnings += dict.fromkeys(f"{read.name} has other readings; {each.question}" for each in read.doubts)
        elif target == STANDARD_OUTPUT:  # what is printed cannot be taken back if the file is not plain
            collections.deque(each_op(read), 0)
        _write(_ops(read), read.name, target, line_of)

    with_meaning(write, source, Given(columns, is_literal=not columns))


def convert_run(run: RunFolder, target: str) -> None:
    """Write the entries of all epochs of a long run to one new file. The suffix of ``target`` decides the format."""
    _write(all_entries(run), str(run.path), target, _writer(target))


def _write(ops: Iterator[Op], name: str, target: str, line_of: Callable[[Op], bytes]) -> None:
    with _opened(target) as write:
        count = 0
        for op in ops:
            try:
                write(readable_line(line_of(public_op(op))))
            except UNRECORDABLE as error:
                raise UsageError(f"cannot write operation {op.index} of {name}: {error}") from None
            count += 1
        if not count:
            raise UsageError(f"{name} has no operations")


def _ops(source: Source) -> Iterator[Op]:
    """Yield the entries of the file with their own indices."""
    form = format_of(source)
    time = count = 0
    for block in validated(source, form.blocks(source)):
        for op, given in zip(block.ops, block.time.tolist(), strict=True):
            if source.implied is not None and source.implied[op.index]:
                continue
            time = time if given < 0 else given
            index = count
            ext = op.ext
            if form.foreign and ext and type(ext.get("index")) is int:
                index = ext.pop("index")
                ext = ext or None
            yield Op(index, time, op.process, op.type, op.f, op.value, op.error, op.node, ext)
            count += 1


def _writer(target: str) -> Callable[[Op], bytes]:
    if target == STANDARD_OUTPUT:
        return json_line
    suffix = Path(target.removesuffix(".gz")).suffix
    if suffix not in _WRITERS:
        known = ", ".join(f"{each}, {each}.gz" for each in _WRITERS)
        raise UsageError(f"{target} must end with {known}; use - for JSON lines on standard output")
    return _WRITERS[suffix]


@contextlib.contextmanager
def _opened(target: str) -> Iterator[Callable[[bytes], object]]:
    """Open a new file, and yield the function that writes to it. Delete the file if an error occurs."""
    if target == STANDARD_OUTPUT:
        yield sys.stdout.buffer.write
        sys.stdout.buffer.flush()
        return
    path = Path(target)
    try:
        file = path.open("xb", buffering=_BUFFER)
    except FileExistsError:
        raise UsageError(f"{target} exists already") from None
    except OSError as error:
        raise UsageError(f"cannot write {target}: {error.strerror}") from None
    try:
        with file:
            if target.endswith(".gz"):
                with contextlib.closing(GzipWriter(file)) as packed:
                    yield packed.write
            else:
                yield file.write
    except BaseException:
        path.unlink(missing_ok=True)
        raise
