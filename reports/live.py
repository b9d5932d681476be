"""A table on standard error that changes while the program works."""

from __future__ import annotations

from abc import ABC, abstractmethod
from types import TracebackType
from typing import Self

from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text

from quorumquake.harness.core.text import escaped


class LiveDisplay(ABC):
    """Shows the table while the block runs. Where standard error is no terminal, it prints lines instead.

    Args:
        stays: whether the table stays on the screen at the end.
    """

    def __init__(self, *, stays: bool) -> None:
        self._console = Console(stderr=True, highlight=False)
        self._live = Live(console=self._console, auto_refresh=False, transient=not stays)

    def __enter__(self) -> Self:
        """Show the table."""
        if self._console.is_terminal:
            self._live.update(self._table())
            self._live.start(refresh=True)
        return self

    def __exit__(
        self, error_type: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop to change the table."""
        self._live.stop()

    def _show(self, line: str) -> None:
        """Show the changed table, or else print the line unless it is empty."""
        if self._console.is_terminal:
            self._live.update(self._table(), refresh=True)
        elif line:
            self._console.print(Text(escaped(line)), soft_wrap=True)

    @abstractmethod
    def _table(self) -> Table:
        """Return the table as it is now."""
