"""The debug sections of an ELF program: how large they become in memory, and how to hide them from its backtraces.

Rust's crate ``backtrace`` finds these sections by name, and inflates the compressed ones onto the heap of each process.
Without them it takes the names of functions from the symbol table.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from typing import IO, Final, NamedTuple

_MAGIC: Final = b"\x7fELF\x02\x01"  # 64 bits, little endian: x86-64 and arm64
_FILE_HEADER: Final = struct.Struct("<40xQ10xHHH")  # of the section headers: offset, size, number, that of the names
_SECTION: Final = struct.Struct("<I4xQ8xQQ24x")  # name, flags, offset, size
_GNU_HEADER: Final = struct.Struct(">4sQ")  # of a .zdebug section: ZLIB, inflated size
_STANDARD_HEADER: Final = struct.Struct("<8xQ")  # of a section with SHF_COMPRESSED: inflated size
_SHF_COMPRESSED: Final = 0x800
_MOST_NAMES: Final = 1 << 24  # bytes

_DEBUG: Final = re.compile(rb"\.z?(debug)_(\w*)")
_HIDDEN: Final = b"nodbg"  # as long as "debug", so that nothing in the file moves
_NEVER_LOADED: Final = (b"frame", b"gdb_scripts", b"pubnames", b"pubtypes", b"gnu_pubnames", b"gnu_pubtypes")


class UnreadableProgram(ValueError):
    """A file is no 64-bit ELF program, or is damaged."""


class _Section(NamedTuple):
    word_at: int  # the position of "debug" in its name
    inflated: int  # bytes


class ElfProgram:
    """A program that fills ``size`` bytes of a file from ``start`` on. Only its headers are read.

    Raises:
        UnreadableProgram: it is none.
    """

    def __init__(self, file: IO[bytes], start: int, size: int) -> None:
        self._file = file
        self._start = start
        self._size = size
        self._places: dict[bytes, tuple[int, int]] = {}  # the offset and the size of each section
        self._sections = list(self._find_debug_sections())

    @property
    def inflated_size(self) -> int:
        """The bytes that a process allocates for its first backtrace. It maps uncompressed sections for free."""
        return sum(each.inflated for each in self._sections)

    def section(self, name: str) -> bytes:
        """Return the content of a section; empty if the program has no such section."""
        return self._read(*self._places.get(name.encode(), (0, 0)))

    def hide_debug_sections(self) -> None:
        """Rename all debug sections in the file. The code, the symbols and the build id stay the same."""
        for each in self._sections:
            self._file.seek(self._start + each.word_at)
            self._file.write(_HIDDEN)

    def _find_debug_sections(self) -> Iterator[_Section]:
        if self._read(0, len(_MAGIC)) != _MAGIC:
            raise UnreadableProgram("it is no 64-bit ELF file")
        table_at, entry_size, count, of_names = _FILE_HEADER.unpack(self._read(0, _FILE_HEADER.size))
        if not table_at:
            return
        if entry_size != _SECTION.size or of_names >= count:
            raise UnreadableProgram("its table of sections is unusual")
        table = list(_SECTION.iter_unpack(self._read(table_at, count * entry_size)))
        _, _, names_at, names_size = table[of_names]
        names = self._read(names_at, min(names_size, _MOST_NAMES))
        for name_at, flags, offset, size in table:
            self._places[names[name_at : names.find(b"\0", name_at)]] = offset, size
            if name := _DEBUG.match(names, name_at):
                inflated = 0 if name[2] in _NEVER_LOADED else self._inflated(name[0], flags, offset)
                yield _Section(names_at + name.start(1), inflated)

    def _inflated(self, name: bytes, flags: int, offset: int) -> int:
        if flags & _SHF_COMPRESSED:
            return _STANDARD_HEADER.unpack(self._read(offset, _STANDARD_HEADER.size))[0]
        if name.startswith(b".zdebug"):
            mark, size = _GNU_HEADER.unpack(self._read(offset, _GNU_HEADER.size))
            return size if mark == b"ZLIB" else 0
        return 0

    def _read(self, offset: int, size: int) -> bytes:
        if offset + size <= self._size:
            self._file.seek(self._start + offset)
            if len(content := self._file.read(size)) == size:
                return content
        raise UnreadableProgram("it is cut short")
