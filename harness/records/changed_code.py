"""The executable part of a diff in one build, and how often it ran in one round."""

import msgspec


class CodeLine(msgspec.Struct, frozen=True):
    """An executable line that a diff has changed, or that is next to a deletion.

    Attributes:
        sums: for each piece of the line, the factor of each counter in its count. The largest count is the line's.
    """

    number: int
    sums: tuple[dict[int, int], ...]


class CodeFunction(msgspec.Struct, frozen=True):
    """A function with such lines, joined with its closures and its generic instances.

    Attributes:
        line: where it begins.
        calls: the factor of each counter in the number of its calls.
    """

    name: str
    path: str
    line: int
    calls: dict[int, int]
    lines: tuple[CodeLine, ...]


class CounterFile(msgspec.Struct, frozen=True):
    """The file that a build writes. Its name has a hash of the build; ``count`` counters begin at the byte ``at``."""

    name: str
    at: int
    count: int


class ChangedCode(msgspec.Struct, frozen=True):
    """What a search can measure of a diff in the stores of ``image``.

    Attributes:
        why_unmeasured: completes "not measured, because ..."; empty if the build has usable counters.
        without_counters: the changed files that are in the build, but whose crates have no counters.
    """

    image: str
    functions: tuple[CodeFunction, ...] = ()
    file: CounterFile | None = None
    why_unmeasured: str = ""
    without_counters: tuple[str, ...] = ()


class LineCounts(msgspec.Struct, omit_defaults=True):
    """How often the changed code ran in the stores of one round. The keys come from ``place``; zeros are left out.

    Attributes:
        stores: from how many stores the counters were collected.
        lost: from how many they could not be collected.
    """

    lines: dict[str, int] = {}
    calls: dict[str, int] = {}
    stores: int = 0
    lost: int = 0


def place(path: str, line: int) -> str:
    """Name a line as editors and compilers do."""
    return f"{path}:{line}"
