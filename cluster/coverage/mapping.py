"""Reads which counters of a program belong to which places in its source.

The format is https://llvm.org/docs/CoverageMappingFormat.html. LLVM's own tools would have to match the user's
compiler, and be on each machine of a search.
"""

import hashlib
import posixpath
import struct
import zlib
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from functools import cached_property
from typing import Final, NamedTuple

from quorumquake.harness.system.version_numbers import version_numbers

MAP_SECTION: Final = "__llvm_covmap"

_VERSIONS: Final = (6, 7)  # LLVM 13 to 17, and since 18
_UNIT: Final = struct.Struct("<4xI4xI")  # the size of its file names, and the version minus one
_FUNCTION: Final = struct.Struct("<QIQQ")  # the hash of its name, the size of its regions, its hash, that of its unit
_RECORD: Final = struct.Struct("<QQq")  # the same two hashes, and the distance to its counters; more fields follow
_RAW_HEADER: Final = struct.Struct("<8sI4x8xQQQ")  # magic, version, records, padding after them, counters
_RAW_MAGIC: Final = b"\x81rforpl\xff"
_EXTRA_NUMBERS: Final = frozendict({
    4: 2,
    5: 2,
    6: 5,
})  # by the kind of a region: those of branches and conditions have more
_GAP: Final = 1 << 31

Sum = dict[int, int]  # a count: the factor of each counter that it needs


class UnreadableCounters(ValueError):
    """A program has counters, but they cannot be used. The text completes "because ..."."""


class Span(NamedTuple):
    """A piece of source. Lines and columns count from 1, columns in bytes; the last column is excluded."""

    line: int
    column: int
    end_line: int
    end_column: int


class Instance(NamedTuple):
    """A compiled function or closure. A generic one has an instance for each use.

    Attributes:
        regions: how often each piece runs. The sum is empty for code that is not linked, or that cannot be reached.
    """

    symbol: str
    path: str
    regions: dict[Span, Sum]


class _Numbers:
    """Reads numbers in LEB128."""

    def __init__(self, content: bytes) -> None:
        self._content = content
        self.at = 0

    def one(self) -> int:
        value = shift = 0
        while True:
            byte = self._content[self.at]
            self.at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    def some(self, count: int) -> list[int]:
        return [self.one() for _ in range(count)]

    def take(self, size: int) -> bytes:
        self.at += size
        return self._content[self.at - size : self.at]

    def packed(self) -> bytes:
        size, compressed = self.some(2)
        return zlib.decompress(self.take(compressed)) if compressed else self.take(size)


class CoverageMap:
    """The map of one program.

    Args:
        section: returns the content of a section of the program.
        sample: a ``.profraw`` file that the program has written.

    Attributes:
        counters_at: the position of the counters in each such file. Each has 8 bytes.
        counters: their number.
        paths: the source files of the project that have code, from the root of the project.
        rust: the version of the compiler; zeros if the program does not name it.

    Raises:
        UnreadableCounters: a format is not known.
    """

    def __init__(self, section: Callable[[str], bytes], sample: bytes) -> None:
        self._section = section
        self._units = dict(_units(section(MAP_SECTION)))
        self.paths = {path for paths in self._units.values() for path in paths if path}
        compiler = section(".comment").partition(b"rustc version ")[2]
        self.rust = version_numbers(compiler.decode("latin-1"))[:2] or (0, 0)
        # Only the first fields of the header and of a record are the same in all versions.
        records = section("__llvm_prf_data")
        magic, version, count, padding, self.counters = _RAW_HEADER.unpack_from(sample)
        records_at = sample.find(records[: _RECORD.size])
        self.counters_at = records_at + len(records) + padding
        has_all = self.counters * 8 == len(section("__llvm_prf_cnts")) <= len(sample) - self.counters_at
        if magic != _RAW_MAGIC or records_at < 0 or not count or len(records) % count or not has_all:
            raise UnreadableCounters(f"quorumquake cannot read its .profraw files, of version {version}")
        self._first_counters = _first_counters(records, count)

    def instances(self, paths: Collection[str]) -> Iterator[Instance]:
        """Yield the instances in these source files."""
        units = {key: files for key, files in self._units.items() if not set(files).isdisjoint(paths)}
        content = self._section("__llvm_covfun")
        at = 0
        while at + _FUNCTION.size <= len(content):
            name, size, function, unit = _FUNCTION.unpack_from(content, at)
            at += _FUNCTION.size
            if unit in units:
                numbers = _Numbers(content[at : at + size])
                files = [units[unit][index] for index in numbers.some(numbers.one())]
                if files and files[0] in paths:  # further files have the macros that it expands
                    regions = _regions(numbers, self._first_counters.get((name, function), ()))
                    if regions:
                        yield Instance(self._symbols.get(name, ""), files[0], regions)
            at = _aligned(at + size)

    @cached_property
    def _symbols(self) -> dict[int, str]:
        content = self._section("__llvm_prf_names")
        numbers = _Numbers(content)
        names: list[bytes] = []
        while numbers.at < len(content):
            if content[numbers.at]:
                names += numbers.packed().split(b"\x01")
            else:
                numbers.take(1)  # padding
        return {_hash(name): name.decode(errors="replace") for name in names}


def _first_counters(records: bytes, count: int) -> dict[tuple[int, int], list[int]]:
    """Return where the counters of each function begin. An inlined one has its own in each unit that calls it."""
    places = []
    for at in range(0, len(records), len(records) // count):
        name, function, distance = _RECORD.unpack_from(records, at)
        places.append((at + distance, name, function))
    first = min(places)[0]
    counters: dict[tuple[int, int], list[int]] = {}
    for place, name, function in set(places):
        counters.setdefault((name, function), []).append((place - first) // 8)
    return counters


def _hash(content: bytes) -> int:
    return int.from_bytes(hashlib.md5(content, usedforsecurity=False).digest()[:8], "little")


def _aligned(position: int) -> int:
    return position + -position % 8


def _units(content: bytes) -> Iterator[tuple[int, list[str]]]:
    """Yield the hash and the files of each unit of compilation. A file outside the project has an empty path."""
    units: dict[int, list[str]] = {}
    at = 0
    while at + _UNIT.size <= len(content):
        size, version = _UNIT.unpack_from(content, at)
        if version + 1 not in _VERSIONS:
            raise UnreadableCounters(f"quorumquake cannot read its coverage map, of version {version + 1}")
        numbers = _Numbers(encoded := content[at + _UNIT.size : at + _UNIT.size + size])
        count, names = numbers.one(), _Numbers(numbers.packed())
        units[_hash(encoded)] = [names.take(names.one()).decode(errors="replace") for _ in range(count)]
        at = _aligned(at + _UNIT.size + size)
    # The first name is the compiler's folder. Cargo gives relative paths only to the crates of the workspace.
    relative = Counter(folder for folder, *names in units.values() for name in names if not name.startswith("/"))
    root = max((names[0] for names in units.values()), key=relative.__getitem__)
    prefix = posixpath.normpath(posixpath.join("/", root)).rstrip("/") + "/"
    for key, (folder, *names) in units.items():
        whole = [posixpath.normpath(posixpath.join("/", folder, name)) for name in names]
        yield key, ["", *(path.removeprefix(prefix) if path.startswith(prefix) else "" for path in whole)]


def _regions(numbers: _Numbers, first_counters: Collection[int]) -> dict[Span, Sum]:
    """Read the regions of code in a function's own file. A function that is not linked has no ``first_counters``."""
    operands = [numbers.some(2) for _ in range(numbers.one())]
    known: dict[int, Sum] = {0: {}}
    regions: dict[Span, Sum] = {}
    line = 0
    for _ in range(numbers.one()):
        count = numbers.one()
        is_code = count == 0 or count & 3
        if not count & 7:
            numbers.some(_EXTRA_NUMBERS.get(count >> 3, 0))
        down, column, lines, end_column = numbers.some(4)
        line += down
        if is_code and not end_column & _GAP:
            own = _evaluate(count, operands, known)
            terms = {first + counter: factor for first in first_counters for counter, factor in own.items()}
            span = Span(line, column, line + lines, end_column)
            regions[span] = add(regions.get(span, {}), terms)
    return regions


def _evaluate(count: int, operands: list[list[int]], known: dict[int, Sum]) -> Sum:
    """Resolve an encoded count: a counter, a difference or a sum. Long functions nest them too deeply for recursion."""
    todo = [count]
    while todo:
        each = todo.pop()
        index, tag = divmod(each, 4)
        if each in known:
            continue
        if tag == 1:
            known[each] = {index: 1}
        elif missing := [operand for operand in operands[index] if operand not in known]:
            if len(todo) > 3 * len(operands):
                raise UnreadableCounters("its coverage map is damaged")
            todo += [each, *missing]
        else:
            left, right = operands[index]
            known[each] = add(known[left], known[right], -1 if tag == 2 else 1)
    return known[count]


def add(left: Sum, right: Sum, factor: int = 1) -> Sum:
    """Return ``left + factor * right``."""
    both = left | {counter: left.get(counter, 0) + factor * times for counter, times in right.items()}
    return {counter: times for counter, times in both.items() if times}
