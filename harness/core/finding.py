"""A finding: one distinct reason why a trial is not valid. This module also says when two crashes are the same."""

from __future__ import annotations

import re
from typing import Annotated, Final

import msgspec

from quorumquake.harness.core.known import Recognition, without_numbers

CRASHES: Final = ("server-crash", "unreadable-data")  # the anomalies that quote a server's last message
UNKNOWN: Final = "unknown"
FAILED: Final = "failed"
SIGNATURE: Final = 60  # characters at the start of a message; later ones often quote keys and regions
_WITHOUT_PLACE: Final = 120  # characters in the signature of a crash that names no source line

# How runs and ``fuzz`` introduce a line of a server's log.
_INTRODUCTION: Final = re.compile(
    r".*?(?:\(exit code [^)]*\)(?:\.(?: |$)|[^:]*(?:: |$))|only this program ran: |at the failpoint [^:]*?(?:: |\. ))"
)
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


class Finding(msgspec.Struct, frozen=True):
    """A reason why a trial is not valid, or what an advisory check has found.

    Attributes:
        name: the name of an anomaly, or ``unknown`` or ``failed``.
        signature: distinguishes findings with the same name, such as panics at different places.
        summary: the explanation for the user.
        program: the file in the trial's folder that ``fuzz`` repeats, if a program showed the finding.
        cluster_options: the options that ``fuzz`` needs for that.
        recognised: the bug of docs/findings.md that it matches or resembles.
        only_reported: an advisory check has found it, and it does not count for the verdict.
        steps: the length of its program; 0 if it has none, or comes from an older tally.
    """

    name: str
    signature: str
    summary: str
    program: Annotated[str, msgspec.Meta(pattern=r"^([\w-]+/program\.json)?\Z")] = ""
    cluster_options: tuple[str, ...] = ()
    recognised: Recognition | None = None
    only_reported: bool = False
    steps: int = 0

    @property
    def match(self) -> str:
        """The id of the known bug that the finding matches; empty if it matches none or only resembles one."""
        return self.recognised.id if self.recognised and self.recognised.relation == "matches" else ""

    @property
    def key(self) -> tuple[str, str, str]:
        """What two findings must share to be listed as one. A known bug never absorbs a finding that may be new."""
        if self.name not in CRASHES:
            return self.name, self.signature, self.match
        # Tallies of 61a251f0 have several forms of a crash's signature, and a summary may be cut before its place.
        place = _PLACE.search(self.signature)
        return self.name, crash_signature(f"{self.summary} {place[0]}" if place else self.summary), self.match


def crash_signature(sentence: str) -> str:
    """Return ``panic_signature`` for the line of the log that a sentence about a crash quotes."""
    return panic_signature(quoted_line(sentence))


def quoted_line(sentence: str) -> str:
    """Return the line of a server's log that a sentence about a crash quotes; empty if it quotes none."""
    text = " ".join(sentence.split())
    introduction = _INTRODUCTION.match(text)
    return text[introduction.end() :] if introduction else text


def panic_signature(line: str) -> str:
    """Return the start of a server's last message without its numbers, and the place in the source that panicked.

    It is empty if the line does not say why the server ended.
    """
    line = " ".join(line.split())
    if header := _FATAL.match(line):
        line = line[header.end() :]
    elif _ROUTINE.match(line):
        return ""
    found = _PLACE.search(line)
    place = next(filter(None, found.groups())) if found else ""
    # The further fields of TiKV's panics name threads and regions. PD has no place, and its cause is in such a field.
    field = (_BEFORE_TRACE.search(line) or _FIRST_FIELD.match(line)) if place else None
    message = field[1] if field else _AFTER_MESSAGE.split(_THREAD.sub("", line))[0].removeprefix('["')
    message = without_numbers(message).rstrip('"]. ')
    return f"{message[:SIGNATURE].rstrip()} [location={place}]" if place else message[:_WITHOUT_PLACE]
