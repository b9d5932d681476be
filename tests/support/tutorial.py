"""Reads docs/tutorial.md as a reader follows it: commands, their exit codes and output, and the files to edit."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

PAGE = Path(__file__).parents[2] / "docs" / "tutorial.md"
IN_DOCKER = "3. Test a real TiKV"

_STEP = re.compile(
    r"^    (?P<command>quorumquake [^\n]+)$|^```(?P<language>\w+)\n(?P<block>.*?)^```$|`(?P<file>\w+\.(?:py|toml))`",
    re.MULTILINE | re.DOTALL,
)


class Command(NamedTuple):
    """A command line, with the exit code that its comment promises."""

    line: str
    code: int

    @property
    def words(self) -> list[str]:
        return shlex.split(self.line)[1:]


class Block(NamedTuple):
    """A fenced block. ``file`` is the file that the text named last before it."""

    language: str
    text: str
    file: str


def sections() -> dict[str, str]:
    """Return the text of each step by its heading, with continued lines joined."""
    text = re.sub(r" \\\n +", " ", PAGE.read_text(encoding="utf-8"))
    return {part.partition("\n")[0]: part for part in re.split(r"^## ", text, flags=re.MULTILINE)[1:]}


def steps(section: str) -> Iterator[Command | Block]:
    file = ""
    for found in _STEP.finditer(section):
        if found["command"]:
            line, code = found["command"].split("# exit code ")
            yield Command(line.strip(), int(code))
        elif found["language"]:
            yield Block(found["language"], found["block"], file)
        else:
            file = found["file"]


def docker_runs() -> list[Command]:
    """Return the run on TiKV and the positive control."""
    return [each for each in steps(sections()[IN_DOCKER]) if isinstance(each, Command) and each.words[0] == "run"]
