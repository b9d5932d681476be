"""Links each known bug in a page's text: to its upstream report, or else to our own report within the page."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from markupsafe import Markup, escape

from quorumquake.harness.core.known import Recognition, link_label
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.shipped import PAGE

_FINDINGS: Final = Path(__file__).parents[2] / "findings"  # a link in a checkout, a copy in a wheel
_TEXT: Final = 4_000  # characters


class OwnReport(NamedTuple):
    """Our page on a bug that has no upstream report. ``link`` is the address that sentences give for it."""

    anchor: str
    link: str
    title: str
    lines: list[str]


def recognitions_in(results: Results) -> list[Recognition]:
    """Return the known bugs that the anomalies and the advisory findings of a run match or resemble."""
    advised = (finding for advisory in results.advisories() for finding in advisory.found)
    return [
        anomaly.recognised for anomaly in (*results.anomalies(), *results.accepted(), *advised) if anomaly.recognised
    ]


def own_reports(bugs: Iterable[Recognition | None]) -> list[OwnReport]:
    """Return our own page for each of these bugs that has no upstream report, without duplicates."""
    wanted = {bug.id: bug for bug in bugs if bug and bug.link.startswith(f"{PAGE}#")}
    files = sorted(_FINDINGS.glob("*.md")) if wanted else []  # an id from a file is never used as a path
    return [
        OwnReport(f"bug-{bug.id}", bug.link, bug.title, file.read_text(encoding="utf-8").splitlines())
        for file in files
        if (bug := wanted.get(file.stem))
    ]


def link_bugs(text: str, bugs: Iterable[Recognition | None]) -> Markup:
    """Escape a text, and link the address of each of these bugs. The page must show their ``own_reports``.

    Other addresses stay text, because the system under test may have made them.
    """
    known = [bug for bug in bugs if bug]
    shown = escape(printable(text, _TEXT))
    for link in sorted({bug.link for bug in known if bug.link.startswith("https://")}):
        shown = shown.replace(f"({link})", Markup('(<a href="{}">{}</a>)').format(link, link_label(link)))
    for report in own_reports(known):
        shown = shown.replace(report.link, Markup('<a href="#{}">our report</a>').format(report.anchor))
    return shown
