"""Tells the live page of a command about its runs, also about those in worker processes.

The command names an empty folder in a variable, which its workers inherit. Each run keeps one small file there. So no
command has to pass an option to its runs, and the page never searches for them.
"""

import contextlib
import os
import secrets
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.live import announcements_folder

SUFFIX: Final = ".run"  # of the file of each run in that folder
BROKEN_LIMITS: Final = "broken-limits.txt"  # in that folder, with one on each line


def announce_broken_limits(limits: Iterable[str]) -> None:
    """Tell the page, if the command has one, which limits it has broken. The runs themselves may all be valid."""
    if folder := announcements_folder():
        with contextlib.suppress(OSError):
            (folder / BROKEN_LIMITS).write_text("\n".join(printable(limit, 400) for limit in limits), "utf-8")


class Announcement(msgspec.Struct, frozen=True):
    """A run of a watched command. ``folder`` is a path as bytes, since it need not be Unicode."""

    folder: bytes
    pid: int
    step: str = ""
    has_ended: bool = False
    is_checking: bool = False


class Announcer(Watcher):
    """Keeps the announcement of a run up to date, and passes all progress on. Always ``close`` it."""

    def __init__(self, announcements: Path, run_folder: Path, watcher: Watcher) -> None:
        self._file = announcements / f"{secrets.token_hex(8)}{SUFFIX}"
        self._folder = os.fsencode(run_folder.absolute())
        self._watcher = watcher
        self._write("starting the cluster")

    def say(self, sentence: str) -> None:
        """Pass a sentence on."""
        self._watcher.say(sentence)

    def begin_check(self) -> None:
        """Announce the check, and pass it on."""
        self._write("checking the history", is_checking=True)
        self._watcher.begin_check()

    def step(self, what: str) -> None:
        """Announce a step, and pass it on."""
        self._write(printable(str(what)))  # msgspec cannot encode a WarningText
        self._watcher.step(what)

    def observe(self, op: Op) -> None:
        """Pass an operation on."""
        self._watcher.observe(op)

    def tick(self) -> None:
        """Pass a tick on."""
        self._watcher.tick()

    def judged(self, operations: int) -> None:
        """Pass the progress of the check on."""
        self._watcher.judged(operations)

    def close(self) -> None:
        """Announce the end of the run."""
        self._write("", has_ended=True)

    def _write(self, step: str, *, has_ended: bool = False, is_checking: bool = False) -> None:
        draft = self._file.with_suffix(".draft")
        with contextlib.suppress(OSError):  # the page must never disturb the run
            draft.write_bytes(
                msgspec.json.encode(Announcement(self._folder, os.getpid(), step, has_ended, is_checking))
            )
            draft.replace(self._file)
