"""``program.jsonl``: how each of the user's commands ended. Their output is in ``program/``, and in no bug report."""

import contextlib
import os
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.record import Folder, Record

type Step = Literal["prepare", "first-verify", "load", "verify"]
type Ending = Literal["exit", "signal", "timeout", "stopped"]

UNDECIDED: Final = 125  # the exit code of a check that could not decide, as for ``git bisect run``
NOT_STARTED: Final = frozendict({126: "the shell cannot execute it", 127: "the shell did not find it"})
_SIGNALLED: Final = range(129, 193)  # a shell's exit codes for a child that a signal has ended
_READ: Final = 1 << 16  # bytes at the end of an output


class Outcome(msgspec.Struct, frozen=True):
    """The end of a command.

    Attributes:
        command: without its credentials.
        ending: ``stopped`` means that the run had no more use for it.
        code: the exit code, or the number of the signal.
        time: when it ended, in ns since the start of the run; 0 before that start.
        doubt: why the cluster may not have served a ``verify`` that failed.
    """

    step: Step
    command: str
    ending: Ending
    code: int
    took_s: float
    time: int = 0
    doubt: str = ""

    @property
    def option(self) -> str:
        """The option that has named the command."""
        return f"--{self.step.removeprefix('first-')}"

    @property
    def has_passed(self) -> bool:
        """Whether it ended by itself, with 0."""
        return self.ending == "exit" and self.code == 0

    @property
    def has_failed(self) -> bool:
        """Whether the program itself has reported a failure."""
        return self.ending == "exit" and self.code not in (0, UNDECIDED, *NOT_STARTED, *_SIGNALLED)

    @property
    def is_early(self) -> bool:
        """Whether it is a load that ended before the healing."""
        return self.step == "load" and self.ending != "stopped"

    @property
    def words(self) -> str:
        """How it ended, as a predicate."""
        if self.ending != "exit":
            ends = {"signal": f"was ended by signal {self.code}", "timeout": "exceeded --command-timeout"}
            return ends.get(self.ending, "was stopped by the run")
        meanings = NOT_STARTED | {UNDECIDED: "it could not decide"} | dict.fromkeys(_SIGNALLED, "a signal ended it")
        return f"ended with exit code {self.code}" + (f": {meanings[self.code]}" if self.code in meanings else "")


PROGRAM: Final[Record[Outcome]] = Record("program.jsonl", Outcome)


def output_path(folder: Folder, step: Step) -> Path:
    """Return the file with the output of all attempts of a step."""
    return folder.path / "program" / f"{step}.log"


def last_output(folder: Folder, step: Step, lines: int) -> list[str]:
    """Return the last lines of that file; none if it is missing or a link."""
    path = output_path(folder, step)
    with contextlib.suppress(OSError):
        if not path.is_symlink() and not path.parent.is_symlink():
            with open_regular(path) as file:
                file.seek(max(file.seek(0, os.SEEK_END) - _READ, 0))
                return file.read(_READ).decode(errors="replace").splitlines()[-lines:]
    return []
