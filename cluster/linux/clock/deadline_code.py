"""The page of machine code that turns a deadline by a skewed clock into one by true time. ``deadlines.py`` installs it.

The page has a head, the code, and a row for each function of the C library that takes a deadline. A row begins with
two instructions that lead to the code, and then describes the function.

The code does not ask which clock a deadline refers to: a wall clock shows decades, and a monotonic one the uptime.
"""

import struct
from collections.abc import Mapping
from typing import Final, NamedTuple


class Condition(NamedTuple):
    """Holds if ``argument & mask == value``. Arguments count from 0, and the default always holds."""

    argument: int = 0
    mask: int = 0
    value: int = 0


class TimedCall(NamedTuple):
    """A function that takes a deadline.

    Attributes:
        argument: the argument that points to the deadline.
        offset: the bytes from there to the deadline's timespec.
        first: must hold, or the time is no deadline.
        second: must hold too.
    """

    argument: int
    offset: int = 0
    first: Condition = Condition()
    second: Condition = Condition()


SYS_FUTEX: Final = 202
_ABSOLUTE: Final = Condition(1, 1, 1)  # TIMER_ABSTIME
_FUTEX_WAIT_BITSET: Final = Condition(2, 0x7F, 9)
CALLS: Final = frozendict({
    "syscall": TimedCall(4, 0, Condition(0, 0xFFFF_FFFF, SYS_FUTEX), _FUTEX_WAIT_BITSET),  # Rust and Abseil wait so
    "clock_nanosleep": TimedCall(2, 0, _ABSOLUTE),
    "timerfd_settime": TimedCall(2, 16, _ABSOLUTE),
    "timer_settime": TimedCall(2, 16, _ABSOLUTE),
    "pthread_cond_timedwait": TimedCall(2),
    "pthread_cond_clockwait": TimedCall(3),
    "pthread_mutex_timedlock": TimedCall(1),
    "pthread_mutex_clocklock": TimedCall(2),
    "pthread_rwlock_timedrdlock": TimedCall(1),
    "pthread_rwlock_clockrdlock": TimedCall(2),
    "pthread_rwlock_timedwrlock": TimedCall(1),
    "pthread_rwlock_clockwrlock": TimedCall(2),
    "pthread_timedjoin_np": TimedCall(2),
    "pthread_clockjoin_np": TimedCall(3),
    "sem_timedwait": TimedCall(1),
    "sem_clockwait": TimedCall(2),
})

MARK: Final = b"qqwaits1"
LEAST_WALL_S: Final = 500_000_000  # a lower deadline refers to a monotonic clock
_HEAD: Final = struct.Struct("<8sQQ40x")  # the mark, the vDSO's clock_gettime, the patch in the vDSO, then ``DOUBT``
DOUBT: Final = struct.Struct("<qq")  # in ns: the lowest deadline in doubt, and the true time at which the doubt ends
DOUBT_AT: Final = 24
CODE_AT: Final = _HEAD.size

# What the code passes to the C library, on its stack: the true deadline, the one that the caller gave in ns, the mark.
COPY: Final = struct.Struct("<qq16xq8s")

# r11 points to the description in a row. The frame: at rsp the clock, then r11, ``COPY``, a timespec, the arguments.
LISTING: Final = """
55                      ; push rbp
48 89 e5                ; mov rbp, rsp
48 83 c4 80             ; add rsp, -128
48 89 7d d0             ; mov [rbp - 48], rdi
48 89 75 d8             ; mov [rbp - 40], rsi
48 89 55 e0             ; mov [rbp - 32], rdx
48 89 4d e8             ; mov [rbp - 24], rcx
4c 89 45 f0             ; mov [rbp - 16], r8
4c 89 4d f8             ; mov [rbp - 8], r9
4c 89 5c 24 08          ; mov [rsp + 8], r11
41 8b 43 10             ; mov eax, [r11 + 16]                     # both conditions must hold
8b 44 05 d0             ; mov eax, [rbp + rax - 48]
41 23 43 14             ; and eax, [r11 + 20]
41 3b 43 18             ; cmp eax, [r11 + 24]
0f 85 3e 01 00 00       ; jne 4f
41 8b 43 1c             ; mov eax, [r11 + 28]
8b 44 05 d0             ; mov eax, [rbp + rax - 48]
41 23 43 20             ; and eax, [r11 + 32]
41 3b 43 24             ; cmp eax, [r11 + 36]
0f 85 28 01 00 00       ; jne 4f
41 8b 43 08             ; mov eax, [r11 + 8]
48 8b 74 05 d0          ; mov rsi, [rbp + rax - 48]
48 85 f6                ; test rsi, rsi
0f 84 16 01 00 00       ; je 4f
0f 10 06                ; movups xmm0, [rsi]
0f 11 44 24 10          ; movups [rsp + 16], xmm0
41 8b 43 0c             ; mov eax, [r11 + 12]
48 01 c6                ; add rsi, rax
48 8b 06                ; mov rax, [rsi]
48 ff c8                ; dec rax                                 # leave "never" and invalid times to the C library
48 c1 e8 21             ; shr rax, 33
0f 85 f7 00 00 00       ; jne 4f
48 81 7e 08 00 ca 9a 3b ; cmp qword ptr [rsi + 8], 1000000000
0f 83 e9 00 00 00       ; jae 4f
48 69 06 00 ca 9a 3b    ; imul rax, [rsi], 1000000000
48 03 46 08             ; add rax, [rsi + 8]
48 89 44 24 30          ; mov [rsp + 48], rax
31 ff                   ; xor edi, edi                            # choose the clock
48 81 3e 00 65 cd 1d    ; cmp qword ptr [rsi], 500000000
40 0f 9c c7             ; setl dil
48 89 3c 24             ; mov [rsp], rdi
48 83 64 24 38 00       ; and qword ptr [rsp + 56], 0
48 8d 75 c0             ; lea rsi, [rbp - 64]
48 8b 05 0e ff ff ff    ; mov rax, [rip + patch]                  # read it as the process does, if it is skewed
80 38 00                ; cmp byte ptr [rax], 0
74 17                   ; je 1f
ff 15 fb fe ff ff       ; call [rip + clock_gettime]
48 69 45 c0 00 ca 9a 3b ; imul rax, [rbp - 64], 1000000000
48 03 45 c8             ; add rax, [rbp - 56]
48 89 44 24 38          ; mov [rsp + 56], rax
8b 3c 24                ; 1: mov edi, [rsp]                       # rcx: true time; rax: the true deadline
48 8d 75 c0             ; lea rsi, [rbp - 64]
b8 e4 00 00 00          ; mov eax, 228
0f 05                   ; syscall
48 69 0e 00 ca 9a 3b    ; imul rcx, [rsi], 1000000000
48 03 4e 08             ; add rcx, [rsi + 8]
48 8b 44 24 30          ; mov rax, [rsp + 48]
48 83 7c 24 38 00       ; cmp qword ptr [rsp + 56], 0
74 08                   ; je 2f
48 2b 44 24 38          ; sub rax, [rsp + 56]
48 01 c8                ; add rax, rcx
48 8b 54 24 30          ; 2: mov rdx, [rsp + 48]                  # a deadline in doubt ends with the doubt
48 3b 15 c0 fe ff ff    ; cmp rdx, [rip + doubt_from]
7c 13                   ; jl 3f
48 8b 35 bf fe ff ff    ; mov rsi, [rip + doubt_until]
48 39 f1                ; cmp rcx, rsi
7d 07                   ; jge 3f
48 39 f0                ; cmp rax, rsi
48 0f 4f c6             ; cmovg rax, rsi
4c 8b 5c 24 08          ; 3: mov r11, [rsp + 8]
48 39 d0                ; cmp rax, rdx
74 42                   ; je 4f
48 39 c8                ; cmp rax, rcx                            # a deadline in the past may be negative
48 0f 4c c1             ; cmovl rax, rcx
31 d2                   ; xor edx, edx
b9 00 ca 9a 3b          ; mov ecx, 1000000000
48 f7 f1                ; div rcx
48 8d 74 24 10          ; lea rsi, [rsp + 16]                     # pass the copy instead of the argument
41 8b 4b 0c             ; mov ecx, [r11 + 12]
48 89 04 0e             ; mov [rsi + rcx], rax
48 89 54 0e 08          ; mov [rsi + rcx + 8], rdx
41 8b 43 08             ; mov eax, [r11 + 8]
48 89 74 05 d0          ; mov [rbp + rax - 48], rsi
48 8b 05 56 fe ff ff    ; mov rax, [rip + mark]
48 89 44 24 38          ; mov [rsp + 56], rax
48 8b 45 10             ; mov rax, [rbp + 16]                     # the seventh argument of syscall()
48 89 04 24             ; mov [rsp], rax
eb 06                   ; jmp 5f
48 83 64 24 38 00       ; 4: and qword ptr [rsp + 56], 0          # nothing changes, so jump instead of calling
48 8b 7d d0             ; 5: mov rdi, [rbp - 48]
48 8b 75 d8             ; mov rsi, [rbp - 40]
48 8b 55 e0             ; mov rdx, [rbp - 32]
48 8b 4d e8             ; mov rcx, [rbp - 24]
4c 8b 45 f0             ; mov r8, [rbp - 16]
4c 8b 4d f8             ; mov r9, [rbp - 8]
48 83 7c 24 38 00       ; cmp qword ptr [rsp + 56], 0
75 04                   ; jne 6f
c9                      ; leave
41 ff 23                ; jmp [r11]
41 ff 13                ; 6: call [r11]
48 83 64 24 38 00       ; and qword ptr [rsp + 56], 0
c9                      ; leave
c3                      ; ret
"""
CODE: Final = b"".join(bytes.fromhex(line.partition(";")[0]) for line in LISTING.splitlines())

_LEA_R11_AND_JUMP: Final = bytes.fromhex("4c 8d 1d 05 00 00 00 e9")  # r11 points to the end of the jump
_ROW: Final = struct.Struct("<8si Q II III III")  # those two, the function, its ``TimedCall`` with arguments in bytes


def page(clock_gettime: int, patch: int, functions: Mapping[str, int]) -> tuple[bytes, dict[str, int]]:
    """Return the content of the page, and the offset at which a call of each function must enter it.

    All arguments are addresses in the process.
    """
    content = _HEAD.pack(MARK, clock_gettime, patch) + CODE
    entries = {}
    for name, address in functions.items():
        call = CALLS[name]
        entries[name] = len(content)
        to_code = CODE_AT - (len(content) + len(_LEA_R11_AND_JUMP) + 4)
        conditions = [word for argument, *rest in (call.first, call.second) for word in (8 * argument, *rest)]
        content += _ROW.pack(_LEA_R11_AND_JUMP, to_code, address, 8 * call.argument, call.offset, *conditions)
    return content, entries
