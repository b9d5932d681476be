"""Prints the result of a command, and writes the files that its user has asked for, and annotates a job of GitHub."""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

from quorumquake.harness.config.output_kinds import MARKDOWN_MARK
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe, worst_code
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.reports.document.junit import cases_of, junit_of
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.model import LONGEST_TEXT, Case, Document
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.terminal.console import as_json, say, show
lazy from quorumquake.reports.document.page import page_of

_ANNOTATIONS: Final = 10  # GitHub shows at most this many errors for one step
_WORST: Final = ("anomaly", "broken limit", "failed", "unknown")  # kinds of cases, the worst first


def publish(document: Document, *, json: object = None, details: bool = False, **files: Path | None) -> ExitCode:
    """Pass ``files`` to ``write_files``, and return its exit code. Print ``json`` if it is given, else the screen."""
    code = write_files(document, **files)
    show(screen_text(document, details=details) if json is None else as_json(json))
    return code


def write_files(
    document: Document, *, junit: Path | None = None, markdown: Path | None = None, page: Path | None = None
) -> ExitCode:
    """Write each file that has a path. If the document has cases, also annotate a job of GitHub Actions.

    Return the exit code of the document, or at least ENVIRONMENT if a file cannot be written.
    """
    code = document.code
    if page:
        code = try_writing(lambda: write_page(document, page), code)
    if junit:
        code = try_writing(lambda: write_whole(junit, junit_of(document)), code)
    if markdown:
        code = try_writing(lambda: write_whole(markdown, f"{MARKDOWN_MARK}\n\n{markdown_of(document)}".encode()), code)
    return try_writing(lambda: annotate_github(document), code) if document.cases else code


def write_page(document: Document, path: Path) -> None:
    """Write only the page.

    Raises:
        EnvironmentFailure: it cannot be written.
    """
    write_whole(path, page_of(document).encode())


def try_writing(write: Callable[[], object], code: ExitCode) -> ExitCode:
    """Call ``write``, and return ``code``. After a failure, print why, and return at least ENVIRONMENT."""
    try:
        write()
    except (EnvironmentFailure, OSError) as error:
        say(f"quorumquake: {describe(error)[0]}")
        return worst_code([code, ExitCode.ENVIRONMENT])
    return code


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
