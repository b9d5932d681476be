"""Wraps text for a terminal. It never cuts a sentence or a name."""

import re
from collections.abc import Iterator
from typing import Final

from rich.cells import cell_len, chop_cells

from quorumquake.harness.core.text import printable
from quorumquake.reports.document.model import LONGEST_TEXT

COLUMNS: Final = 80
NBSP: Final = "\N{NO-BREAK SPACE}"  # keeps two words on one line, and is printed as a space
_WORD: Final = re.compile(r"(?:`[^`]*`|[^ ])+")  # a command in backticks is one word
_SENTENCE_END: Final = re.compile(r"(?<!\.)\.$")
_TO_COPY: Final = re.compile(r"[/`]")


def words_of(text: str) -> list[str]:
    """Split a text where a line may end. Control characters become escapes."""
    return _WORD.findall(printable(text, LONGEST_TEXT))


def wrap(text: str, width: int) -> list[str]:
    """Return the lines of a text. Only a path, or a command in backticks, can be wider than ``width``."""
    lines: list[str] = []
    for word in _parts(text, width):
        if lines and cell_len(f"{lines[-1]} {word}") <= width:
            lines[-1] += f" {word}"
        else:
            lines.append(word)
    return [line.replace(NBSP, " ") for line in lines]


def _parts(text: str, width: int) -> Iterator[str]:
    for word in words_of(text):
        yield from [word] if cell_len(word) <= width or _TO_COPY.search(word) else chop_cells(word, width)


def first_sentences(text: str, width: int, lines: int) -> str:
    """Return as many sentences of a text as fit into so many lines, and at least the first."""
    words = _WORD.findall(text[:LONGEST_TEXT])
    ends = [number for number, word in enumerate(words[:-1], start=1) if _SENTENCE_END.search(word)]
    kept = ""
    for shorter in (*(" ".join(words[:end]) for end in ends), text):
        if kept and len(wrap(shorter, width)) > lines:
            break
        kept = shorter
    return kept
