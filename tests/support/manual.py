"""Reads a page of the manual as a reader follows it: commands, their exit codes and output, and the files to write.

- An indented line that begins with ``quorumquake`` is a command. It ends with 0, unless a comment says ``exit code N``.
- A command whose comment says ``in Docker`` needs real servers, although its words do not show that. It is skipped.
- A fenced block is a file if the paragraph before it says "Write", "Save" or "Commit", and names one.
- A block of ``text`` is a part of the last command's output. A line with three dots stands for omitted lines.
- A ``diff`` changes the file that the text has named last.
"""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parents[2] / "docs"

_FILE = r"`(?P<file>[\w-]+\.(?:py|toml))`"
_STEP = re.compile(
    rf"^    (?P<command>quorumquake [^\n]+)$|^```(?P<language>\w+)\n(?P<block>.*?)^```$|{_FILE}|^## ",
    re.MULTILINE | re.DOTALL,
)
_WRITE = re.compile(rf"\b(?:[Ww]rite|Save|Commit)\b[^`]*{_FILE}")
_NEEDS_SERVERS = re.compile(r"--cluster docker|--kv-binary|--hosts|://|\bv\d+\.\d+\.\d|^quorumquake cluster ")


class Command(NamedTuple):
    """A command line, with the exit code that its comment promises."""

    line: str
    code: int

    @property
    def words(self) -> list[str]:
        return shlex.split(self.line)[1:]

    @property
    def can_run_alone(self) -> bool:
        """Whether it needs no real server, and is no pattern."""
        return not _NEEDS_SERVERS.search(self.line) and not self.line.endswith("[options]")


class Block(NamedTuple):
    """A fenced block.

    Attributes:
        file: the file that it writes or changes; empty if there is none.
        after: the last command before it in its section.
    """

    language: str
    text: str
    file: str
    after: Command | None


def steps(page: str) -> Iterator[Command | Block]:
    """Yield the commands and blocks of a page, such as ``tutorial.md``."""
    text = re.sub(r" \\\n +", " ", (DOCS / page).read_text(encoding="utf-8"))
    named, command = "", None
    for found in _STEP.finditer(text):
        if found["command"]:
            line, _, comment = found["command"].partition("  #")
            code = int(comment.partition("exit code ")[2] or 0)
            if command := None if "in Docker" in comment else Command(line.strip(), code):
                yield command
        elif found["language"]:
            written = _WRITE.search(text[: found.start()].rstrip().rpartition("\n\n")[2])
            file = named if found["language"] == "diff" else written["file"] if written else ""
            yield Block(found["language"], found["block"], file, command)
        elif found["file"]:
            named = found["file"]
        else:
            command = None


def commands(page: str) -> list[Command]:
    return [each for each in steps(page) if isinstance(each, Command)]


def docker_runs_of_tutorial() -> list[Command]:
    """Return the run on TiKV and the positive control."""
    return [each for each in commands("tutorial.md") if each.words[0] == "run" and not each.can_run_alone]
