"""Delays each ``fsync`` and ``fdatasync`` of a running process that uses glibc. All methods block, and need root.

The process calls both through its global offset table. We point these entries to a few instructions that sleep, time
the sleep, and then jump to the C library. They and their data lie in the unused ends of two pages. All state is in the
process, so any other one can remove the delay, and without a delay the process runs only its own code.
"""

from __future__ import annotations

import os
import platform
import struct
import sys
from typing import Any, Final

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.linux.loaded_objects import loaded_objects, opened_memory, read_exactly
from quorumquake.cluster.linux.process import CAP_SYS_PTRACE, has_capabilities
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND, SECOND

_FUNCTIONS: Final = ("fsync", "fdatasync")
_WORD: Final = struct.Struct("<Q")

# The data: the delay as a timespec, the number of delayed calls, their sleep in ns, and the address of each function.
_PAIR: Final = struct.Struct("<qq")
_COUNTS_AT, _TARGETS_AT, _DATA_BYTES = 16, 32, 48

# The code has an entry for each function. It keeps the argument, and changes only registers that a function may change.
_ENTRY_BYTES: Final = 16
_ENTRIES: Final = """
49 b8 {data}    ; movabs r8, DATA
4d 8b 48 20     ; mov r9, [r8+32]
eb 10           ; jmp 1f
49 b8 {data}    ; movabs r8, DATA
4d 8b 48 28     ; mov r9, [r8+40]
eb 00           ; jmp 1f
"""
_BODY: Final = """
57                      ; 1: push rdi
48 83 ec 30             ; sub rsp, 48
b8 e4 00 00 00          ; mov eax, 228          clock_gettime, past a vDSO that a fault may have changed
bf 01 00 00 00          ; mov edi, 1
48 89 e6                ; mov rsi, rsp
0f 05                   ; syscall
41 0f 10 00             ; movups xmm0, [r8]
0f 11 44 24 20          ; movups [rsp+32], xmm0
b8 23 00 00 00          ; 2: mov eax, 35        nanosleep
48 8d 7c 24 20          ; lea rdi, [rsp+32]
48 89 fe                ; mov rsi, rdi
0f 05                   ; syscall
83 f8 fc                ; cmp eax, -4           after a signal, sleep for the rest
74 ec                   ; je 2b
b8 e4 00 00 00          ; mov eax, 228
bf 01 00 00 00          ; mov edi, 1
48 8d 74 24 10          ; lea rsi, [rsp+16]
0f 05                   ; syscall
48 8b 44 24 10          ; mov rax, [rsp+16]
48 2b 04 24             ; sub rax, [rsp]
48 69 c0 00 ca 9a 3b    ; imul rax, rax, 1000000000
48 03 44 24 18          ; add rax, [rsp+24]
48 2b 44 24 08          ; sub rax, [rsp+8]
f0 49 01 40 18          ; lock add [r8+24], rax
f0 49 ff 40 10          ; lock inc qword ptr [r8+16]
48 83 c4 30             ; add rsp, 48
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


class SyncDelay:
    """The delay of one process, in milliseconds. It and its methods raise EnvironmentFailure."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._before = (0, 0)
        with opened_memory(self._pid) as memory:
            objects = list(loaded_objects(pid, memory))
            self._slots = {at: name for each in objects for at, name in each.slots_of(_FUNCTIONS).items()}
        self._libraries = [each for each in objects if each.is_c_library]
        # The loader allocates memory in the end of its own last page. The C library is among the first to be loaded.
        hosts = [*self._libraries, *(each for each in objects if not each.name.startswith("ld-"))]
        self._code_at = next(filter(None, (each.unused_room(len(_code(0)), for_code=True) for each in hosts)), 0)
        self._data_at = next(filter(None, (each.unused_room(_DATA_BYTES, for_code=False) for each in hosts)), 0)

    def set(self, delay_ms: int) -> None:
        """Add this time to each sync; 0 removes the delay. Call it again for a program that binds functions lazily."""
        if delay_ms and not (self._slots and self._libraries):
            raise EnvironmentFailure("slow syncs need a server that is dynamically linked with glibc, and this is not")
        if delay_ms and not (self._code_at and self._data_at):
            raise EnvironmentFailure("the server's memory has no room for the code that delays its syncs")
        with opened_memory(self._pid) as memory:
            if delay_ms:
                self._divert(memory, delay_ms)
            else:
                for slot, number in self._diverted(memory).items():
                    os.pwrite(memory, read_exactly(memory, self._target_at(number), _WORD.size), slot)

    def _divert(self, memory: int, delay_ms: int) -> None:
        delay = _PAIR.pack(*divmod(delay_ms * MILLISECOND, SECOND))
        for at, wanted in ((self._code_at, _code(self._data_at)), (self._data_at, delay)):
            if read_exactly(memory, at, len(wanted)) != wanted:
                os.pwrite(memory, wanted, at)
        for slot, name in self._slots.items():
            target = read_exactly(memory, slot, _WORD.size)
            if any(each.has_code_at(*_WORD.unpack(target)) for each in self._libraries):
                number = _FUNCTIONS.index(name)
                if read_exactly(memory, self._target_at(number), _WORD.size) != target:
                    os.pwrite(memory, target, self._target_at(number))
                os.pwrite(memory, self._entry(number), slot)  # one aligned word, so the process may go on running

    def get(self) -> int:
        """Return the delay that is in force; 0 if there is none."""
        with opened_memory(self._pid) as memory:
            if not self._diverted(memory):
                return 0
            seconds, nanoseconds = _PAIR.unpack(read_exactly(memory, self._data_at, _PAIR.size))
        return (seconds * SECOND + nanoseconds) // MILLISECOND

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

    def _diverted(self, memory: int) -> dict[int, int]:
        """Return the slots that point to our code, each with the number of its function."""
        numbers = {slot: _FUNCTIONS.index(name) for slot, name in self._slots.items()} if self._code_at else {}
        return {at: each for at, each in numbers.items() if read_exactly(memory, at, _WORD.size) == self._entry(each)}

    def _entry(self, number: int) -> bytes:
        return _WORD.pack(self._code_at + number * _ENTRY_BYTES)

    def _target_at(self, number: int) -> int:
        return self._data_at + _TARGETS_AT + number * _WORD.size
