"""The kinds of files that output options write. An option replaces only an empty file, or one of its own kind."""

import re
from pathlib import Path
from typing import Final, NamedTuple

from quorumquake.harness.core.errors import UsageError

_BEGINNING: Final = 1 << 20  # bytes; a page has its styles before its text


class OutputKind(NamedTuple):
    """A kind of file. Each such file has the pattern ``mark`` near its beginning, or else the ``suffix``."""

    title: str
    mark: bytes
    suffix: str | None = None

    def require_replaceable(self, file: Path, where: str = "") -> None:
        """Raise a UsageError if writing this file would destroy something else. The message begins with ``where``."""
        with UsageError.wrapping(OSError, f"{where}cannot write {file}"):
            if not file.exists() or (file.is_file() and self._is_empty_or_marked(file)):
                return
        raise UsageError(f"{where}{file} exists and is not {self.title}: move it, or choose another name")

    def _is_empty_or_marked(self, file: Path) -> bool:
        with file.open("rb") as opened:
            beginning = opened.read(_BEGINNING)
        return not beginning or file.suffix == self.suffix or re.search(self.mark, beginning) is not None


_OUR_PAGE: Final = rb'(?s)\A.{0,1000}<meta name="generator" content="quorumquake">'

JUNIT: Final = OutputKind("a JUnit file of quorumquake", rb'\A<\?xml [^>]*>\s*<testsuite name="quorumquake"')
MARKDOWN_MARK: Final = "<!-- quorumquake summary -->"  # a bot can find its earlier comment by it
MARKDOWN: Final = OutputKind("a summary of quorumquake", rb"\A" + MARKDOWN_MARK.encode())
SCENARIO: Final = OutputKind("a scenario", rb"(?m)^[ \t]*scenario[ \t]*=[ \t]*\d")
PAGE: Final = OutputKind("a page of quorumquake", _OUR_PAGE)
_OF_COMPARISON: Final = rb'.*(</b>\s*<span>comparison|<table class="stack sides")'  # the table: up to 0.7.0
COMPARISON: Final = OutputKind("the page of a comparison", _OUR_PAGE + _OF_COMPARISON)
SOAK_TALLY: Final = OutputKind("a tally of soak", rb'\A\s*\{\s*(\}|"[^"]+"\s*:\s*\{\s*")')
BUG_TABLE: Final = OutputKind("a Markdown file", rb"(?m)^\| bug \| what is wrong \|", ".md")  # it keeps its text
