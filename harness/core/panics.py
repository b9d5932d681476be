"""Reads the last message of a server: where it panicked, and when two panics are the same."""

import re
from typing import Final

from quorumquake.harness.core.known import without_numbers

SIGNATURE: Final = 60  # characters at the start of a message; later ones often quote keys and regions
_WITHOUT_PLACE: Final = 120  # characters in the signature of a crash that names no source line

# After a panic TiKV has two loggers, so parts of other lines may precede its level, or follow that.
_FATAL: Final = re.compile(
    r'.*?(?:\[FATAL\] ?(?:\[[\w.-]+:\d+\] |\[<unknown>\] )?|"level":"(?:FATAL|fatal)".*?"message":)'
)
_ROUTINE: Final = re.compile(r'\[[\d/]+ [^]]+\] \[|\{"level":')  # the start of any other line of a log
_PLACE: Final = re.compile(r'\[location=([^]]+)\]|"location":"([^"]+)"|panicked at (\S+\.rs:\d+)| at (\S+\.go:\d+)\.?$')
_THREAD: Final = re.compile(r"thread '[^']*' panicked at (?:\S+\.rs:[\d:]+ ?)?")
_QUOTED: Final = r'"((?:[^"\\]|\\.)*)"'
_FIRST_FIELD: Final = re.compile(rf"\[?{_QUOTED}")
_BEFORE_TRACE: Final = re.compile(rf"\[{_QUOTED}\] \[(?:context|backtrace|location)=")
_AFTER_MESSAGE: Final = re.compile(r' \[(?:backtrace|stack|location)=|,"(?:backtrace|stack)":| at \S+\.go:\d+\.?$')


def panic_place(line: str) -> str:
    """Return the source file and line that a server's last message names, as ``src/peer.rs:10``; empty if none."""
    found = _PLACE.search(_without_header(line))
    return next(filter(None, found.groups())) if found else ""


def panic_signature(line: str) -> str:
    """Return the start of a server's last message without its numbers, and the place in the source that panicked.

    It is empty if the line does not say why the server ended.
    """
    place, line = panic_place(line), _without_header(line)
    # The further fields of TiKV's panics name threads and regions. PD has no place, and its cause is in such a field.
    field = (_BEFORE_TRACE.search(line) or _FIRST_FIELD.match(line)) if place else None
    message = field[1] if field else _AFTER_MESSAGE.split(_THREAD.sub("", line))[0].removeprefix('["')
    message = without_numbers(message).rstrip('"]. ')
    return f"{message[:SIGNATURE].rstrip()} [location={place}]" if place else message[:_WITHOUT_PLACE]


def _without_header(line: str) -> str:
    """Return what follows the time and the level of a fatal line; nothing for a routine line of a log."""
    line = " ".join(line.split())
    if header := _FATAL.match(line):
        return line[header.end() :]
    return "" if _ROUTINE.match(line) else line
