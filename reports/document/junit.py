"""Writes a document in the XML format of JUnit, which most CI systems read."""

import xml.etree.ElementTree as ET
from collections import Counter
from collections.abc import Iterable

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import printable
from quorumquake.reports.document.model import LONGEST_TEXT, Case, Document, Fact, Level, plain, shown
from quorumquake.reports.document.screen import plain_text


def junit_of(document: Document) -> bytes:
    """Return a suite with the cases. It has the facts outside of sections as properties, and the summary as output."""
    cases = cases_of(document)
    states = Counter(case.state for case in cases)
    totals = {
        "tests": len(cases),
        "skipped": states["skipped"],
        "failures": states["failure"],
        "errors": states["error"],
    }
    suite = ET.Element("testsuite", {"name": "quorumquake"} | {name: str(total) for name, total in totals.items()})
    facts = [block for block in shown(document.blocks, Level.SUMMARY) if isinstance(block, Fact)]
    _add_properties(suite, [(fact.name, plain(fact.text, Level.SUMMARY)) for fact in facts])
    for case in cases:
        _add_case(suite, case)
    ET.SubElement(suite, "system-out").text = plain_text(document, Level.SUMMARY)
    return ET.tostring(suite, encoding="utf-8", xml_declaration=True)


def cases_of(document: Document) -> list[Case]:
    """Return the cases, and one for the verdict if they alone would let a command pass that has not passed."""
    cases = list(document.cases)
    if document.code == ExitCode.VALID:
        return cases or [Case("verdict", output=[document.headline])]
    if any(case.state in ("failure", "error") for case in cases):
        return cases
    state = "failure" if document.code == ExitCode.ANOMALY else "error"
    return [*cases, Case("verdict", state, document.code.name.lower(), document.headline)]


def _add_case(suite: ET.Element, case: Case) -> None:
    classname = f"quorumquake.{case.group}" if case.group else "quorumquake"
    element = ET.SubElement(suite, "testcase", classname=classname, name=_safe(case.name), time=f"{case.took_s:.1f}")
    _add_properties(element, list(case.properties.items()))
    if case.state != "passed":
        ET.SubElement(element, case.state, type=_safe(case.kind), message=_safe(case.message)).text = _text(
            case.details
        )
    if case.output:
        ET.SubElement(element, "system-out").text = _text(case.output)


def _add_properties(parent: ET.Element, properties: list[tuple[str, str]]) -> None:
    if properties:
        element = ET.SubElement(parent, "properties")
        for name, value in properties:
            ET.SubElement(element, "property", name=_safe(name), value=_safe(value))


def _safe(text: str) -> str:
    return printable(text, LONGEST_TEXT)


def _text(lines: Iterable[str]) -> str:
    return "\n".join(map(_safe, lines))
