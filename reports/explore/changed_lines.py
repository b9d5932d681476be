"""Which changed lines the rounds of a search have run."""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.text import escaped
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.harness.records.changed_code import ChangedCode, LineCounts, place

LCOV: Final = "changed-lines.lcov"  # in the folder of a search


class ChangedFunction(msgspec.Struct, frozen=True):
    """A changed function. ``lines`` says how often each of its executable changed lines ran."""

    name: str
    path: str
    line: int
    calls: int
    lines: dict[int, int]

    @property
    def has_run(self) -> bool:
        """Whether a store has entered the function, even if it returned before the changed lines."""
        return bool(self.calls or any(self.lines.values()))


class ChangedLines(msgspec.Struct, frozen=True):
    """What the rounds of a search have run of its diff.

    Attributes:
        executable: how many changed lines of the server are executable.
        ran: how many of these lines ran.
        functions: the changed functions; none if no counters were collected.
        why_unmeasured: completes "not measured, because ..."; empty if counters were collected, or none were needed.
        lost: how many stores or whole rounds gave no counters. Lines without a count may have run there.
        without_counters: the changed files that are in the build, but whose crates have no counters.
    """

    executable: int = 0
    ran: int = 0
    functions: tuple[ChangedFunction, ...] = ()
    why_unmeasured: str = ""
    lost: int = 0
    without_counters: tuple[str, ...] = ()

    @property
    def is_untested(self) -> bool:
        """Whether the diff has executable lines, and none is known to have run."""
        return self.executable > 0 and not self.ran

    @property
    def is_unmeasured(self) -> bool:
        """Whether no counter covers any changed line, although the diff may change code of the server."""
        return bool(self.why_unmeasured or (self.without_counters and not self.executable))

    @property
    def not_run(self) -> list[ChangedFunction]:
        """The changed functions that no collected counter has seen. They never ran, unless counters were ``lost``."""
        return [function for function in self.functions if not function.has_run]


def changed_lines(code: ChangedCode, rounds: Iterable[LineCounts | None]) -> ChangedLines:
    """Add up the counts of all rounds. None stands for a round whose counts are not known."""
    lines: Counter[str] = Counter()
    calls: Counter[str] = Counter()
    stores = lost = 0
    for counts in rounds:
        lost += counts.lost if counts else 1
        if counts:
            lines.update(counts.lines)
            calls.update(counts.calls)
            stores += counts.stores
    places = {place(function.path, line.number) for function in code.functions for line in function.lines}
    if not places:
        return ChangedLines(why_unmeasured=code.why_unmeasured, without_counters=code.without_counters)
    if not stores:
        return ChangedLines(
            len(places), 0, (), "no round with a verdict gave its counters", lost, code.without_counters
        )
    functions = tuple(
        ChangedFunction(
            function.name,
            function.path,
            function.line,
            calls[place(function.path, function.line)],
            {line.number: lines[place(function.path, line.number)] for line in function.lines},
        )
        for function in code.functions
    )
    return ChangedLines(len(places), len(places & lines.keys()), functions, "", lost, code.without_counters)


def write_lcov(changed: ChangedLines, folder: Path) -> Path | None:
    """Write the changed lines and functions into the folder of a search, and return the file; None if there are none.

    Raises:
        EnvironmentFailure: the file cannot be written.
    """
    if not changed.functions:
        return None
    write_whole(folder / LCOV, "".join(f"{escaped(line)}\n" for line in _lcov_lines(changed)).encode())
    return folder / LCOV


def _lcov_lines(changed: ChangedLines) -> Iterator[str]:
    for path, group in groupby(changed.functions, lambda function: function.path):
        functions = list(group)
        names = Counter(function.name for function in functions)
        named = {  # lcov merges functions of the same name
            f"{function.name}@{function.line}" if names[function.name] > 1 else function.name: function
            for function in functions
        }
        lines = {number: times for function in functions for number, times in function.lines.items()}
        yield f"SF:{path}"
        yield from (f"FN:{function.line},{name}" for name, function in named.items())
        yield from (f"FNDA:{max(function.calls, int(function.has_run))},{name}" for name, function in named.items())
        yield f"FNF:{len(named)}"
        yield f"FNH:{sum(function.has_run for function in named.values())}"
        yield from (f"DA:{number},{times}" for number, times in sorted(lines.items()))
        yield f"LF:{len(lines)}"
        yield f"LH:{sum(map(bool, lines.values()))}"
        yield "end_of_record"
