"""The debug sections of an ELF program: how large they become in memory, and how to hide them from its backtraces.

Rust's crate ``backtrace`` finds these sections by name, and inflates the compressed ones onto the heap of each process.
Without them it takes the names of functions from the symbol table.
"""

import re
from typing import IO, Final

from elftools.elf.elffile import ELFFile
from elftools.elf.sections import Section

_DEBUG: Final = re.compile(r"\.z?(debug)_(\w*)")
_HIDDEN: Final = b"nodbg"  # as long as "debug", so that nothing in the file moves
_NEVER_LOADED: Final = ("frame", "gdb_scripts", "pubnames", "pubtypes", "gnu_pubnames", "gnu_pubtypes")


class UnreadableProgram(ValueError):
    """A file is no ELF program, or is damaged."""


class ElfProgram:
    """A program, of which only the headers are read. Raises UnreadableProgram.

    Attributes:
        inflated_size: the bytes that a process allocates for its first backtrace. It maps other sections for free.
    """

    def __init__(self, file: IO[bytes]) -> None:
        try:
            self._elf = ELFFile(file)
            sections = list(self._elf.iter_sections())
            self._debug = [(part, name) for part in sections if (name := _DEBUG.match(part.name))]
            self.inflated_size = sum(_inflated(part) for part, name in self._debug if name[2] not in _NEVER_LOADED)
        except Exception as error:  # pyelftools raises many types for a damaged file
            raise UnreadableProgram(f"it is no whole ELF file: {error}") from error
        ends = (part["sh_offset"] + part["sh_size"] for part in sections if part["sh_type"] != "SHT_NOBITS")
        if sections and (max(ends, default=0) > self._elf.stream_len or self._names()["sh_type"] != "SHT_STRTAB"):
            raise UnreadableProgram("its table of sections is damaged")

    def section(self, name: str) -> bytes:
        """Return the content of a section; empty if the program has no such section."""
        section = self._elf.get_section_by_name(name)
        return section.data() if section else b""

    def hide_debug_sections(self, file: IO[bytes], start: int) -> None:
        """Rename all debug sections in a file that has the program at ``start``. Code, symbols and build id stay."""
        for section, name in self._debug:
            file.seek(start + self._names()["sh_offset"] + section["sh_name"] + name.start(1))
            file.write(_HIDDEN)

    def _names(self) -> Section:
        return self._elf.get_section(self._elf.get_shstrndx())


def _inflated(section: Section) -> int:
    if section.name.startswith(".zdebug"):  # GNU's older form: ZLIB, and then the size
        section.stream.seek(section["sh_offset"])
        return int.from_bytes(section.stream.read(8)) if section.stream.read(4) == b"ZLIB" else 0
    return section.data_size if section.compressed else 0
