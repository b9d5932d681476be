"""Delays each ``fsync`` and ``fdatasync`` of a running process. All methods block, and need root.

A program calls both through its global offset table, or, in Go, through the one function that makes system calls. We
point these calls to a few instructions that sleep, time the sleep, and then jump to the former target. They and their
data lie in the unused ends of two pages. All state is in the process, so any other one can remove the delay, and
without a delay the process runs only its own code.

Go has already told its scheduler that the thread may block, so other goroutines and the garbage collector go on.
"""

import os
import platform
import re
import struct
import sys
from typing import Any, Final, NamedTuple

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.linux.loaded_objects import LoadedObject, loaded_objects, opened_memory, read_exactly
from quorumquake.cluster.linux.process import CAP_SYS_PTRACE, has_capabilities
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND

_FUNCTIONS: Final = ("fsync", "fdatasync")
_GO: Final = len(_FUNCTIONS)  # the number of Go's function
_WORD: Final = struct.Struct("<Q")
_DISTANCE: Final = struct.Struct("<i")  # the operand of a call, which counts from its own end

# The function Syscall6 of Go's runtime, since Go 1.19. It and its callers are among the first in a program.
_GO_SYSCALL: Final = bytes.fromhex("4989f2 4889fa 4889ce 4889df 0f05 483d01f0ffff")
_GO_RUNTIME_BYTES: Final = 4 << 20

# The data: the delay in ns, the number of delayed calls, their sleep in ns, and the address of each function.
_PAIR: Final = struct.Struct("<qq")
_DELAY_AT, _COUNTS_AT, _TARGETS_AT, _DATA_BYTES = 8, 16, 32, 56

# The code has an entry for each function. It keeps the argument, and changes only registers that a function may change.
_ENTRY_BYTES: Final = 16
_ENTRIES: Final = """
49 b8 {data}    ; movabs r8, DATA
4d 8b 48 20     ; mov r9, [r8+32]
eb 2d           ; jmp 2f
49 b8 {data}    ; movabs r8, DATA
4d 8b 48 28     ; mov r9, [r8+40]
eb 1d           ; jmp 2f
49 bb {data}    ; movabs r11, DATA
8d 50 b6        ; lea edx, [rax-74]     fsync and fdatasync are the system calls 74 and 75
83 fa 01        ; cmp edx, 1
76 04           ; jbe 1f
41 ff 63 30     ; jmp [r11+48]
4d 89 d8        ; 1: mov r8, r11
4d 8b 48 30     ; mov r9, [r8+48]
"""
_BODY: Final = """
57                      ; 2: push rdi
50                      ; push rax
48 83 ec 10             ; sub rsp, 16
45 31 d2                ; xor r10d, r10d
b8 e4 00 00 00          ; 3: mov eax, 228       clock_gettime, past a vDSO that a fault may have changed
bf 01 00 00 00          ; mov edi, 1
48 89 e6                ; mov rsi, rsp
0f 05                   ; syscall
48 69 04 24 00 ca 9a 3b ; imul rax, [rsp], 1000000000
48 03 44 24 08          ; add rax, [rsp+8]
4d 85 d2                ; test r10, r10
4c 0f 44 d0             ; cmovz r10, rax        the first reading
4c 29 d0                ; sub rax, r10
49 8b 50 08             ; mov rdx, [r8+8]
48 85 d2                ; test rdx, rdx
74 32                   ; jz 5f                 the delay was removed, so this call does not count
48 29 c2                ; sub rdx, rax
7e 23                   ; jle 4f
b8 80 f0 fa 02          ; mov eax, 50000000     look at the delay again after 50 ms
48 39 c2                ; cmp rdx, rax
48 0f 4f d0             ; cmovg rdx, rax
31 f6                   ; xor esi, esi
48 89 34 24             ; mov [rsp], rsi
48 89 54 24 08          ; mov [rsp+8], rdx
48 89 e7                ; mov rdi, rsp
b8 23 00 00 00          ; mov eax, 35           nanosleep
0f 05                   ; syscall
eb a9                   ; jmp 3b
f0 49 01 40 18          ; 4: lock add [r8+24], rax
f0 49 ff 40 10          ; lock inc qword ptr [r8+16]
48 83 c4 10             ; 5: add rsp, 16
58                      ; pop rax
5f                      ; pop rdi
41 ff e1                ; jmp r9
"""


def _code(data_at: int) -> bytes:
    listing = _ENTRIES.format(data=_WORD.pack(data_at).hex()) + _BODY
    return b"".join(bytes.fromhex(line.partition(";")[0]) for line in listing.splitlines())


def why_no_sync_delay() -> str:
    """Return why this process cannot delay the syncs of others; empty if it can."""
    if sys.platform != "linux" or not has_capabilities(CAP_SYS_PTRACE):
        return "slow syncs need root on Linux"
    return "" if platform.machine() == "x86_64" else "slow syncs need a processor of the type x86-64"


class _Slot(NamedTuple):
    """Where a process has the target of a call: in its global offset table, or for Go in the instruction itself."""

    at: int
    function: int

    def read(self, memory: int) -> int:
        if self.function == _GO:
            return self.at + _DISTANCE.size + _DISTANCE.unpack(read_exactly(memory, self.at, _DISTANCE.size))[0]
        return _read_word(memory, self.at)

    def write(self, memory: int, target: int) -> None:
        """Change the target. No slot crosses a line of the processor's cache, so the process may go on running."""
        is_go = self.function == _GO
        os.pwrite(memory, _DISTANCE.pack(target - self.at - _DISTANCE.size) if is_go else _WORD.pack(target), self.at)


def _read_word(memory: int, at: int) -> int:
    return _WORD.unpack(read_exactly(memory, at, _WORD.size))[0]


def _go_syscall(program: LoadedObject) -> int:
    """Return the address of the function that makes Go's system calls; 0 in another program."""
    start, code = program.first_code(_GO_RUNTIME_BYTES)
    return start + code.index(_GO_SYSCALL) if _GO_SYSCALL in code else 0


def _go_slots(program: LoadedObject, targets: tuple[int, ...]) -> list[_Slot]:
    """Return the calls in Go's runtime that lead to one of these addresses."""
    start, code = program.first_code(_GO_RUNTIME_BYTES)
    operands = (call.end() for call in re.finditer(b"\xe8", code[: -_DISTANCE.size]))
    return [
        _Slot(start + at, _GO)
        for at in operands
        if start + at + _DISTANCE.size + _DISTANCE.unpack_from(code, at)[0] in targets
    ]


class SyncDelay:
    """The delay of one process, in milliseconds. It and its methods raise EnvironmentFailure."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._before = (0, 0)
        with opened_memory(self._pid) as memory:
            objects = list(loaded_objects(pid, memory))
            self._libraries = [part for part in objects if part.is_c_library]
            self._go_syscall = _go_syscall(objects[0]) if objects else 0
            # The loader allocates memory in the end of its own last page. The C library is among the first to load.
            hosts = [*self._libraries, *(part for part in objects if not part.name.startswith("ld-"))]
            near = objects[:1] if self._go_syscall else hosts  # a call of Go reaches only 2 GB
            self._code_at = next(filter(None, (part.unused_room(len(_code(0)), for_code=True) for part in near)), 0)
            self._data_at = next(filter(None, (part.unused_room(_DATA_BYTES, for_code=False) for part in hosts)), 0)
            tables = [part.slots_of(_FUNCTIONS) for part in objects if self._libraries]
            self._slots = [_Slot(at, _FUNCTIONS.index(name)) for table in tables for at, name in table.items()]
            if self._go_syscall:
                self._slots += _go_slots(objects[0], (self._go_syscall, self._entry(_GO)))

    def set(self, delay_ms: int) -> None:
        """Add this time to each sync; 0 removes the delay, also from the syncs that wait.

        Call it again for a program that binds functions lazily.
        """
        if delay_ms and not self._slots:
            raise EnvironmentFailure(
                "slow syncs need a server that is dynamically linked with glibc, or built with Go 1.19 or newer"
            )
        if delay_ms and not (self._code_at and self._data_at):
            raise EnvironmentFailure("the server's memory has no room for the code that delays its syncs")
        with opened_memory(self._pid) as memory:
            if delay_ms:
                self._divert(memory, delay_ms)
            elif diverted := self._diverted(memory):
                for slot in diverted:
                    slot.write(memory, _read_word(memory, self._target_at(slot.function)))
                os.pwrite(memory, _WORD.pack(0), self._data_at + _DELAY_AT)

    def _divert(self, memory: int, delay_ms: int) -> None:
        def keep(at: int, wanted: bytes) -> None:
            if read_exactly(memory, at, len(wanted)) != wanted:
                os.pwrite(memory, wanted, at)

        keep(self._code_at, _code(self._data_at))
        keep(self._data_at + _DELAY_AT, _WORD.pack(delay_ms * MILLISECOND))
        for slot in self._slots:
            target = slot.read(memory)
            if target == self._go_syscall != 0 or any(library.has_code_at(target) for library in self._libraries):
                keep(self._target_at(slot.function), _WORD.pack(target))
                slot.write(memory, self._entry(slot.function))

    def get(self) -> int:
        """Return the delay that is in force; 0 if there is none."""
        with opened_memory(self._pid) as memory:
            return _read_word(memory, self._data_at + _DELAY_AT) // MILLISECOND if self._diverted(memory) else 0

    def begin_measuring(self) -> None:
        """Let ``measure`` count from now on."""
        self._before = self._read_counts()

    def measure(self, delay_ms: int) -> Evidence:
        """Return how many syncs the process has delayed, and by how much on average; verified if that is enough."""
        syncs, slept_ns = (now - before for now, before in zip(self._read_counts(), self._before, strict=True))
        measured: dict[str, Any] = {"syncs": syncs}
        if syncs:
            measured["added_ms"] = round(slept_ns / syncs / MILLISECOND, 2)
        return Evidence(syncs > 0 and slept_ns >= syncs * delay_ms * MILLISECOND, measured)

    def _read_counts(self) -> tuple[int, int]:
        with opened_memory(self._pid) as memory:
            syncs, slept_ns = _PAIR.unpack(read_exactly(memory, self._data_at + _COUNTS_AT, _PAIR.size))
        return syncs, slept_ns

    def _diverted(self, memory: int) -> list[_Slot]:
        """Return the slots that point to our code."""
        return [slot for slot in self._slots if self._code_at and slot.read(memory) == self._entry(slot.function)]

    def _entry(self, function: int) -> int:
        return self._code_at + function * _ENTRY_BYTES

    def _target_at(self, function: int) -> int:
        return self._data_at + _TARGETS_AT + function * _WORD.size
