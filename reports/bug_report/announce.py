"""What ``bug-report`` prints: a paragraph for each report. It also gives each report a distinct title."""

import shutil
import sys
import textwrap
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.text import printable
from quorumquake.reports.bug_report.markdown import IssueFacts
from quorumquake.reports.campaigns.listed import ListedFinding
from quorumquake.reports.terminal.console import say, show

_SENTENCE: Final = 600  # characters


class Announcer:
    """Introduces the ``total`` reports of one command. Only the paths go to standard output."""

    def __init__(self, total: int) -> None:
        self._total = total
        self._number = 0
        self._titles: Counter[str] = Counter()
        self._first_of: dict[tuple[str, str], int] = {}  # by label and known bug

    def with_own_title(self, facts: IssueFacts) -> IssueFacts:
        """Return the facts with a title that no earlier report has."""
        self._titles[facts.short_title] += 1
        return facts._replace(variant=self._titles[facts.short_title])

    def announce(self, finding: Finding, title: str, files: Sequence[Path], advice: Sequence[str]) -> None:
        """Print what a report is about, its files, the advice on filing it, and a blank line."""
        self._number += 1
        listed = ListedFinding(finding, ExitCode.ANOMALY, "")
        which = f"report {self._number} of {self._total}: " if self._total > 1 else ""
        say_wrapped(which + printable(listed.sentence, _SENTENCE))
        show("\n".join(map(str, files)))
        sys.stdout.flush()  # the advice belongs below its files
        first = self._first_of.setdefault((listed.label, finding.match), self._number)
        if first != self._number:
            say_wrapped(f"the same anomaly as report {first}: if it is one bug, file only one issue with both")
        for sentence in advice:
            say_wrapped(sentence)
        say(f"suggested title: {title}\n")  # in one line, to be copied


def say_wrapped(sentence: str) -> None:
    """Print a message. On a terminal it breaks between words, and its further lines are indented."""
    if sys.stderr.isatty():
        width = shutil.get_terminal_size().columns
        sentence = textwrap.fill(
            sentence, width, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False
        )
    say(sentence)
