"""Separates a panic's own message from the lines around it. Only that message may excuse the panic.

After a panic TiKV has two loggers, and one may write into the middle of the other's line.
"""

import itertools
import re
from collections.abc import Sequence
from typing import Final, NamedTuple

CRASH_CODES: Final = frozenset({132, 134, 135, 136, 139})  # SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGSEGV
CUT: Final = " ..."  # stands for the part of a line that was not kept

FATAL: Final = re.compile(r'\[FATAL\]|"level":"(?:FATAL|fatal)"')
TRACE: Final = re.compile(r' \[(?:backtrace|stack)=|,"(?:backtrace|stack)":')
BACKTRACE: Final = re.compile(r' \[backtrace=|,"backtrace":')  # of TiKV
RUST_PLACE: Final = re.compile(r' \[location=[^]]+\.rs:\d+\]|,"location":"[^"]+\.rs:\d+"')

_TEXT: Final = r'"(?:[^"\\]|\\.)*+'  # without its closing quote
_VALUE: Final = rf'(?:{_TEXT}"|[^]\s"[]*)'
_LEVEL: Final = r"\[FATAL\] (?:\[[\w.<>-]+:\d+\] )?"
# The start of a panic of TiKV up to its message, which may be cut; and all that may follow before the backtrace.
_MESSAGE: Final = re.compile(rf'{_LEVEL}\[(?:{_VALUE}\]|{_TEXT}\\?$)|"level":"FATAL".*?"message":{_TEXT}"?')
_AFTER_MESSAGE: Final = re.compile(rf'(?: \[context={_VALUE}\])?|(?:,"\w+":(?:{_TEXT}"|\d+))*')
_HEADER: Final = re.compile(r"\[\d{4}/\d\d/\d\d [\d:.]+ [+-]|\[(?:DEBUG|INFO|WARN|ERROR|FATAL)\]")
_BEFORE_LEVEL: Final = re.compile(r'(?:\[[\d/]+ [\d:. +-]+\] |{(?:"\w+":"[^"]*",)*)$')
_OF_PD: Final = re.compile(rf'{_LEVEL}\["?panic"?\]|"level":"FATAL".*"message":"panic"')
_OF_RUNTIME: Final = re.compile(r"\s*(?:thread '.*' panicked at|panic: |fatal error: |SIG[A-Z]+: )")
_AFTER_RUNTIME_MESSAGE: Final = re.compile(
    rf"\s*$|goroutine \d|stack backtrace:|note: run with|\W?\d{{4}}[/-]\d\d|{{\"|{_OF_RUNTIME.pattern}"
)
# PD and etcd log the error of a panic in such a record, and then panic with its message alone.
_PANIC_RECORD: Final = re.compile(
    r'\[PANIC\] (?:\[[^]]*:\d+\] )?\["?(?P<text>[^]"\\]+)|"level":"(?i:panic)".*?"(?:message|msg)":"(?P<json>[^"\\]+)'
)
# What Rust and C++ print when they abort.
_ABORT: Final = re.compile(r"memory allocation of \d+ bytes failed|^\s*what\(\): .*")
_FRAMES: Final = re.compile(r' ?(?:\[|,")(?:backtrace|stack)(?:=|":)"(.*?)(?:"\]|(?<!\\)"(?=[,}])|$)')  # text or JSON
_AFTER_CUT: Final = re.compile(rf"(?<={re.escape(CUT)})(?=[ ,])")
_LOGGER_ENDED: Final = "slog::Fuse Drain"  # the first panic ends the logger, so a thread that still uses it panics


class OwnWords(NamedTuple):
    """What a server has said about its own crash.

    Attributes:
        texts: the parts of lines that certainly belong to it.
        is_whole: false if a part may be missing, because its line is torn or cut.
    """

    texts: list[str]
    is_whole: bool = True

    def find(self, pattern: re.Pattern[str]) -> str:
        """Return the first text with this pattern; empty if there is none."""
        return next(filter(pattern.search, self.texts), "")


def own_words(exit_code: int, lines: Sequence[str], *, is_crash: bool) -> OwnWords | None:
    """Return the words of the panic with which ``lines`` begin, or else of a signal; None for any other exit.

    With ``is_crash``, the first line is a panic in any format, unless the exit code is that of a signal.
    """
    first, rest = (lines[0], lines[1:]) if lines else ("", ())
    if is_of_tikv(first):
        return _of_tikv(first)
    if _OF_RUNTIME.match(first):
        texts = [first, *itertools.takewhile(lambda line: not _AFTER_RUNTIME_MESSAGE.match(line), rest)]
    elif _OF_PD.search(first) or (is_crash and exit_code not in CRASH_CODES):
        texts = [first]
    elif exit_code in CRASH_CODES:  # TiKV may abort while it exits after a fatal error
        texts = [line for line in lines if FATAL.search(line)]
        texts += [match[0] for match in map(_ABORT.search, lines) if match]
    else:
        return None
    texts = [TRACE.split(text)[0] for text in (*texts, *(line for line in rest if announces(line, first)))]
    return OwnWords(texts, not any(text.endswith(CUT) for text in texts))


def is_of_tikv(line: str) -> bool:
    """Return whether a line has a panic of TiKV, in text or JSON."""
    fatal = FATAL.search(line)
    return bool(fatal and (BACKTRACE.search(line, fatal.end()) or RUST_PLACE.search(line, fatal.end())))


def without_foreign_start(line: str) -> str:
    """Return a panic of TiKV without the unfinished line of another logger before it."""
    fatal = FATAL.search(line)
    return line[_start_of_record(line, fatal.start()) :] if fatal and is_of_tikv(line) else line


def is_further_panic(line: str) -> bool:
    """Return whether a line that follows a panic has a second, independent panic.

    Only panics of TiKV count. Its threads never unwind, so one thread's panic cannot cause that of another.
    """
    return is_of_tikv(line) and _of_tikv(line).is_whole and _LOGGER_ENDED not in line


def announces(line: str, panic: str) -> bool:
    """Return whether a line is the record that a program in Go has logged for this panic."""
    record = _PANIC_RECORD.search(line)
    return bool(record and (record["text"] or record["json"]) in TRACE.split(panic)[0])


def split_backtrace(text: str) -> tuple[str, list[str]]:
    """Return a text without the backtrace that a server has logged in one field, and the lines of that backtrace."""
    if (field := _FRAMES.search(text)) is None:
        return text, []
    frames, *later_fields = _AFTER_CUT.split(field[1], maxsplit=1)  # a cut field has no closing quote
    lines = [line.replace("\\t", "  ") for line in frames.split("\\n") if line.strip()]
    return "".join([text[: field.start()], *later_fields, text[field.end() :]]), lines


def _of_tikv(line: str) -> OwnWords:
    fatal = FATAL.search(line)
    assert fatal is not None
    end = BACKTRACE.search(line, fatal.end()) or RUST_PLACE.search(line, fatal.end())
    assert end is not None
    head = line[: end.start()]
    message = _MESSAGE.match(head, fatal.start())
    if message is None or _HEADER.search(head, fatal.end(), message.end()):
        return OwnWords([], is_whole=False)
    is_whole = bool(_AFTER_MESSAGE.fullmatch(head, message.end())) and not head.endswith(CUT)
    return OwnWords([head[_start_of_record(head, fatal.start()) : message.end()]], is_whole)


def _start_of_record(line: str, level: int) -> int:
    """Return where the record begins that has its level at this position."""
    start = _BEFORE_LEVEL.search(line, max(0, level - 100), level)
    return start.start() if start else level
