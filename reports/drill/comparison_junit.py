"""The comparison of two drills as tests of JUnit."""

import xml.etree.ElementTree as ET

from quorumquake.harness.core.text import listed, printable
from quorumquake.reports.drill.result import DrillComparison


def add_compared_rows(suite: ET.Element, name: str, comparison: DrillComparison) -> None:
    """Add a test for each compared row of the entry ``name``, with its judgements as properties and as text."""
    for row in comparison.rows:
        if not row.columns:  # the tests of each side say why
            continue
        case = ET.SubElement(
            suite, "testcase", classname="quorumquake.versus", name=printable(f"{name}: {row.failure}"), time="0"
        )
        properties = ET.SubElement(case, "properties")
        for column, figure in row.columns.items():
            ET.SubElement(properties, "property", name=column, value=figure.judgement)
        if worse := [column for column, figure in row.columns.items() if figure.judgement == "worse"]:
            ET.SubElement(case, "failure", type="worse", message=f"B is worse in {listed(worse)}")
        elif undecided := [column for column, figure in row.columns.items() if figure.may_be_worse]:
            ET.SubElement(case, "error", type="unknown", message=f"not decided: {listed(undecided)}")
        lines = (f"{column}: {figure.judgement}; {figure.test}" for column, figure in row.columns.items())
        ET.SubElement(case, "system-out").text = "\n".join(map(printable, lines))
