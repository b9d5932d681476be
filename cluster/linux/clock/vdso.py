"""The vDSO, by which a process reads its clocks, and the patch that skews them.

The vDSO is code that the kernel maps into the memory of each process. All 64-bit processes have the same image of it,
so a difference from our own image is a patch. Its format is ELF-64, see elf(5) and vdso(7).

The patch lies in the unused space at the end of the image, and the functions of the vDSO jump to it. It asks the kernel
for the true time and adds an error, which it computes from numbers beside it. ``ClockSettings`` holds these numbers.
"""

import ctypes
import functools
import io
import struct
import time
from collections.abc import Mapping
from itertools import accumulate
from pathlib import Path
from typing import Final

import msgspec
from elftools.elf.elffile import ELFFile
from elftools.elf.sections import SymbolTableSection

from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND

# The image.

CLOCK_GETTIME: Final = "__vdso_clock_gettime"
ENTRIES: Final = (CLOCK_GETTIME, "__vdso_gettimeofday", "__vdso_time")
JUMP_SIZE: Final = 5  # bytes of a jump instruction

_AT_SYSINFO_EHDR = 33  # the key of the vDSO's address in the auxiliary vector, see getauxval(3)
_EXEC_S = 1.0  # at most; while a process starts a program, its auxiliary vector is empty
_PAIR = struct.Struct("<QQ")


class Vdso(msgspec.Struct, frozen=True):
    """The image as the kernel created it.

    Attributes:
        image: all bytes of the mapping, to the end of its last page.
        entries: the offset of each function in ``ENTRIES``.
        free: the offset of the unused space at the end, a multiple of 16.
    """

    image: bytes
    entries: dict[str, int]
    free: int


@functools.cache
def our_vdso() -> Vdso:
    """The image in our own memory, which is never patched.

    Raises:
        EnvironmentFailure: there is none, or its layout is unknown.
    """
    for line in Path("/proc/self/maps").read_text().splitlines():
        if line.endswith("[vdso]"):
            low, high = (int(word, 16) for word in line.split()[0].split("-"))
            return parse(ctypes.string_at(low, high - low))
    raise EnvironmentFailure("this machine gives its processes no vDSO (vdso=0 on the kernel's command line?)")


def vdso_address(pid: int) -> int:
    """The address of the vDSO in the memory of a process.

    Raises:
        ProcessEnded: the process has ended.
        EnvironmentFailure: the process has no vDSO.
    """
    deadline = time.monotonic() + _EXEC_S
    while True:
        try:
            vector = Path(f"/proc/{pid}/auxv").read_bytes()
        except FileNotFoundError, ProcessLookupError:
            raise ProcessEnded(pid) from None
        if not vector:
            raise ProcessEnded(pid)
        for kind, value in _PAIR.iter_unpack(vector[: len(vector) // _PAIR.size * _PAIR.size]):
            if kind == _AT_SYSINFO_EHDR and value:
                return value
        if time.monotonic() > deadline:
            raise EnvironmentFailure(f"process {pid} has no 64-bit vDSO, so its clocks cannot be changed")
        time.sleep(0.001)


def parse(image: bytes) -> Vdso:
    """Find the functions and the unused space of an image.

    Raises:
        EnvironmentFailure: it is not for x86-64, or a function is missing or too short for a jump.
    """
    try:
        elf = ELFFile(io.BytesIO(image))
        end, symbols = _end_of_content(elf), _symbols(elf)
        is_known = elf.elfclass == 64 and elf["e_machine"] == "EM_X86_64"
    except Exception:  # noqa: BLE001 (pyelftools raises many types for a damaged image)
        is_known, end, symbols = False, 0, {}
    if not is_known:
        raise EnvironmentFailure("the vDSO of this machine is not an ELF image for x86-64")
    for name in ENTRIES:
        if symbols.get(name, (0, 0))[1] < JUMP_SIZE:
            raise EnvironmentFailure(f"the vDSO of this machine has no function {name} with room for a jump")
    free = -(-end // 16) * 16
    if any(image[free:]):
        raise EnvironmentFailure("the end of the vDSO of this machine is not empty, as it should be")
    return Vdso(image, {name: symbols[name][0] for name in ENTRIES}, free)


def _end_of_content(elf: ELFFile) -> int:
    """Return the offset behind the last table of headers, segment or section."""
    return max(
        elf["e_phoff"] + elf["e_phnum"] * elf["e_phentsize"],
        elf["e_shoff"] + elf["e_shnum"] * elf["e_shentsize"],
        *(segment["p_offset"] + max(segment["p_filesz"], segment["p_memsz"]) for segment in elf.iter_segments()),
        *(part["sh_offset"] + part["sh_size"] for part in elf.iter_sections() if part["sh_type"] != "SHT_NOBITS"),
    )


def _symbols(elf: ELFFile) -> dict[str, tuple[int, int]]:
    """The offset and the size of each function of the image."""
    table = elf.get_section_by_name(".dynsym")
    return {
        symbol.name: (symbol["st_value"], symbol["st_size"])
        for symbol in (table.iter_symbols() if isinstance(table, SymbolTableSection) else ())
        if symbol["st_shndx"] != "SHN_UNDEF" and symbol["st_value"] + symbol["st_size"] <= elf.stream_len
    }


# The numbers: how wrong each clock is.
#
#     reading = true time + offset + drift,    drift = ppm * (true time - since) / 1e6, limited to -limit .. limit
#
# All are integers in nanoseconds. The division rounds towards zero, as the processor does. While true time rises, a
# reading never falls.
#
# At the end of a drift, a clock must return to true time. A wall clock may do that at once. A monotonic clock must not
# go back, and it should not jump ahead either: TiKV assumes that the rates of clocks differ by a few percent at most.
# So it runs slow or fast by ``RETURN_PPM`` until it is true again. The limit ends this without another change.

REALTIME: Final = 0
MONOTONIC: Final = 1
WALL_CLOCKS: Final = (REALTIME, 5, 11)  # CLOCK_REALTIME, _REALTIME_COARSE, _TAI, see clock_gettime(2)
MONOTONIC_CLOCKS: Final = (MONOTONIC, 4, 6, 7)  # CLOCK_MONOTONIC, _MONOTONIC_RAW, _MONOTONIC_COARSE, _BOOTTIME
CLOCKS: Final = (*WALL_CLOCKS, *MONOTONIC_CLOCKS)
ROWS: Final = 12  # one for each number of a clock, including the clocks of CPU time, which never change
FINE: Final = frozendict({5: REALTIME, 6: MONOTONIC})  # a coarse clock shows what its fine one showed at the last tick

LARGEST_PPM: Final = 500_000
RETURN_PPM: Final = 20_000
NO_LIMIT: Final = 2**63 - 1
LONGEST_TICK_NS: Final = 20 * MILLISECOND  # the most that a coarse clock is behind its fine one
_MILLION = 1_000_000


class ClockRow(msgspec.Struct, frozen=True):
    """The offset and the drift of one clock. If all fields are 0, the clock shows true time."""

    offset_ns: int = 0
    since_ns: int = 0
    ppm: int = 0
    limit_ns: int = 0

    def drift(self, true_ns: int) -> int:
        """Return the ns that this clock has gained or lost by its wrong rate at ``true_ns``, at most ``limit_ns``."""
        product = self.ppm * (true_ns - self.since_ns)
        rounded = abs(product) // _MILLION
        return max(-self.limit_ns, min(self.limit_ns, rounded if product >= 0 else -rounded))

    def reading(self, true_ns: int) -> int:
        """What the clock shows at this true time."""
        return true_ns + self.offset_ns + self.drift(true_ns)

    def simplified(self, true_ns: int) -> ClockRow:
        """Return an equivalent clock with only a fixed offset if the drift has stopped growing; else this clock.

        The drift must have reached ``limit_ns`` one timer tick before ``true_ns``, because coarse clocks lag that much.
        """
        end = self.limit_ns if self.ppm > 0 else -self.limit_ns
        if self.ppm and self.drift(true_ns - LONGEST_TICK_NS) != end:
            return self
        return ClockRow(self.offset_ns + self.drift(true_ns))

    def moved(self, by_ns: int) -> ClockRow:
        """Return a copy whose offset is larger by ``by_ns``."""
        return msgspec.structs.replace(self, offset_ns=self.offset_ns + by_ns)


class ClockSettings(msgspec.Struct, frozen=True):
    """The offsets and drifts of all clocks of a process.

    Attributes:
        rows: the rows by the number of the clock.
        wall_ns: the requested offset of the wall clocks.
        monotonic_ns: the sum of the requested steps of the monotonic clocks.
    """

    rows: tuple[ClockRow, ...] = (ClockRow(),) * ROWS
    wall_ns: int = 0
    monotonic_ns: int = 0

    def simplified(self, true_ns: Mapping[int, int]) -> ClockSettings:
        """Return a copy in which each drift that has grown to its limit is replaced by an equal, fixed offset.

        ``true_ns`` is the true time by clock id.
        """
        return self._replaced({clock: self.rows[clock].simplified(_at(true_ns, clock)) for clock in CLOCKS})

    def with_wall(self, offset_ns: int) -> ClockSettings:
        """Return a copy whose wall clocks have the offset ``offset_ns``. Their drift stays."""
        moved = {clock: self.rows[clock].moved(offset_ns - self.wall_ns) for clock in WALL_CLOCKS}
        return msgspec.structs.replace(self._replaced(moved), wall_ns=offset_ns)

    def with_step(self, offset_ns: int) -> ClockSettings:
        """Return a copy whose monotonic clocks are stepped by a further ``offset_ns``."""
        moved = {clock: self.rows[clock].moved(offset_ns) for clock in MONOTONIC_CLOCKS}
        return msgspec.structs.replace(self._replaced(moved), monotonic_ns=self.monotonic_ns + offset_ns)

    def with_rate(self, ppm: int, true_ns: Mapping[int, int]) -> ClockSettings:
        """Return a copy whose clocks run fast by ``ppm`` from ``true_ns`` on, the true time by clock id.

        0 ends a drift: the wall clocks lose its error at once, and the monotonic clocks gradually.
        """
        changed: dict[int, ClockRow] = {}
        for clock in CLOCKS:
            now = _at(true_ns, clock)
            offset = self.rows[clock].offset_ns + self.rows[clock].drift(now)
            if ppm:
                changed[clock] = ClockRow(offset, now, ppm, NO_LIMIT)
            elif clock in WALL_CLOCKS:
                changed[clock] = ClockRow(self.wall_ns)
            else:
                changed[clock] = _returning(offset, offset - self.monotonic_ns, now)
        return self._replaced(changed)

    def _replaced(self, changed: Mapping[int, ClockRow]) -> ClockSettings:
        rows = tuple(changed.get(clock, row) for clock, row in enumerate(self.rows))
        return msgspec.structs.replace(self, rows=rows)


TRUE: Final = ClockSettings()


def _at(true_ns: Mapping[int, int], clock: int) -> int:
    # Coarse clocks use the time of their fine clocks, so that they are never ahead of them.
    return true_ns[FINE.get(clock, clock)]


def _returning(offset_ns: int, drift_ns: int, now: int) -> ClockRow:
    if drift_ns == 0:
        return ClockRow(offset_ns)
    return ClockRow(offset_ns, now, RETURN_PPM if drift_ns < 0 else -RETURN_PPM, abs(drift_ns))


# The patch:
#
#       0  a mark that identifies it, then ``wall_ns``, ``monotonic_ns`` and 8 unused bytes
#      32  the 12 rows, each with offset, since, ppm and limit
#     416  the code
#
# The code works at any address. It follows the calling convention (System V, x86-64): it changes only registers that a
# function may change, and needs at most 40 bytes of stack. Beside the bytes is the assembly; a test assembles it again.

_MARK = b"qqclock1"
_HEAD = struct.Struct("<8sqqq")
_ROW = struct.Struct("<qqqq")
CODE_AT: Final = _HEAD.size + ROWS * _ROW.size

# clock_gettime(edi: clock, rsi: result). Returns errors, and clocks without a row, unchanged.
# rcx: the true time; rax: the drift, then the reading.
_CLOCK_GETTIME = """
b8 e4 00 00 00          mov eax, 228
0f 05                   syscall
85 c0                   test eax, eax
75 69                   jne 2f
83 ff 0b                cmp edi, 11
77 64                   ja 2f
c1 e7 05                shl edi, 5
4c 8d 05 66 fe ff ff    lea r8, [rip + rows]
49 01 f8                add r8, rdi
48 69 0e 00 ca 9a 3b    imul rcx, [rsi], 1000000000
48 03 4e 08             add rcx, [rsi + 8]
48 89 c8                mov rax, rcx
49 2b 40 08             sub rax, [r8 + 8]
49 f7 68 10             imul qword ptr [r8 + 16]
bf 40 42 0f 00          mov edi, 1000000
48 f7 ff                idiv rdi
49 8b 50 18             mov rdx, [r8 + 24]
48 39 d0                cmp rax, rdx
48 0f 4f c2             cmovg rax, rdx
48 f7 da                neg rdx
48 39 d0                cmp rax, rdx
48 0f 4c c2             cmovl rax, rdx
48 01 c8                add rax, rcx
49 03 00                add rax, [r8]
48 99                   cqo
bf 00 ca 9a 3b          mov edi, 1000000000
48 f7 ff                idiv rdi
48 85 d2                test rdx, rdx
79 06                   jns 1f
48 01 fa                add rdx, rdi
48 ff c8                dec rax
48 89 06             1: mov [rsi], rax
48 89 56 08             mov [rsi + 8], rdx
31 c0                   xor eax, eax
c3                   2: ret
"""

# gettimeofday(rdi: result or NULL, rsi: time zone or NULL). The kernel provides the zone, the code above the time.
_GETTIMEOFDAY = """
49 89 f9                mov r9, rdi
48 85 f6                test rsi, rsi
74 0d                   je 1f
31 ff                   xor edi, edi
b8 60 00 00 00          mov eax, 96
0f 05                   syscall
85 c0                   test eax, eax
75 29                   jne 2f
31 c0                1: xor eax, eax
4d 85 c9                test r9, r9
74 22                   je 2f
31 ff                   xor edi, edi
4c 89 ce                mov rsi, r9
e8 65 ff ff ff          call clock_gettime
85 c0                   test eax, eax
75 14                   jne 2f
48 8b 46 08             mov rax, [rsi + 8]
31 d2                   xor edx, edx
b9 e8 03 00 00          mov ecx, 1000
48 f7 f1                div rcx
48 89 46 08             mov [rsi + 8], rax
31 c0                   xor eax, eax
c3                   2: ret
"""

# time(rdi: result or NULL). Returns the seconds of CLOCK_REALTIME_COARSE, as the original does.
_TIME = """
49 89 f9                mov r9, rdi
48 83 ec 18             sub rsp, 24
48 89 e6                mov rsi, rsp
bf 05 00 00 00          mov edi, 5
e8 38 ff ff ff          call clock_gettime
48 8b 04 24             mov rax, [rsp]
48 83 c4 18             add rsp, 24
4d 85 c9                test r9, r9
74 03                   je 1f
49 89 01                mov [r9], rax
c3                   1: ret
"""

# Called by the harness, to read the clocks as the process reads them. For each of the r14d clocks whose numbers are the
# bytes of r13, it stores three timespecs at rbx: true time, the reading by the function at r12, and true time again.
_PROBE = """
41 0f b6 ed          1: movzx ebp, r13b
89 ef                   mov edi, ebp
48 89 de                mov rsi, rbx
b8 e4 00 00 00          mov eax, 228
0f 05                   syscall
89 ef                   mov edi, ebp
48 8d 73 10             lea rsi, [rbx + 16]
41 ff d4                call r12
89 ef                   mov edi, ebp
48 8d 73 20             lea rsi, [rbx + 32]
b8 e4 00 00 00          mov eax, 228
0f 05                   syscall
48 83 c3 30             add rbx, 48
49 c1 ed 08             shr r13, 8
41 ff ce                dec r14d
75 cd                   jne 1b
cc                      int3
"""

# Called by the harness, to make the system call that the registers describe. It stores the result at rbx.
_SYSTEM_CALL = """
0f 05                   syscall
48 89 03                mov [rbx], rax
cc                      int3
"""

_BYTES_WIDTH = 21  # of the left column
LISTING: Final = frozendict({
    CLOCK_GETTIME: _CLOCK_GETTIME,
    ENTRIES[1]: _GETTIMEOFDAY,
    ENTRIES[2]: _TIME,
    "probe": _PROBE,
    "system_call": _SYSTEM_CALL,
})


def _code(listing: str) -> bytes:
    return b"".join(bytes.fromhex(line[:_BYTES_WIDTH]) for line in listing.splitlines())


_CODES: Final = [_code(listing) for listing in LISTING.values()]
_CODE: Final = b"".join(_CODES)
# Where each function begins in the patch.
OFFSETS: Final = frozendict(zip((*LISTING, "end"), accumulate(map(len, _CODES), initial=CODE_AT), strict=True))
PATCH_SIZE: Final = OFFSETS["end"]


def patch(clocks: ClockSettings) -> bytes:
    """Return the data and the machine code that, written into a vDSO, give a process these clocks."""
    head = _HEAD.pack(_MARK, clocks.wall_ns, clocks.monotonic_ns, 0)
    rows = (_ROW.pack(row.offset_ns, row.since_ns, row.ppm, row.limit_ns) for row in clocks.rows)
    return head + b"".join(rows) + _CODE


def jumps(vdso: Vdso) -> dict[int, bytes]:
    """Return, by offset of each vDSO clock function, the x86 jump instruction that redirects it to our clock code."""
    return {
        entry: b"\xe9" + struct.pack("<i", vdso.free + OFFSETS[name] - entry - JUMP_SIZE)
        for name, entry in vdso.entries.items()
    }


def patched_image(vdso: Vdso, clocks: ClockSettings) -> bytes:
    """The complete vDSO of a process with these clocks."""
    if clocks == TRUE:
        return vdso.image
    image = bytearray(vdso.image)
    image[vdso.free : vdso.free + PATCH_SIZE] = patch(clocks)
    for entry, jump in jumps(vdso).items():
        image[entry : entry + JUMP_SIZE] = jump
    return bytes(image)


def clocks_of(vdso: Vdso, image: bytes) -> ClockSettings | None:
    """Decode the clock offsets and drifts from ``image``, the bytes of a process's vDSO.

    Return None if it is neither the kernel's original ``vdso`` nor one that we have patched.
    """
    if image == vdso.image:
        return TRUE
    at = vdso.free
    mark, wall_ns, monotonic_ns, _ = _HEAD.unpack_from(image, at)
    rows = tuple(ClockRow(*_ROW.unpack_from(image, at + _HEAD.size + number * _ROW.size)) for number in range(ROWS))
    clocks = ClockSettings(rows, wall_ns, monotonic_ns)
    return clocks if mark == _MARK and image == patched_image(vdso, clocks) else None


def check_room(vdso: Vdso) -> None:
    """Raise EnvironmentFailure if the vDSO has too few unused bytes for our code that skews the clocks."""
    room = max(0, len(vdso.image) - vdso.free)
    if room < PATCH_SIZE:
        raise EnvironmentFailure(f"the vDSO of this kernel has {room} unused bytes, but {PATCH_SIZE} are needed")
