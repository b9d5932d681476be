"""A person at the page of a real ``quorumquake lab`` on the simulated cluster."""

import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import Locator, Page, expect

from quorumquake.harness.core.errors import ExitCode
from tests.reports.browser import visit
from tests.reports.live.made import MARKUP, press, tile
from tests.support import labs
from tests.support.labs import PATIENCE_S, serving

pytestmark = [pytest.mark.xdist_group("chromium"), pytest.mark.usefixtures("own_labs")]

LAB = ("lab", "--seed", "1", "--nodes", "3", "--speed", "4")
MOST_TABS = 40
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


def tab_to(page: Page, target: Locator) -> None:
    expect(target).to_be_visible()
    for _ in range(MOST_TABS):
        if target.evaluate("element => element === document.activeElement"):
            return
        page.keyboard.press("Tab")
    pytest.fail(f"the tab key does not reach {target}")


def test_two_pages_follow_a_fault_through_a_reload_a_lost_connection_and_the_end(browser):
    with serving(*LAB) as (process, address), visit(browser, address.url) as page, visit(browser, address.url) as other:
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
        expect(other.locator(".result")).to_be_visible()
        assert leave(process) == ExitCode.VALID
        for each in (page, other):
            expect(each.get_by_role("link", name="Open the report")).to_have_count(0)  # nothing serves it any more
            expect(each.locator(".result.valid")).to_be_visible()
            assert each.locator("#x-trouble").inner_text() == ""
            assert each.get_by_role("button").count() == 0
        report, scenario = map(Path, page.locator(".result code").all_inner_texts())
        assert report.is_file()
        assert scenario.read_text().count('kind = "kill"') == 1


def test_the_keyboard_alone_drives_a_lab(browser):
    with serving(*LAB) as (process, address), visit(browser, address.url) as page:

        def choose(name: str) -> None:
            tab_to(page, page.get_by_role("button", name=re.compile(f"^{name}")))
            page.keyboard.press("Enter")

        wait_for_enough_operations(page)
        for name in ("Choose a link", "kv2", "All PD"):
            choose(name)
        tab_to(page, page.get_by_label("seconds"))
        page.keyboard.type("900")
        page.keyboard.press("Enter")
        expect(faults_in_force(page)).to_contain_text(re.compile(r"partition of kv2 .* min left"))
        expect(page.locator("#x-links path")).to_have_count(3)
        expect(tile(page, "pds")).to_be_focused()
        choose("Heal: partition")
        expect(page.locator("#x-links path")).to_have_count(0)

        choose("Change rate")
        page.keyboard.type("999999\n")
        assert page.locator("#x-new-rate:invalid").count() == 1
        page.keyboard.press("ControlOrMeta+a")
        page.keyboard.type("7\n")
        expect(tile(page, "clients")).to_contain_text("7 payments/s")

        tab_to(page, page.locator("#x-chart"))
        page.keyboard.press("Shift+ArrowLeft")
        expect(page.locator("#x-tip")).to_contain_text("succeeded")
        choose("End lab")
        choose("End and check")
        expect(page.locator(".result.valid")).to_be_visible()
        assert leave(process) == ExitCode.VALID


def test_a_wrong_total_shows_before_the_verdict(browser):
    with serving(*LAB, "--bug", "drop-secondary") as (process, address), visit(browser, address.url) as page:
        expect(page.locator("#x-findings")).to_contain_text("total")
        press(page, "End lab")
        press(page, "End and check")
        expect(page.locator(".result.invalid")).to_be_visible()
        assert leave(process) == ExitCode.ANOMALY
