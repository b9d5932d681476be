"""The page of a drill in a real browser: on a desk, on a phone and on paper."""

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.reports.browser import launch, visit
from tests.reports.drill.made import every_state, render_drill, result
from tests.support.needs import need_program

pytestmark = pytest.mark.xdist_group("chromium")

A4 = {"width": 688, "height": 1017}  # in pixels, within the margins
TOO_WIDE = """() => [document.documentElement, ...document.querySelectorAll('.cells > * > tr > *')]
    .filter(element => element.scrollWidth > element.clientWidth + 1).map(element => element.innerText.slice(0, 40))"""


@pytest.mark.figures
def test_a_row_opens_and_the_table_fits_a_phone_and_a_sheet(tmp_path):
    path = tmp_path / "drill.html"
    path.write_text(render_drill(result([every_state(), every_state(2), every_state(-3)], ExitCode.ANOMALY)))
    with launch(need_program("chromium")) as browser, visit(browser, path) as page:
        plots = page.locator("svg.figure:visible")
        assert plots.count() == 0
        page.locator(".cells a", has_text="store-dies").click()
        assert plots.count() == 1
        assert page.locator("code:visible", has_text="raft-election-timeout").count() == 1
        ids = page.evaluate("[...document.querySelectorAll('[id]')].map(element => element.id)")
        assert len(ids) == len(set(ids))

        page.set_viewport_size({"width": 360, "height": 740})
        assert page.evaluate(TOO_WIDE) == []

        page.set_viewport_size(A4)
        page.emulate_media(media="print")
        assert page.evaluate(TOO_WIDE) == []
        assert page.evaluate("document.querySelector('section:has(#table)').offsetHeight") < A4["height"]
        assert plots.count() == 9  # one for each measured row
