"""Shows a document in a job of GitHub Actions: its cases as annotations, and its Markdown as the job's summary."""

import os
import sys
from pathlib import Path
from typing import Final

from quorumquake.harness.core.text import count, printable
from quorumquake.reports.document.junit import cases_of
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.model import LONGEST_TEXT, Case, Document

_ANNOTATIONS: Final = 10  # GitHub shows at most this many errors for one step
_WORST: Final = ("anomaly", "broken limit", "failed", "unknown")  # kinds of cases, the worst first


def annotate_github(document: Document) -> None:
    """Annotate the job with the worst cases, and add to its summary. Do nothing outside of GitHub Actions."""
    if os.environ.get("GITHUB_ACTIONS") != "true":
        return
    bad = sorted((case for case in cases_of(document) if case.state in ("failure", "error")), key=_rank)
    for number, case in enumerate(bad[:_ANNOTATIONS], start=1):
        lines = [case.details[0] if case.details else case.message]
        if number == _ANNOTATIONS < len(bad):
            lines.append(f"The summary of the job also lists {count(len(bad) - number, 'more problem')}.")
        _annotate("error", f"{case.name}: {case.message}", *lines)
    for title, text in filter(None, (case.warning for case in document.cases)):
        _annotate("warning", title, text)
    if path := os.environ.get("GITHUB_STEP_SUMMARY"):
        with Path(path).open("a", encoding="utf-8") as file:
            file.write(markdown_of(document))


def _rank(case: Case) -> tuple[bool, int]:
    return case.state != "failure", _WORST.index(case.kind) if case.kind in _WORST else len(_WORST)


def _annotate(level: str, title: str, *lines: str) -> None:
    """Print a workflow command of GitHub. ``say`` would escape such a command."""
    title = _escape(title).replace(":", "%3A").replace(",", "%2C")
    print(f"::{level} title={title}::{'%0A'.join(map(_escape, lines))}", file=sys.stderr, flush=True)  # noqa: T201


def _escape(text: str) -> str:
    return printable(text, LONGEST_TEXT).replace("%", "%25")
