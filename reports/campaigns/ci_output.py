"""The outcomes of many runs for CI systems: as JUnit XML, and as annotations and a summary on GitHub."""

import os
import sys
import xml.etree.ElementTree as ET
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import escaped, printable
from quorumquake.reports.campaigns.many_runs import (
    known_in,
    remarks_of,
    reported_in,
    reported_phrase,
    runs_headline,
    tested_facts,
)
from quorumquake.reports.campaigns.markdown import markdown_summary
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.junit import _add_case
from quorumquake.reports.drill.cases import comparison_cases, drill_cases
from quorumquake.reports.drill.result import LimitOutcome

_TEXT: Final = 1_000  # characters of an explanation
_ANNOTATIONS: Final = 10  # GitHub shows at most this many annotations for one step
_WORST: Final = ("anomaly", "broken limit", "failed", "unknown", "interrupted")  # the worst first


def junit(outcomes: Mapping[str, RunOutcome], tested: str = "") -> bytes:
    """Return the outcomes in the XML format of JUnit, which most CI systems read.

    Each entry of ``--known`` is a skipped test, because CI systems list those: so a known bug is not forgotten.
    Each finding that is only reported is a skipped test, too. So is each run that a budget has dropped. Each row of
    a drill is a test. The properties of the suite have ``tested``, which names the cluster, and the servers' versions.
    """
    suite = ET.Element("testsuite", name="quorumquake", tests=str(len(outcomes)))
    if facts := tested_facts(outcomes, tested):
        properties = ET.SubElement(suite, "properties")
        for name, fact in facts.items():
            ET.SubElement(properties, "property", name=name, value=fact)
    for name, outcome in outcomes.items():
        case = ET.SubElement(
            suite, "testcase", classname="quorumquake", name=printable(name), time=f"{outcome.took_s:.1f}"
        )
        if outcome.code != ExitCode.VALID:
            tag = "failure" if outcome.code == ExitCode.ANOMALY else "error"
            problem = ET.SubElement(case, tag, type=outcome.verdict, message=printable(outcome.headline, _TEXT))
            problem.text = f"{printable(outcome.summary, _TEXT)}\n{printable(outcome.report, _TEXT)}"
        lines = [printable(outcome.headline, _TEXT)] if outcome.code == ExitCode.VALID and outcome.assumed else []
        if lines := lines + remarks_of(outcome):
            ET.SubElement(case, "system-out").text = "\n".join(lines)
        _add_rows_of_drills(suite, name, outcome)
        for run in outcome.dropped or ():
            case = ET.SubElement(suite, "testcase", classname="quorumquake", name=printable(run), time="0")
            ET.SubElement(case, "skipped", type="budget", message=printable(outcome.summary, _TEXT))
    reported = reported_in(outcomes.values())
    for listed in reported:
        name = printable(f"{listed.status}: {listed.title}", _TEXT)
        case = ET.SubElement(suite, "testcase", classname="quorumquake.reported", name=name, time="0")
        message = f"{reported_phrase(listed.finding)}; {listed.where}"
        ET.SubElement(case, "skipped", type="reported", message=message).text = printable(listed.finding.summary, _TEXT)
    skipped = [(entry, entry.problem() or entry.words(len(outcomes))) for entry in known_in(outcomes.values())]
    for entry, message in skipped:
        case = ET.SubElement(suite, "testcase", classname="quorumquake.known", name=f"known: {entry.name}", time="0")
        ET.SubElement(case, "skipped", type="known", message=escaped(message)).text = entry.example
    suite.set("tests", str(len(suite.findall("testcase"))))
    suite.set("skipped", str(len(suite.findall("testcase/skipped"))))
    suite.set("failures", str(len(suite.findall("testcase/failure"))))
    suite.set("errors", str(len(suite.findall("testcase/error"))))
    return ET.tostring(suite, encoding="utf-8", xml_declaration=True)


def _add_rows_of_drills(suite: ET.Element, name: str, outcome: RunOutcome) -> None:
    for case in drill_cases(name, outcome.drill) if outcome.drill else ():
        _add_case(suite, case)
    for case in comparison_cases(name, outcome.comparison) if outcome.comparison else ():
        _add_case(suite, case)


def annotate_github(
    outcomes: Mapping[str, RunOutcome], tested: str = "", limits: Sequence[LimitOutcome] = (), headline: str = ""
) -> None:
    """In a job of GitHub Actions, annotate it with the worst runs, and add ``markdown_summary`` to its summary."""
    if os.environ.get("GITHUB_ACTIONS") != "true":
        return
    bad = [(name, outcome) for name, outcome in outcomes.items() if outcome.code != ExitCode.VALID]
    bad.sort(key=lambda run: _WORST.index(run[1].verdict))
    for number, (name, outcome) in enumerate(bad[:_ANNOTATIONS], start=1):
        text = printable(outcome.summary, _TEXT)
        if number == _ANNOTATIONS < len(bad):
            others = runs_headline([unlisted.verdict for _, unlisted in bad[number:]])
            text += f"\nThe summary of the job also lists {others}."
        _annotate("error", f"{name}: {outcome.headline}", text)
    for listed in reported_in(outcomes.values()):
        _annotate(
            "warning", f"{reported_phrase(listed.finding)}; {listed.where}", printable(listed.finding.summary, _TEXT)
        )
    entries = known_in(outcomes.values())
    for warning in filter(None, (entry.warning() for entry in entries)):
        _annotate("warning", "known anomalies", escaped(warning))
    if path := os.environ.get("GITHUB_STEP_SUMMARY"):
        with Path(path).open("a", encoding="utf-8") as file:
            file.write(markdown_summary(outcomes, tested, limits, headline))


def _annotate(level: str, title: str, text: str) -> None:
    """Print an annotation as a workflow command of GitHub. ``say`` would escape such a command."""
    title = _escape(printable(title, _TEXT)).replace(":", "%3A").replace(",", "%2C")
    print(f"::{level} title={title}::{_escape(text)}", file=sys.stderr, flush=True)  # noqa: T201


def _escape(text: str) -> str:
    return text.replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")
