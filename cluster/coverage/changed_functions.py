"""Chooses the executable lines of a diff, and the functions to which they belong.

A deletion, or a line without a counter, counts its executable neighbours. Closures and generic instances belong to
their function.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Final

from quorumquake.cluster.coverage.fit import fit_of
from quorumquake.cluster.coverage.mapping import CoverageMap, Instance, Span, Sum, add
from quorumquake.cluster.coverage.rust_names import RustName, rust_name
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.changed_code import CodeFunction, CodeLine, place
from quorumquake.harness.records.diffs import ChangedFile, Diff, Edit

_COMMENT: Final = re.compile(r"\s*(//.*|/\*((?!\*/).)*(\*/)?|\*/|\*( .*)?(?<![;,)])|)\s*")
_BRACKETS: Final = re.compile(r"[\s(){}\[\];,]*(//.*)?")
_ATTRIBUTE: Final = re.compile(r"\s*#!?\[.*\]\s*")
_LEAST_PROOF: Final = 4  # positions that must fit before a file of another path counts as the same


@dataclass
class _Function:
    """All instances of a function and of its closures. It has only the regions that can run."""

    name: RustName
    start: Span
    regions: dict[Span, Sum] = field(default_factory=dict)

    @cached_property
    def end_line(self) -> int:
        return max(span.end_line for span in self.regions)

    @cached_property
    def lines(self) -> dict[int, list[Sum]]:
        """The counts of each line: of the regions that begin in it, and of the innermost one that continues in it."""
        continued = {
            line: self.regions[span]
            for span in sorted(self.regions)
            for line in range(span.line + 1, span.end_line + 1)
        }
        lines = defaultdict(list, {line: [count] for line, count in continued.items()})
        for span, count in self.regions.items():
            if count not in lines[span.line]:
                lines[span.line].append(count)
        return dict(lines)


def changed_functions(diff: Diff, program: CoverageMap, image: str) -> tuple[CodeFunction, ...]:
    """Return the functions of a program that a diff has changed, with their executable changed lines.

    Raises:
        UsageError: the program was built from another source.
    """
    candidates = {file.path: _candidates(file.path, program.paths) for file in diff.files if file.edits}
    instances: dict[str, list[Instance]] = defaultdict(list)
    for instance in program.instances({path for paths in candidates.values() for path in paths}):
        instances[instance.path].append(instance)
    found: list[CodeFunction] = []
    for file in diff.files:
        for path in candidates.get(file.path, ()):
            fit = fit_of(file, instances[path], program.rust)
            if fit.wrong and path == file.path:
                raise UsageError(
                    f"the diff {diff.name} does not fit {image}, which has other code at "
                    f"{printable(place(path, fit.wrong[0]))}: give the diff from the base to the source of this build"
                )
            if path == file.path or (not fit.wrong and fit.compared >= _LEAST_PROOF):
                found += _changed_in(file, path, list(_joined(instances[path])))
                break
    return tuple(found)


def _candidates(path: str, sources: Collection[str]) -> list[str]:
    """Return the sources that a path may mean. A diff that was made in another folder has longer or shorter paths."""
    if path in sources:
        return [path]
    return sorted(each for each in sources if each.endswith(f"/{path}") or path.endswith(f"/{each}"))


def crates_without_counters(diff: Diff, program: CoverageMap, constants: bytes) -> tuple[str, ...]:
    """Return the changed files whose crates have no counters, although ``constants`` names them, as panics do."""
    counted = {_crate(path) for path in program.paths}
    others = [path for path in diff.paths if path.endswith(".rs") and _crate(path) not in {None, *counted}]
    return tuple(path for path in others if path.encode() in constants)


def _crate(path: str) -> str | None:
    folder, source, _ = f"/{path}".partition("/src/")
    return folder if source else None


def _joined(instances: Iterable[Instance]) -> Iterator[_Function]:
    """Join the instances that begin at one place, and each closure with the function around it."""
    functions: dict[Span, _Function] = {}
    latest: dict[str, _Function] = {}  # by name
    named = [(min(each.regions), rust_name(each.symbol) or RustName(each.symbol), each) for each in instances]
    for start, name, instance in sorted(named, key=lambda each: (each[0], each[1].is_closure, each[1])):
        if not any(instance.regions.values()):
            continue
        function = (name.is_closure and latest.get(name.function)) or functions.setdefault(
            start, _Function(name, start)
        )
        if not name.is_closure:
            latest[name.function] = function
        for span, count in instance.regions.items():
            if count:
                function.regions[span] = add(function.regions.get(span, {}), count)
    yield from functions.values()


def _changed_in(file: ChangedFile, path: str, functions: Sequence[_Function]) -> Iterator[CodeFunction]:
    executable = {line for function in functions for line in function.lines if _is_code(file.lines.get(line))}
    chosen: set[int] = set()
    for edit in file.edits:
        own = executable.intersection(range(edit.line, edit.line + edit.added))
        chosen |= own or _neighbours(file, edit, functions, executable)
    for function in functions:
        if numbers := sorted(chosen.intersection(function.lines)):
            lines = tuple(CodeLine(number, tuple(function.lines[number])) for number in numbers)
            calls = function.regions[min(function.regions)]
            yield CodeFunction(str(function.name), path, function.start.line, calls, lines)


def _is_code(text: str | None) -> bool:
    """Return whether a line within a region has more than comments and brackets. The diff may not show it."""
    return text is None or not (_COMMENT.fullmatch(text) or _BRACKETS.fullmatch(text) or _ATTRIBUTE.fullmatch(text))


def _neighbours(file: ChangedFile, edit: Edit, functions: Sequence[_Function], executable: set[int]) -> set[int]:
    """Return the executable lines before and after an edit that has none itself, within the function around it.

    Besides deletions, these are lines without a counter of their own, such as the arguments of a macro.
    """
    after = edit.line + edit.added
    added = [file.lines[number] for number in range(edit.line, after)]
    old, new = _statements(edit.removed), _statements(added)
    around = [each for each in functions if each.start.line < edit.line and after <= each.end_line]
    # Code under a condition has no counter only if this build lacks it.
    firsts = [file.lines.get(edit.line - 1, "").strip(), *(() if old else new[:1])]
    if old == new or not around or (new and any(text.startswith("#[cfg(") for text in firsts)):
        return set()
    lines = executable.intersection(max(around, key=lambda each: each.start).lines)
    nearest = (max((n for n in lines if n < edit.line), default=0), min((n for n in lines if n >= after), default=0))
    return set(filter(None, nearest))


def _statements(lines: Iterable[str]) -> list[str]:
    """Return the lines without comments, indentation, and attributes that only address lints."""
    kept = [text.strip() for text in lines if not _COMMENT.fullmatch(text)]
    return [text for text in kept if not text.startswith(("#[allow(", "#[expect("))]
