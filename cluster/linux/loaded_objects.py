"""Reads the program and the shared libraries in the memory of a process on x86-64, without stopping it.

This is our own code, because pyelftools reads by offsets in a file, which do not hold in memory.
"""

import contextlib
import os
import re
import struct
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.harness.core.errors import EnvironmentFailure

_C_LIBRARY: Final = re.compile(r"lib(c|pthread|rt)[.-]")
_LOADER: Final = re.compile(r"ld-(linux|2\.)")
_LOADER_STATE_AT: Final = 24  # in ``struct r_debug``; 0 when all objects are ready
_PAGE: Final = 4096
_MAGIC: Final = b"\x7fELF\x02\x01"
_FILE_HEADER: Final = struct.Struct("<6s26xQ16xH")  # the magic, the offset of the program headers, their number
_SEGMENT: Final = struct.Struct("<II8xQ16xQ8x")  # type, flags, address, size in memory
_ENTRY: Final = struct.Struct("<qQ")  # of the dynamic section: tag, value
_RELOCATION: Final = struct.Struct("<QII8x")  # address, type, symbol
_SYMBOL: Final = struct.Struct("<I2xHQ8x")  # name, section (0 if another object defines it), address
_OLD_VERSION: Final = 0x8000

_LOAD, _DYNAMIC = 1, 2  # types of segments
_EXECUTABLE, _WRITABLE = 1, 2  # their flags
_PLTRELSZ, _STRTAB, _SYMTAB, _RELA, _RELASZ, _JMPREL, _RELACOUNT = 2, 5, 6, 7, 8, 23, 0x6FFFFFF9  # dynamic tags
_STRSZ, _VERSYM = 10, 0x6FFFFFF0
_GLOB_DAT, _JUMP_SLOT = 6, 7  # the relocations that give an object the address of a function


class _Segment(NamedTuple):
    kind: int
    flags: int
    start: int
    end: int


class LoadedObject:
    """The program or one library of a process. All methods raise OSError if the process has ended.

    Attributes:
        name: the name of its file.
        is_c_library: whether it is a part of glibc.
    """

    def __init__(self, memory: int, name: str, start: int, headers: bytes) -> None:
        self.name = name
        self.is_c_library = bool(_C_LIBRARY.match(name))
        self._memory = memory
        listed = list(_SEGMENT.iter_unpack(headers))
        self._shift = start - min(at for kind, _, at, _ in listed if kind == _LOAD) // _PAGE * _PAGE
        segments = [
            _Segment(kind, flags, self._shift + at, self._shift + at + size) for kind, flags, at, size in listed
        ]
        self._loaded = [each for each in segments if each.kind == _LOAD]
        self._dynamic = next((each for each in segments if each.kind == _DYNAMIC), None)

    def has_code_at(self, address: int) -> bool:
        """Return whether an address lies in the code of this object."""
        return any(each.flags & _EXECUTABLE and each.start <= address < each.end for each in self._loaded)

    def first_code(self, most: int) -> tuple[int, bytes]:
        """Return the address of its code, and at most so many of the first bytes."""
        code = next(segment for segment in self._loaded if segment.flags & _EXECUTABLE)
        return code.start, self._read(code.start, min(most, code.end - code.start))

    def unused_room(self, size: int, *, for_code: bool) -> int | None:
        """Return the address of so many bytes between the end of a segment and that of its page; None if none has."""
        for segment in self._loaded if for_code else self._loaded[-1:]:  # the loader makes other data read-only
            start, page_end = segment.end + -segment.end % 16, segment.end + -segment.end % _PAGE
            is_shared = any(segment.end <= each.start < page_end for each in self._loaded)
            if segment.flags & (_EXECUTABLE if for_code else _WRITABLE) and start + size <= page_end and not is_shared:
                return start
        return None

    def slots_of(self, functions: Collection[str]) -> dict[int, str]:
        """Return the entries of the global offset table through which it calls these functions, by their addresses."""
        tags = self._tags()
        relative = tags.get(_RELACOUNT, 0) * _RELOCATION.size  # these come first, and name no symbol
        tables = ((_RELA, relative, tags.get(_RELASZ, 0)), (_JMPREL, 0, tags.get(_PLTRELSZ, 0)))
        longest = max(map(len, functions), default=0) + 1
        found = {}
        for tag, first, end in tables:
            table = self._read(self._address(tags[tag]) + first, end - first) if tag in tags else b""
            for at, kind, symbol in _RELOCATION.iter_unpack(table):
                if kind in (_GLOB_DAT, _JUMP_SLOT):
                    offset = self._read(self._address(tags[_SYMTAB]) + symbol * _SYMBOL.size, 4)
                    name_at = self._address(tags[_STRTAB]) + int.from_bytes(offset, "little")
                    name = os.pread(self._memory, longest, name_at).partition(b"\0")[0].decode("latin-1")
                    if name in functions:
                        found[self._shift + at] = name
        return found

    def exported(self, names: Collection[str]) -> dict[str, int]:
        """Return the addresses of those of these symbols that a part of glibc defines, each in its newest version."""
        tags = self._tags()
        symbols_at, names_at = self._address(tags[_SYMTAB]), self._address(tags[_STRTAB])
        count = (names_at - symbols_at) // _SYMBOL.size  # in glibc, the names follow the symbols
        strings = self._read(names_at, tags[_STRSZ])
        versions = struct.unpack(f"<{count}H", self._read(self._address(tags[_VERSYM]), 2 * count))
        symbols = _SYMBOL.iter_unpack(self._read(symbols_at, count * _SYMBOL.size))
        found = {}
        for (start, section, address), version in zip(symbols, versions, strict=True):
            name = strings[start : strings.find(b"\0", start)].decode("latin-1")
            if name in names and section and not version & _OLD_VERSION:
                found[name] = self._shift + address
        return found

    def _tags(self) -> dict[int, int]:
        if self._dynamic is None:
            return {}
        return dict(_ENTRY.iter_unpack(self._read(self._dynamic.start, self._dynamic.end - self._dynamic.start)))

    def _address(self, value: int) -> int:
        """Return where a pointer of the dynamic section points. Some loaders have moved these, and others have not."""
        return value if value >= self._shift else value + self._shift

    def _read(self, address: int, size: int) -> bytes:
        return read_exactly(self._memory, address, size)


def is_loading(memory: int, objects: Sequence[LoadedObject]) -> bool:
    """Return whether glibc's loader is still mapping or linking the objects of a process."""
    loader = next((each for each in objects if _LOADER.match(each.name)), None)
    if loader is None:
        return False
    state_at = loader.exported(["_r_debug"])["_r_debug"] + _LOADER_STATE_AT
    return not any(each.is_c_library for each in objects) or any(read_exactly(memory, state_at, 4))


@contextlib.contextmanager
def opened_memory(pid: int) -> Iterator[int]:
    """Open ``/proc/PID/mem``. An OSError within the block becomes ProcessEnded or EnvironmentFailure."""
    try:
        with Path(f"/proc/{pid}/mem").open("r+b", buffering=0) as file:
            yield file.fileno()
    except FileNotFoundError, ProcessLookupError:
        raise ProcessEnded(pid) from None
    except OSError as error:
        raise EnvironmentFailure(f"cannot use the memory of process {pid}: {error.strerror}") from None


def read_exactly(memory: int, address: int, size: int) -> bytes:
    """Read from an open ``/proc/PID/mem``. Raises OSError."""
    found = os.pread(memory, size, address)
    if len(found) != size:
        raise ProcessLookupError("the process has ended")
    return found


def loaded_objects(pid: int, memory: int) -> Iterator[LoadedObject]:
    """Yield the objects of a process in the order of their addresses. ``memory`` is its open ``/proc/PID/mem``."""
    first: dict[str, int] = {}  # a process may also map a file of code as data, for its backtraces
    seen = set()
    for line in Path(f"/proc/{pid}/maps").read_text(errors="replace").splitlines():
        addresses, rights, offset, _, _, *rest = line.split(maxsplit=5)
        if not rest or not (path := rest[0]).startswith("/") or path in seen:
            continue
        if not int(offset, 16):
            first[path] = int(addresses.partition("-")[0], 16)
        if "x" in rights and path in first:
            seen.add(path)
            magic, headers_at, count = _FILE_HEADER.unpack(read_exactly(memory, first[path], _FILE_HEADER.size))
            if magic == _MAGIC:
                headers = read_exactly(memory, first[path] + headers_at, count * _SEGMENT.size)
                yield LoadedObject(memory, Path(path).name, first[path], headers)
