"""Prints the result of a command, and writes the files that its user has asked for."""

from collections.abc import Callable
from pathlib import Path

from quorumquake.harness.config.output_kinds import MARKDOWN_MARK
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe, worst_code
from quorumquake.harness.history.run_folder import write_whole
from quorumquake.reports.document.github import annotate_github
from quorumquake.reports.document.junit import junit_of
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.terminal.console import as_json, say, show
lazy from quorumquake.reports.document.page import page_of


def publish(
    document: Document,
    *,
    json: object = None,
    details: bool = False,
    junit: Path | None = None,
    markdown: Path | None = None,
    page: Path | None = None,
) -> ExitCode:
    """Call ``write_files``, and return its exit code. Print ``json`` if it is given, and otherwise the screen."""
    code = write_files(document, junit=junit, markdown=markdown, page=page)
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
