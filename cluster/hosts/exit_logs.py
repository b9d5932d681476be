"""Finds the lines in a server's log that show why it ended."""

import itertools
import re
from typing import Final

from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.harness.history.damaged_files import MAY_NAME_DAMAGE
from quorumquake.harness.history.panic_words import (
    BACKTRACE,
    CUT,
    FATAL,
    RUST_PLACE,
    TRACE,
    announces,
    is_further_panic,
    own_words,
    without_foreign_start,
)
from quorumquake.harness.history.server_exits import DISK_FULL, FAILPOINT_PANIC_LINE, NO_RESOURCES, Cause

_LINES: Final = 10
_NEAR: Final = 50  # so far from a line may be a part of its panic, or the error of a disk that ended the server
_FURTHER: Final = 4  # panics of other threads, after those lines
_LENGTH: Final = 600  # characters of a line; a server may log a backtrace, or its whole configuration, on one line
_EXCUSE: Final = re.compile(f"{NO_RESOURCES.pattern}|{FAILPOINT_PANIC_LINE.pattern}", re.IGNORECASE)


def explain_exit(code: int, log: list[str], profile: ServerProfile) -> tuple[Cause, list[str]]:
    """Return ``crash`` or ``other`` as the cause of a server's exit, and the log lines that show why it ended.

    A panic is no crash if its own message blames a lack of resources, or if a torn line may do so.
    """
    panic = _find_panic(log, profile)
    if panic is None:
        panic = _find_panic(log := _with_joined_panic(log), profile)
    lines = log[-_LINES:] if panic is None else _lines_of_panic(code, log, panic, profile)
    words = own_words(code, lines, is_crash=panic is not None)
    if words is None:
        if not any(map(DISK_FULL.search, lines)):
            lines += [line for line in log[-_LINES - _NEAR : -_LINES] if DISK_FULL.search(line)][-1:]
        return "other", [cut(line) for line in lines]
    lacks_resources = words.find(NO_RESOURCES) or (not words.is_whole and NO_RESOURCES.search(lines[0]))
    return "other" if lacks_resources else "crash", [_cut_with_excuse(line) for line in lines]


def _find_panic(log: list[str], profile: ServerProfile) -> int | None:
    return next((number for number, line in enumerate(log) if profile.panic.search(line)), None)


def _with_joined_panic(log: list[str]) -> list[str]:
    """Join the lines of a panic of TiKV that another logger has torn before its backtrace."""
    for start in (number for number in reversed(range(len(log))) if FATAL.search(log[number])):
        near = log[start : start + _NEAR]
        end = next((number for number, line in enumerate(near) if BACKTRACE.search(line)), None)
        if end is not None and any(map(RUST_PLACE.search, near[end:])):  # some warnings have a backtrace, but no place
            return [*log[:start], " ".join(near[: end + 1]), *log[start + end + 1 :]]
    return log


def _lines_of_panic(code: int, log: list[str], panic: int, profile: ServerProfile) -> list[str]:
    """Return the lines to quote for the panic at line ``panic``.

    These are its first lines, its further lines on a lack of resources, and the panics of other threads.
    """
    end = panic + _LINES
    lines = [_mended(log, number, profile) for number in range(panic, min(end, len(log)))]
    if (words := own_words(code, log[panic : panic + _NEAR], is_crash=True)) and len(words.texts) > _LINES:
        lines += [text for text in words.texts[_LINES:] if NO_RESOURCES.search(text)][:1]
    records = [line for line in log[max(0, panic - _NEAR) : panic] if announces(line, lines[0])][-1:]
    further = (_mended(log, number, profile) for number in range(end, len(log)) if is_further_panic(log[number]))
    return [*lines, *filter(NO_RESOURCES.search, records), *itertools.islice(further, _FURTHER)]


def _mended(log: list[str], number: int, profile: ServerProfile) -> str:
    """Return line ``number`` of a log, repaired if it is a panic of TiKV that another logger has torn.

    The repair removes the other logger's text before the panic, and appends the panic's location from a later line.
    """
    line = log[number]
    own = without_foreign_start(line)
    if not profile.panic.search(line.removesuffix(own)):
        line = own
    if profile.panic.search(line) and BACKTRACE.search(line) and not RUST_PLACE.search(line):
        for later in itertools.takewhile(lambda each: not profile.panic.search(each), log[number + 1 :]):
            if place := RUST_PLACE.search(later):
                return line + later[place.start() :]
    return line


def _cut_with_excuse(line: str) -> str:
    """Shorten a line of a log, but keep the words that excuse the server's exit, even at the end of a long message."""
    words = own_words(0, [line], is_crash=False)
    kept = []
    for pattern in (_EXCUSE, MAY_NAME_DAMAGE):
        message = words.find(pattern) if words and words.is_whole else TRACE.split(line)[0]
        if (excuse := pattern.search(message)) and excuse.end() > _LENGTH:
            kept.append(excuse[0])
    return cut(line, " ".join(kept))


def cut(line: str, kept: str = "") -> str:
    """Shorten a long line of a log for a message, but keep a panic's ``location`` (its file and line in the source).

    ``kept`` is text from the omitted part of the line, which the result quotes after the cut.
    """
    if len(line) <= _LENGTH:
        return line
    place = max(line.rfind(" [location="), line.rfind(',"location":'))
    if 0 <= place <= _LENGTH:
        return line[: place + _LENGTH]
    middle = f"{CUT} {kept}{CUT}" if kept else CUT
    return line[:_LENGTH] + middle + (line[place : place + _LENGTH] if place >= 0 else "")
