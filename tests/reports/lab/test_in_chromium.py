"""The report of a lab in a real browser."""

import pytest

from quorumquake.harness.records.orders import End, SetRate, WriteNote
from tests.reports.browser import launch, settle, visit
from tests.reports.drill.test_in_chromium import TOO_WIDE
from tests.support.lab import SMALL, inject, run_lab
from tests.support.needs import need_program

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("chromium")]

NOTE = "<img src=x onerror=alert(1)> {{ 7 * 7 }} " + "w" * 80


def test_the_report_has_the_costs_the_notes_and_the_commands(tmp_path):
    chromium = need_program("chromium")
    script = [(5, WriteNote(text=NOTE)), (16, inject("kill", "most-leaders", 5)), (45, SetRate(rate=5)), (46, End())]
    folder = run_lab(tmp_path, script, **SMALL).finished.folder
    with launch(chromium) as browser, visit(browser, folder.report) as page:
        settle(page)
        section = page.locator("details:has(> #lab)")
        for text in (NOTE, "Rate: 5/s", "Kill of kv", f"drill --scenario {folder.scenario}"):
            assert text in section.inner_text()
        section.locator(".cells a").click()
        assert section.locator("svg.figure:visible").count() == 1
        page.set_viewport_size({"width": 360, "height": 740})
        settle(page)
        assert page.evaluate(TOO_WIDE) == []
