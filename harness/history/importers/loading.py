"""Loads a history from a file of any known format."""

import copy
from collections.abc import Iterator, Sequence

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.format import JsonLines, validated
from quorumquake.harness.history.history import History, is_of_run, load_in_format
from quorumquake.harness.history.importers.detection import format_of, with_meaning
from quorumquake.harness.history.importers.faults import Span, spans_of
from quorumquake.harness.history.importers.names import Given
from quorumquake.harness.history.importers.records import Plain, Unusual
from quorumquake.harness.history.reader import OtherKind
from quorumquake.harness.history.source import Source


def load(source: Source, encoder: RowEncoder) -> History:
    """Load a history, and translate its file if necessary. Operations keep their names and values."""
    unused = copy.deepcopy(encoder)  # a file may turn out not to be plain when the encoder has seen a part of it
    given = Given(ignored=source.ignored_fields, is_literal=True)
    return with_meaning(lambda each: load_as_it_is(each, encoder if each is source else unused), source, given)


def load_as_it_is(source: Source, encoder: RowEncoder) -> History:
    """Load a history without translating it. Raise ``Unusual`` if it needs a translation, see ``with_meaning``."""
    form = JsonLines() if is_of_run(source) else format_of(source)
    try:
        return load_in_format(source, form, encoder)
    except OtherKind:
        if isinstance(form, Plain) and not form.is_literal:
            raise Unusual from None  # a later entry may have what this one lacks
        raise


def each_op(source: Source) -> Iterator[Op]:
    """Yield the operations, to detect the kind of a history. The file is read only as far as they are taken.

    Raises:
        UsageError: they are not a history, or there are none.
        Unusual: the file must be translated.
    """
    warnings = len(source.warnings)
    is_empty = True
    for block in validated(source, format_of(source).blocks(source)):
        del source.warnings[warnings:]  # ``read`` adds them again
        is_empty = False
        yield from block.ops
    del source.warnings[warnings:]
    if is_empty:
        raise UsageError(f"{source.name} has no operations")


def faults_in(ops: Sequence[Op], end: int) -> list[InjectedFault]:
    """Return the faults that the names of a nemesis's operations show. The history ends at ``end``, in ns."""
    return [_fault_of(span, end) for span in spans_of(ops).spans]


def _fault_of(span: Span, end: int) -> InjectedFault:
    last = span.end and (span.end.completion or span.end.invocation)
    return InjectedFault(
        kind=span.kind,
        start_ns=span.begin.invocation.time,
        end_ns=end if last is None else last.time,
        lasting=span.end is not span.begin,
        healed=last is not None,
        targets=span.targets,
        plan={},
        measured={},
        verified=False,
    )
