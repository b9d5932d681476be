"""Estimates the peak memory of checking or converting a history that has no run folder; see ``memory_estimate``."""

from collections.abc import Mapping
from typing import Final

from quorumquake.checkers.kind_detection import detect_kind
from quorumquake.harness.check.memory_estimate import OF_KINDS, SMALL, Cost, extent_of
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.importers.detection import with_meaning
from quorumquake.harness.history.importers.loading import each_op
from quorumquake.harness.history.importers.names import Given
from quorumquake.harness.history.source import Source

_HEAD: Final = 128 << 10  # bytes from which the kind is guessed
_ANY_KIND: Final = Cost(300, 100)  # like a set, whose first read may come late
_SPREADSHEET: Final = Cost(680, 8)  # the reader's, which has all rows in memory


def need_of_file(source: Source, kind: str | None, columns: Mapping[str, str] | None = None) -> float:
    """Estimate the bytes of memory to check a history without a run folder; 0 if it is small or not a history."""
    head = None if source.size < SMALL else _head(source, columns)
    if head is None:
        return 0
    try:
        cost = OF_KINDS.get(kind or detect_kind(each_op(head)).name, _ANY_KIND)
    except UsageError:  # the whole file may show its kind
        cost = _ANY_KIND
    extent = extent_of(source)
    return max(cost.of(extent), _SPREADSHEET.of(extent) if head.mapping else 0)


def need_of_conversion(source: Source, columns: Mapping[str, str] | None = None) -> float:
    """Estimate the bytes of memory that ``convert`` needs; 0 except for a large spreadsheet, which it loads whole."""
    head = None if source.size < SMALL else _head(source, columns)
    return _SPREADSHEET.of(extent_of(source)) if head and head.mapping else 0


def _head(source: Source, columns: Mapping[str, str] | None) -> Source | None:
    """Return the first lines as a history of their own, so that reading them leaves no warnings on ``source``."""
    text = source.read(0, _HEAD)
    head = Source.of(text[: text.rfind(b"\n")], source.name)  # without a line break, a record may be incomplete
    try:
        return with_meaning(_readable, head, Given(columns))
    except UsageError, OSError:  # the reader of the whole file reports it
        return None


def _readable(source: Source) -> Source:
    list(each_op(source))
    return source
