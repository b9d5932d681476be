"""Reads a unified diff, as git, GitHub and ``diff -u`` write it.

We do not use unidiff 1.0: it refuses or misnames a file in all 7 forms of git in our tests, and accepts damaged diffs.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.encoding import decode
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import DIFF_SIZE, read_bytes
from quorumquake.harness.core.text import printable

_NO_FILE: Final = "/dev/null"
_HUNK: Final = re.compile(r"@@ -\d{1,9}(?:,(\d{1,9}))? \+(\d{1,9})(?:,(\d{1,9}))? @@")
_QUOTED: Final = r'"(?:[^"\\]|\\.)*"'
_MOVE: Final = re.compile(r"(rename|copy) (from|to) (.+)")
_GIT_HEADER: Final = re.compile(r"(old|new|deleted|similarity|dissimilarity|index|rename|copy) |Binary files ")
_BINARY: Final = re.compile(r"Binary files (.+) and (.+) differ")
_MAIL: Final = re.compile(r"^(?=Subject: )", re.MULTILINE)
_COVER_LETTER: Final = re.compile(r"Subject: \[[^\]\n]* 0+/\d+\]")
# What precedes the change in a mail: the summary of the files, or without one, the last sentence of the message.
_SUMMARY: Final = re.compile(r"^ \d+ files? changed.*\n(?: [a-z].*\n)*\r?\n(?=diff --git )", re.MULTILINE)
_SENTENCE: Final = re.compile(r"^\w\S* .*\n\r?\n(?=diff --git )", re.MULTILINE)
_ADVICE: Final = "write it with `git diff BASE...HEAD`"


class Edit(msgspec.Struct, frozen=True):
    """Adjacent changed lines: ``added`` lines from ``line`` on have replaced ``removed``.

    ``line`` is a number of the new file. If nothing was added, it is the line after the gap.
    """

    line: int
    added: int
    removed: tuple[str, ...] = ()


class ChangedFile(msgspec.Struct, frozen=True):
    """What a diff does to one file. A binary file, or one that was only renamed, has no edits.

    Attributes:
        path: the new path; the old one if the file is deleted.
        lines: the text of each line of the new file that the diff shows, by its number.
    """

    path: str
    edits: tuple[Edit, ...] = ()
    lines: dict[int, str] = {}
    is_deleted: bool = False

    @property
    def added(self) -> list[int]:
        """The numbers of the added lines in the new file."""
        return [number for edit in self.edits for number in range(edit.line, edit.line + edit.added)]


class Diff(msgspec.Struct, frozen=True):
    """A diff. ``name`` is its file, as the user named it."""

    name: str
    files: tuple[ChangedFile, ...]

    @property
    def paths(self) -> tuple[str, ...]:
        """The paths of the changed files."""
        return tuple(file.path for file in self.files)


def read_diff(path: Path, say: Callable[[str], None]) -> Diff:
    """Read a diff from a file or a pipe, and ``say`` if its encoding is a guess.

    Raises:
        UsageError: it cannot be read, is no unified diff, or does not describe one change of each file.
    """
    decoded = decode(read_bytes(path, DIFF_SIZE))
    diff = parse_diff(decoded.text, str(path))
    if decoded.assumption:
        say(f"{path}: assumed {decoded.assumption}")
    return diff


def parse_diff(text: str, name: str) -> Diff:
    """Parse the text of a diff; ``name`` appears in messages. Raises UsageError."""
    if not text.strip():
        raise UsageError(f"the diff {name} is empty: {_ADVICE}")
    files = _Parser(_without_messages(text), name).files()
    if not files:
        hint = "write it with --no-color" if "\x1b[" in text else _ADVICE
        raise UsageError(f"{name} is no unified diff: {hint}")
    return Diff(name, files)


def _without_messages(text: str) -> str:
    """Empty the lines of the messages in the output of ``git format-patch``, because a message may quote a diff."""
    before, *mails = _MAIL.split(text)
    parts = [before]
    for mail in mails:
        ends = [found.end() for found in [*_SUMMARY.finditer(mail)] or _SENTENCE.finditer(mail)]
        start = len(mail) if _COVER_LETTER.match(mail) else max(ends, default=0)
        parts += ["\n" * mail.count("\n", 0, start), mail[start:]]
    return "".join(parts)


@dataclass
class _Section:
    """The part of a diff for one file, while it is read."""

    path: str
    renamed_from: str = ""
    is_deleted: bool = False
    edits: list[Edit] = field(default_factory=list)
    lines: dict[int, str] = field(default_factory=dict)
    next_line: int = 1  # of the new file, after the hunks so far


class _Parser:
    """Goes through the lines once. It skips the text between the files, such as the message of a commit."""

    def __init__(self, text: str, name: str) -> None:
        self._lines = [line.rstrip("\r") for line in text.removesuffix("\n").split("\n")]
        self._name = name
        self._at = 0

    def files(self) -> tuple[ChangedFile, ...]:
        found: dict[str, _Section] = {}
        while self._at < len(self._lines):
            if (section := self._section()) is None:
                continue
            for path in (section.path, section.renamed_from):
                # The later change has moved the lines of the earlier one. But git splits a change of type in two.
                if path in found and not found[path].is_deleted:
                    raise UsageError(f"the diff {self._name} changes {printable(path)} more than once: {_ADVICE}")
            found[section.path] = section
        return tuple(ChangedFile(file.path, tuple(file.edits), file.lines, file.is_deleted) for file in found.values())

    def _peek(self, ahead: int = 0) -> str:
        at = self._at + ahead
        return self._lines[at] if at < len(self._lines) else ""

    def _refusal(self, what: str, advice: str = _ADVICE) -> UsageError:
        return UsageError(f"{self._name}, line {min(self._at + 1, len(self._lines))}: {what}; {advice}")

    def _is_at_names(self) -> bool:
        return self._peek().startswith("--- ") and self._peek(1).startswith("+++ ")

    def _section(self) -> _Section | None:
        """Read the part for a file if one begins here, or else skip a line."""
        line = self._peek()
        if line.startswith(("diff --cc ", "diff --combined ")):
            raise self._refusal("this is the combined diff of a merge")
        if re.fullmatch(r"Only in \S+: \S+", line):
            raise self._refusal("the diff lacks the lines of this file", "write it with `diff -ruN`")
        if _HUNK.match(line):
            raise self._refusal("this hunk belongs to no file")
        if line.startswith("diff --git "):
            section = self._git_header()
        elif self._is_at_names():
            old, new = (_unquoted(re.split(r"\t| +\d{4}-\d\d-\d\d ", self._peek(n)[4:])[0]) for n in (0, 1))
            section = _Section(_plain_path(old, new), is_deleted=new == _NO_FILE)
        else:
            self._at += 1
            return _Section(_plain_path(*binary.groups())) if (binary := _BINARY.fullmatch(line)) else None
        if self._is_at_names():
            self._at += 2
            self._hunk(section)
            while self._peek().startswith("@@"):
                self._hunk(section)
            if self._peek().startswith(("+", "-")) and not re.match(r"--( ?$|- )", self._peek()):
                raise self._refusal("the hunk has more lines than its header says")
        return section

    def _git_header(self) -> _Section:
        first = self._at
        section = _Section(_git_path(self._peek().removeprefix("diff --git ").rstrip()))
        self._at += 1
        while _GIT_HEADER.match(line := self._peek()):
            section.is_deleted |= line.startswith("deleted file")
            if (move := _MOVE.fullmatch(line)) and move[2] == "to":
                section.path = _unquoted(move[3])
            elif move and move[1] == "rename":
                section.renamed_from = _unquoted(move[3])
            self._at += 1
        if not section.path and self._is_at_names():  # `git diff --no-index` compares files of different names
            section.path = _plain_path(_NO_FILE, _unquoted(self._peek(1)[4:].rstrip("\t")))
        if not section.path:
            self._at = first
            raise self._refusal("the name of the file is not clear")
        return section

    def _hunk(self, section: _Section) -> None:
        if not (header := _HUNK.match(self._peek())):
            raise self._refusal("a hunk must begin here, with a header such as `@@ -1,4 +1,5 @@`")
        old_left, new_left = int(header[1] or 1), int(header[3] or 1)
        number = int(header[2])
        if not new_left:  # a hunk without new lines names the line before the gap
            number += 1
        if number < section.next_line:
            raise self._refusal("this hunk begins before the end of the previous one")
        self._at += 1
        added, removed = 0, list[str]()
        while old_left or new_left or self._peek().startswith("\\"):
            line = self._peek()
            mark = line[:1] or " "  # editors remove the space of an empty line
            old_left -= 1 if mark in " -" else 0
            new_left -= 1 if mark in " +" else 0
            if mark not in " +-\\" or min(old_left, new_left) < 0 or self._at >= len(self._lines):
                raise self._refusal("the hunk does not have the lines that its header says")
            if mark == " " and (added or removed):
                section.edits.append(Edit(number - added, added, tuple(removed)))
                added, removed = 0, []
            if mark == "-":
                removed.append(line[1:])
            elif mark != "\\":
                section.lines[number] = line[1:]
                number += 1
                added += 1 if mark == "+" else 0
            self._at += 1
        if added or removed:
            section.edits.append(Edit(number - added, added, tuple(removed)))
        section.next_line = number


def _unquoted(name: str) -> str:
    """Undo git's quoting of a path, which escapes bytes as C does."""
    if not re.fullmatch(_QUOTED, name):
        return name
    escapes = dict(zip(b"abtnvfr", b"\a\b\t\n\v\f\r", strict=True))

    def byte_of(escape: re.Match[bytes]) -> bytes:
        return bytes([int(escape[1], 8) if escape[1] else escapes.get(escape[2][0], escape[2][0])])

    return re.sub(rb"\\(?:([0-3][0-7]{2})|(.))", byte_of, name[1:-1].encode()).decode(errors="replace")


def _common_end(old: str, new: str) -> str:
    """Return the last parts that two paths share: the rest names the two trees, as ``a/`` and ``b/`` do."""
    pairs = zip(reversed(old.split("/")), reversed(new.split("/")), strict=False)
    return "/".join(reversed([part for part, _ in takewhile(lambda pair: pair[0] == pair[1], pairs)]))


def _git_path(names: str) -> str:
    """Return the path in the two names after ``diff --git``, whatever their prefixes; empty if the names differ."""
    if quoted := re.fullmatch(f"({_QUOTED}) ({_QUOTED})", names):
        return _common_end(*map(_unquoted, quoted.groups()))
    words = names.split(" ")  # both names have the same spaces
    return _common_end(" ".join(words[: len(words) // 2]), " ".join(words[len(words) // 2 :]))


def _plain_path(old: str, new: str) -> str:
    """Return the path in the two names of ``diff -u``."""
    only = old if new == _NO_FILE else new
    common = "" if _NO_FILE in (old, new) else _common_end(old, new)
    return (common or re.sub(r"^[ab]/", "", only)).removeprefix("./")
