"""Detects a diff that does not lead to the source of a program.

A program has no text, but the line and column at which each piece of its code begins and ends. In the right source,
these lie at the edges of words and signs. In another one, most lie in the middle of a word or outside the code.
"""

import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from quorumquake.cluster.coverage.mapping import Instance, Span
from quorumquake.cluster.coverage.rust_names import rust_name
from quorumquake.harness.records.diffs import ChangedFile

_TIGHT_SINCE: Final = (1, 95)  # older compilers, such as 1.76, may count the space around a piece as part of it
_TWO_LETTERS: Final = re.compile(r"\w\w")
_SIGNATURE: Final = re.compile(r"(?:pub(?:\([^)]*\))? |default |const |async |unsafe |extern \S+ )*fn (?:r#)?(\w+)")


class Fit(NamedTuple):
    """How many positions could be compared with the diff, and the lines in which they contradict it."""

    compared: int
    wrong: list[int]


def fit_of(file: ChangedFile, instances: Collection[Instance], rust: tuple[int, ...]) -> Fit:
    """Compare the instances of a source file with the new side of a diff. ``rust`` is the version of the compiler."""
    starts = {(min(each.regions), each.symbol) for each in instances}
    spans = {span for each in instances for span in each.regions}
    results = [result for span in spans for result in _compare_edges(file, span, is_tight=rust >= _TIGHT_SINCE)]
    results += [(span.line, False) for span, symbol in starts if _has_other_name(file, span, symbol)]
    if (length := _length(file)) is not None:
        results += [(span.end_line, False) for span in spans if span.end_line > length]
    return Fit(len(results), sorted({line for line, fits in results if not fits}))


def _length(file: ChangedFile) -> int | None:
    """Return the number of lines of the new file, if the diff shows its end: no context follows the last edit."""
    if file.is_deleted:
        return 0
    has_context = len(file.lines) > len(file.added)
    after = file.edits[-1].line + file.edits[-1].added
    return after - 1 if has_context and after not in file.lines else None


def _compare_edges(file: ChangedFile, span: Span, *, is_tight: bool) -> Iterator[tuple[int, bool]]:
    # The compiler marks a branch without code by the last character before it, which may end a word.
    is_mark = span.line == span.end_line and span.end_column - span.column <= 1
    edges = [(span.line, span.column, 0)] * (not is_mark) + [(span.end_line, span.end_column, -1)]
    for line, column, inward in edges:
        text = file.lines.get(line)
        if text is None or not text.isascii():  # compilers differ in how they count other characters
            continue
        if is_tight:
            yield line, _is_edge(text, column - 1, inward)
        elif not is_mark:
            yield line, _is_edge(text, column - 1, 0) or _is_edge(text, column - 1, -1)


def _is_edge(text: str, at: int, inward: int) -> bool:
    """Return whether code can begin (``inward`` is 0) or end (-1) before the character at this index."""
    is_on_code = 0 <= at + inward < len(text) and not text[at + inward].isspace()
    splits_word = at > 0 and _TWO_LETTERS.match(text, at - 1)
    return is_on_code and not splits_word and not text.lstrip().startswith("//")


def _has_other_name(file: ChangedFile, start: Span, symbol: str) -> bool:
    written = _SIGNATURE.match(file.lines.get(start.line, ""), start.column - 1)
    name = written and written[1].isascii() and rust_name(symbol)
    return bool(written and name and not name.is_closure and name.function != written[1])
