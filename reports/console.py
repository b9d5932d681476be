"""Prints results and messages, so that neither a terminal nor CI obeys what a history contains."""

from __future__ import annotations

import json
import re
import sys
from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import without_commands

_STYLE: Final = re.compile(r"(\x1b\[(?:[0-2]|3[0-7])(?:;3[0-7])?m)")  # what ``terminal.Page`` uses


def as_json(content: Any) -> str:
    """Return one line of JSON in ASCII: a terminal obeys some of the other characters."""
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
