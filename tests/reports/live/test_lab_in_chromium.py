"""A person at the page of a real ``quorumquake lab`` on the simulated cluster."""

import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from quorumquake.harness.core.errors import ExitCode
from quorumquake.reports.figures.plots import NO_FIGURES
from tests.reports.browser import visit
from tests.reports.live.made import MARKUP, press, tile
from tests.support import labs
from tests.support.labs import PATIENCE_S, SMALL_LAB, serving

pytestmark = [pytest.mark.xdist_group("chromium"), pytest.mark.usefixtures("own_labs")]

AS_IF_TYPED = """
import runpy
from quorumquake.harness.live import server
server._was_typed = lambda: True
runpy.run_module("quorumquake", run_name="__main__")
"""


@pytest.fixture(autouse=True)
def _as_if_typed(monkeypatch):
    """Let the lab serve its verdict until Ctrl-C, as at a terminal, so that a slow browser cannot miss it."""
    monkeypatch.setattr(labs, "COMMAND", (sys.executable, "-c", AS_IF_TYPED))
    monkeypatch.setenv(NO_FIGURES, "1")


def leave(process: subprocess.Popen[str]) -> int:
    """Press Ctrl-C after the verdict, and return the exit code."""
    assert any("Ctrl-C ends that" in line for line in process.stderr)
    process.send_signal(signal.SIGINT)
    return process.wait(PATIENCE_S)


def faults_in_force(page: Page) -> Locator:
    return page.get_by_role("list", name="Faults in force").get_by_role("listitem")


def wait_for_enough_operations(page: Page) -> None:
    expect(page.locator("#x-facts")).to_contain_text("History checked")
    expect(page.locator(".too-little")).to_have_count(0)


def test_two_pages_follow_a_fault_through_a_reload_a_lost_connection_and_the_end(browser):
    with (
        serving(*SMALL_LAB, "--speed", "4") as (process, address),
        visit(browser, address.url) as page,
        visit(browser, address.url) as other,
    ):
        wait_for_enough_operations(page)
        tile(page, "kv1").and_(page.get_by_role("button")).click()
        page.get_by_role("button", name="Inject", exact=True).dblclick()
        page.reload()
        for each in (page, other):
            expect(tile(each, "kv1")).to_contain_text("killed")
            expect(faults_in_force(each)).to_have_count(1)
        expect(page.locator("#x-cost-table .open")).to_contain_text("kv1")

        tile(page, "kv2").click()
        press(page, "Inject")
        expect(page.get_by_role("dialog", name="Are you sure?")).to_contain_text("majority")
        press(page, "Cancel")

        page.context.set_offline(True)
        expect(page.locator("#x-state")).to_contain_text(re.compile(r"Connection lost: \d+ s old"))
        faults_in_force(other).get_by_role("button").click()
        expect(tile(other, "kv1")).to_contain_text("running")
        expect(tile(page, "kv1")).to_contain_text("killed")
        page.context.set_offline(False)
        expect(page.locator("#x-state")).to_have_text("Live")
        expect(faults_in_force(page)).to_have_count(0)

        press(page, "Write note")
        page.get_by_label("Note", exact=True).fill(MARKUP)
        press(page, "Write")
        expect(other.get_by_role("region", name="Latest events")).to_contain_text(MARKUP)
        assert page.locator("img").count() == other.locator("img").count() == 0
        assert "valid" not in page.locator("body").inner_text().lower()

        press(page, "End lab")
        press(page, "End and check")
        with page.context.expect_page() as opened:
            page.get_by_role("link", name="Open the report").click()
        expect(opened.value.get_by_role("heading", level=1)).to_contain_text("Valid")
        other.reload()
        expect(other.locator(".result")).to_be_visible()
        expect(other.get_by_role("region", name="Latest events")).to_contain_text(MARKUP)
        expect(other.locator("#x-cost-table tbody:not(.open)")).to_contain_text("kv1")
        assert leave(process) == ExitCode.VALID
        for each in (page, other):
            expect(each.get_by_role("link", name="Open the report")).to_have_count(0)  # nothing serves it any more
            expect(each.locator(".result.valid")).to_be_visible()
            assert each.locator("#x-trouble").inner_text() == ""
            assert each.get_by_role("button").count() == 0
        report, scenario = map(Path, page.locator(".result code").all_inner_texts())
        assert report.is_file()
        assert scenario.read_text().count('kind = "kill"') == 1
