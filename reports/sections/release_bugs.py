"""The section on the known bugs of the tested release."""

from collections.abc import Sequence

from quorumquake.harness.core.known import link_label
from quorumquake.harness.core.text import listed
from quorumquake.harness.records.release_bugs import Build, KnownBug, known_bugs
from quorumquake.reports.document.model import Level, Paragraph, Row, Section, Table, Text
from quorumquake.reports.words.release_bugs import bugs_line, by_certainty, method_words


def bugs_section(builds: Sequence[Build]) -> Section:
    """Return the section that lists the known bugs of these builds with their links."""
    certain, possible = by_certainty(known_bugs(builds))
    names = [f"{build.component} {build.name if build.version else 'of an unknown version'}" for build in builds]
    others = sorted({build.component for build in builds if not build.is_release}, reverse=True)
    doubt = "We do not know in which release each of these bugs began."
    if others:
        doubt = f"We do not know the tested {listed(others)} as a release; a hotfix, a nightly or an own build differs."
    may_have = [Paragraph(doubt, is_caption=True), bug_table(possible)] if possible else []
    blocks = [
        Paragraph(f"This is about {listed(names)}. {method_words()}"),
        Section("It has", [bug_table(certain)]),
        Section(f"It may have {len(possible)}{' more' if certain else ''}", may_have, fold="closed"),
    ]
    return Section(
        "Bugs of this release", blocks, anchor="release-bugs", gist=bugs_line(builds), fold="closed", level=Level.PAGE
    )


def bug_table(bugs: Sequence[KnownBug]) -> Table:
    """Return the table of these bugs, with the links to their reports."""
    rows = []
    for bug in bugs:
        title = bug.title if bug.title.startswith(bug.component) else f"{bug.component}: {bug.title}"
        report = Text(link_label(bug.link), link=bug.link) if bug.link.startswith("https://") else "none upstream"
        rows.append(Row([title, bug.harm, bug.fix or "no fix known", report]))
    return Table(["bug", "harm", "state", "report"], rows)
