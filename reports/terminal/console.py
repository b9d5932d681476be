"""Prints text, JSON and Markdown, escaped so that a history cannot send commands to a terminal, CI or renderer."""

import json
import re
import sys
from collections import Counter
from collections.abc import Iterable
from pathlib import PurePath
from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import without_commands
from quorumquake.harness.core.text import escaped

_STYLE: Final = re.compile(r"(\x1b\[(?:[0-2]|3[0-7])(?:;3[0-7])?m)")  # what the screen of a document uses
_SETTINGS_FILE: Final = re.compile(r"(?<!\S)[\w./~-]*/[\w.-]+\.(?:ya?ml|toml)\b")
# What can begin markup in a cell, for CommonMark and GitHub: also formulas, emojis and links without brackets.
_MARKUP: Final = re.compile(r"[\\`*\[\]<>&~$@]|(?<![^\W_])_|_(?![^\W_])|:(?=\S)|(?<=[wW]{3})\.")


def as_json(content: Any) -> str:
    """Return one line of JSON in ASCII: a terminal takes some other characters as commands."""
    builtins = msgspec.to_builtins(content, str_keys=True)
    return json.dumps(builtins, separators=(",", ":")).replace("\x7f", "\\u007f")


def show(text: str) -> None:
    """Print a result. It may have colours; other commands for a terminal or for CI become text."""
    parts = _STYLE.split(text)
    parts[::2] = map(without_commands, parts[::2])
    print("".join(parts))  # noqa: T201 (the purpose of this function)


def say(text: str) -> None:
    """Print a message about the progress or a problem. Commands for a terminal or for CI become text."""
    print(without_commands(text), file=sys.stderr, flush=True)  # noqa: T201


def text_cell(text: str) -> str:
    """Escape a text for a cell of a Markdown table. Control characters become escapes."""
    # Parsers disagree about a bar behind several backslashes, but they all read its character reference.
    return _MARKUP.sub(r"\\\g<0>", escaped(text)).replace("|", "&#124;")


def code_cell(text: str) -> str:
    """Format a text as code for a Markdown table, or as plain text if it would end the code or the cell."""
    return text_cell(text) if not text or "`" in text or "|" in text else f"`{escaped(text)}`"


def table_row(cells: Iterable[str]) -> str:
    """Join cells from ``text_cell`` or ``code_cell`` into a row of a Markdown table."""
    return f"| {' | '.join(cells)} |"


def say_notes(notes: Iterable[str]) -> None:
    """Print notes on a cluster. The first mention of a file with settings has its path, and later ones its name."""
    notes = list(notes)
    paths = {path for note in notes for path in _SETTINGS_FILE.findall(note)}
    names = Counter(PurePath(path).name for path in paths)
    mentioned: set[str] = set()

    def shortened(found: re.Match[str]) -> str:
        path, name = found[0], PurePath(found[0]).name
        is_clear = path in mentioned and names[name] == 1
        mentioned.add(path)
        return name if is_clear else path

    for note in notes:
        say(_SETTINGS_FILE.sub(shortened, note))
