"""The questions that a table leaves open, and the answers that ``--columns`` gives.

The reader follows one answer and records the others. A verdict counts only if these give it, too.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

# What ``--columns`` takes besides names of columns.
SETTINGS: Final = {
    "order": ("times", "rows"),
    "missing": ("absent", "fail"),
    "unclear": ("info", "ok"),
    "values": ("numbers", "text"),
    "writes": ("plain", "cas"),
    "commit": ("later", "last-row"),
    "sums": ("ignored",),
}


class Doubt(NamedTuple):
    """Another way to read a table."""

    question: str  # what is open, and the option that settles it
    columns: Mapping[str, str] | None  # what this reading adds to ``--columns``; None: it is known to be invalid
    against: tuple[bool, ...] = (True, False)  # the verdicts that it calls into question


class Choices:
    """What the user has given with ``--columns``, and the doubts that remain."""

    def __init__(self, given: Mapping[str, str]) -> None:
        self.given = given
        self.doubts: list[Doubt] = []

    def choose(self, setting: str, question: str) -> str:
        """Return the user's answer, or else the first one."""
        first, second = SETTINGS[setting]
        if setting not in self.given:
            question = f"{question}: say --columns {setting}={first} or {setting}={second}"
            self.doubts.append(Doubt(question, {setting: second}, (True, False) if setting == "values" else (True,)))
        return self.given.get(setting, first)
