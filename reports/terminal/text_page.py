"""Text for a terminal: paragraphs, named entries and tables."""

import textwrap
from collections.abc import Sequence
from typing import Final

from rich.console import Console
from rich.table import Table
from rich.text import Text

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import (
    escaped,
    printable,
)

_PIPED_WIDTH: Final = 100
MARGIN: Final = 12  # columns of the names before entries
_COMMAND: Final = 10_000  # characters; no real path or command is so long
_LINE: Final = 3_000  # characters of a cell
_STYLES: Final = frozendict({ExitCode.VALID: "bold green", ExitCode.ANOMALY: "bold red"})
NBSP: Final = "\N{NO-BREAK SPACE}"


class Page:
    """Collects text as wide as the terminal on standard output, in colours if it has them, without control characters.

    Rich decides on both: it honours ``NO_COLOR``, ``FORCE_COLOR``, ``COLUMNS`` and ``TERM=dumb``. In a pipe or a file
    the text is plain and at most 100 columns wide.
    """

    def __init__(self) -> None:
        self._console = Console(highlight=False)
        self._width = self._console.width if self._console.is_terminal else _PIPED_WIDTH
        self._console.begin_capture()

    def add(self, text: str, indent: int = 0, style: str = "") -> None:
        """Add a paragraph. A no-break space keeps two words on one line and is printed as a space."""
        for line in self._wrap(text, indent):
            self._print(Text(line, style))

    def verdict(self, text: str, code: ExitCode) -> None:
        """Add a headline in the colour of the verdict that has this exit code."""
        self.add(text, style=self.style_of(code))

    @staticmethod
    def style_of(code: ExitCode) -> str:
        """Return the style of the verdict that has this exit code."""
        return _STYLES.get(code, "bold yellow")

    def line(self, text: str, style: str = "") -> None:
        """Add a line that the caller has wrapped."""
        self._print(Text(escaped(text), style))

    def blank(self) -> None:
        """Add a blank line."""
        self._print(Text())

    def entry(self, name: str, text: str) -> None:
        """Add ``name:`` and the text beside it."""
        first, *rest = self._wrap(text, MARGIN) or [""]
        self._print(self._named(name, first[MARGIN:]))
        for line in rest:
            self._print(Text(line))

    def verbatim(self, name: str, text: str) -> None:
        """Add an entry to copy, a path or a command: it stays on one line, whatever its length."""
        self._print(self._named(name, printable(text, _COMMAND)))

    def table(self, rows: Sequence[Sequence[str]]) -> None:
        """Add columns without a head. A long cell goes on in its own column."""
        grid = Table.grid(padding=(0, 1))
        for position in range(len(rows[0])):
            grid.add_column(justify="left" if position else "right", overflow="fold")
        for row in rows:
            grid.add_row(*(Text(printable(cell, _LINE)) for cell in row))
        for line in self._console.render_lines(grid, self._console.options.update_width(self._width - 2), pad=False):
            self._print(Text(f"  {''.join(segment.text for segment in line)}".rstrip()))

    def text(self) -> str:
        """End the page and return it."""
        return self._console.end_capture()

    def _named(self, name: str, text: str) -> Text:
        return Text.assemble((f"{name and name + ':':<{MARGIN}}", "dim"), text)

    def _wrap(self, text: str, indent: int) -> list[str]:
        text = printable(text, len(text))  # a newline in a name must not begin a line that looks like a verdict
        margin = " " * indent
        wrapper = textwrap.TextWrapper(
            max(self._width, indent + 20),
            initial_indent=margin,
            subsequent_indent=margin,
            break_long_words=False,
            break_on_hyphens=False,
        )
        return [line.replace(NBSP, " ") for line in wrapper.wrap(text)]

    def _print(self, line: Text) -> None:
        self._console.print(line, soft_wrap=True)
