"""The live page in a real browser, with made views and answers."""

import functools
import re
import time

import pytest
from msgspec.structs import replace
from playwright.sync_api import expect

from quorumquake.harness.records.live import Cost, EndedRun, Finding, Mark, Progress, Snapshot, View
from quorumquake.harness.records.orders import Answer, End, Heal, SetRate
from tests.reports.browser import visit
from tests.reports.live.made import MARKUP, press, served, tile
from tests.support.live import simulated_snapshots

pytestmark = pytest.mark.xdist_group("chromium")

MOST_TABS = 40
PROJECTOR = {"width": 1440, "height": 900}
VALID = EndedRun("yesterday", "/runs/a", "valid", "Valid: all is well", "reports/a/report.html", "/runs/a/s.toml")


@functools.cache
def snapshots(stores: int = 4) -> list[Snapshot]:
    """At 10 s kv1 is dead. At 30 s the link from kv2 to kv3 is cut, and a member of PD is paused."""
    return simulated_snapshots(
        nodes=stores, regions=20, payments=2, time_limit=41, **({"zones": "a,b,c"} if stores > 4 else {})
    )


@pytest.mark.parametrize("stores", [4, 27])
def test_the_board_fits_a_projector_and_a_phone(browser, stores):
    snapshot = replace(snapshots(stores)[30], costs=[Cost([0], "kill of kv1", 6, [("down", "9 s")])] * 20)
    with served(snapshot) as lab, visit(browser, lab.url, viewport=PROJECTOR) as page:
        expect(page.locator("button.tile")).to_have_count(stores + 3 + 1)
        for part in (*page.locator(".tile").all(), page.locator("#x-chart"), page.locator("#x-costs")):
            expect(part).to_be_in_viewport(ratio=0.99)
        expect(page.locator("#x-links path")).to_have_count(1)
        page.set_viewport_size({"width": 360, "height": 740})
        page.wait_for_function("() => document.documentElement.scrollWidth <= 360")
        tile(page, "kv2").click()
        assert page.locator("#x-inject").evaluate("dialog => dialog.scrollWidth <= dialog.clientWidth")


@pytest.mark.parametrize("stores", [5, 9])
def test_a_laptop_shows_each_server_beside_an_anomaly(browser, stores):
    snapshot = snapshots()[30]
    further = [replace(snapshot.nodes[-1], name=f"kv{number}") for number in range(5, stores + 1)]
    snapshot = replace(snapshot, nodes=[*snapshot.nodes, *further], findings=[Finding(20, "wrong-total", "It is 9.")])
    with served(snapshot) as lab, visit(browser, lab.url, viewport={"width": 1280, "height": 800}) as page:
        expect(page.locator("button.tile")).to_have_count(stores + 3 + 1)
        for server in page.locator(".tile").all():
            expect(server).to_be_in_viewport(ratio=0.99)


def test_a_dialog_warns_if_its_order_would_leave_a_cost_unknown(browser):
    snapshot = replace(snapshots()[10], cost_warnings={"inject": "No baseline."})
    with served(snapshot) as lab, visit(browser, lab.url) as page:
        tile(page, "kv2").click()
        expect(page.get_by_role("dialog")).to_contain_text("No baseline.")
        lab.shown = replace(lab.shown, running=[replace(snapshot, cost_warnings={"rate": "Not recovered."})])
        expect(page.get_by_role("dialog")).not_to_contain_text("No baseline.")
        press(page, "Cancel")
        press(page, "Change rate")
        expect(page.get_by_role("dialog")).to_contain_text("Not recovered.")


def test_the_page_says_what_is_old_disputed_open_or_unknown(browser):
    snapshot = snapshots()[10]
    nodes = [
        replace(node, pd_view="Down", differs=True, seen=-50) if node.name == "kv2" else node for node in snapshot.nodes
    ]
    costs = [
        Cost([0], "first", 1, [("down", "9 s"), ("failed", "3 %")], is_final=True),
        Cost([1], "second", 5, [("down", "2 s")], why_unknown="No calm baseline."),
    ]
    snapshot = replace(
        snapshot, nodes=nodes, costs=costs, checked_until=8, too_little="3 operations", pd=["a:1", "b:2"]
    )
    with served(snapshot) as lab, visit(browser, lab.url) as page:
        lab.shown = replace(lab.shown, earlier=[VALID])
        expect(tile(page, "kv1")).to_contain_text("killed")
        expect(tile(page, "kv2")).to_contain_text(re.compile(r"running PD: Down .* 60 s old"))
        expect(page.locator("#x-cost-table .open")).to_contain_text(re.compile(r"second.*2 sunknownNo calm baseline"))
        expect(page.locator("#x-facts")).to_contain_text(re.compile(r"up to 0:08.*a:1,b:2.*3 operations"))
        press(page, "End lab")
        expect(page.get_by_role("dialog")).to_contain_text("3 operations")

        lab.age_s = 40
        expect(page.locator("#x-state")).to_contain_text(re.compile(r"No new figures: \d+ s old"))
        lab.age_s = 0
        expect(page.locator("#x-state")).to_have_text("Live")
        assert "valid" not in page.locator("body").inner_text().lower()
        assert lab.orders == []


def test_all_texts_stay_text(browser):
    snapshot = snapshots()[30]
    snapshot = replace(
        snapshot,
        title=MARKUP,
        nodes=[replace(node, name=f'"]{MARKUP}{node.name}', zone=MARKUP) for node in snapshot.nodes],
        faults=[
            replace(fault, title=MARKUP, links=[(f'"]{MARKUP}kv1', f'"]{MARKUP}kv2')]) for fault in snapshot.faults
        ],
        marks=[Mark(29, "note", MARKUP)],
        costs=[Cost([0], MARKUP, 6, [(MARKUP, MARKUP)], why_unknown=MARKUP)],
        findings=[Finding(20, "wrong-total", MARKUP)],
    )
    with served(snapshot) as lab, visit(browser, lab.url) as page:
        expect(page.get_by_role("alert").filter(has_text="wrong-total")).to_contain_text(MARKUP)
        page.locator("#x-chart").press("ArrowLeft")
        expect(page.locator("#x-tip")).to_contain_text(MARKUP)
        assert page.locator("img").count() == 0


def test_forms_come_from_the_menu_and_survive_polls(browser):
    with served(snapshots(27)[10]) as lab, visit(browser, lab.url) as page:
        tile(page, "kv2").click()
        kinds = page.get_by_role("listbox", name="Fault")
        assert kinds.locator("option").all_inner_texts() == [
            "kill",
            "partition",
            "disk-slow",
            "zone-loss",
            "clock-drift",
        ]
        kinds.select_option("clock-drift")
        expect(page.get_by_role("dialog")).to_contain_text("--nemesis clock")
        press(page, "Inject")
        kinds.select_option("disk-slow")
        page.get_by_label("seconds").fill("12")
        page.get_by_label("iops").fill("3")
        lab.shown = replace(lab.shown, running=[snapshots(27)[30]])
        expect(page.locator("#x-clock")).to_contain_text("0:30")
        expect(page.get_by_label("iops")).to_be_focused()
        press(page, "Inject")
        expect(page.get_by_role("log")).to_contain_text("Order 1")

        press(page, "Choose a link")
        tile(page, "zone=a").click()
        tile(page, "clients").click()
        page.get_by_label("Direction").select_option("in")
        press(page, "Inject")
        expect(page.get_by_role("log")).to_contain_text("Order 2")

        tile(page, "zone=b").click()
        kinds.select_option("zone-loss")
        press(page, "Inject")
        expect(page.get_by_role("log")).to_contain_text("Order 3")
    assert [order.fault for order in lab.orders] == [
        {"kind": "disk-slow", "on": "kv2", "for": "12s", "iops": "3"},
        {"kind": "partition", "on": "zone=a", "to": "clients", "direction": "in"},
        {"kind": "zone-loss", "zone": "b"},
    ]


def tab_to(page, target):
    expect(target).to_be_visible()
    for _ in range(MOST_TABS):
        if target.evaluate("element => element === document.activeElement"):
            return
        page.keyboard.press("Tab")
    pytest.fail(f"the tab key does not reach {target}")


def test_the_keyboard_alone_drives_a_lab_to_its_verdict(browser):
    with served(snapshots()[30]) as lab, visit(browser, lab.url) as page:

        def choose(name):
            tab_to(page, page.get_by_role("button", name=re.compile(f"^{name}")))
            page.keyboard.press("Enter")

        for name in ("Choose a link", "kv2", "All PD"):
            choose(name)
        tab_to(page, page.get_by_label("seconds"))
        page.keyboard.type("900\n")
        expect(page.get_by_role("log")).to_contain_text("Order 1")
        expect(tile(page, "pds")).to_be_focused()
        choose("Heal: partition")
        expect(page.get_by_role("log")).to_contain_text("Order 2")

        choose("Change rate")
        page.keyboard.type("999999\n")
        assert page.locator("#x-new-rate:invalid").count() == 1
        page.keyboard.press("ControlOrMeta+a")
        page.keyboard.type("7\n")
        expect(page.get_by_role("log")).to_contain_text("Order 3")

        tab_to(page, page.locator("#x-chart"))
        page.keyboard.press("Shift+ArrowLeft")
        expect(page.locator("#x-tip")).to_contain_text("succeeded")
        choose("End lab")
        choose("End and check")
        expect(page.get_by_role("log")).to_contain_text("Order 4")
        lab.shown = View(served_at=0, phase="ended", result=replace(VALID, verdict="invalid"), exit_code=1)
        expect(page.locator(".result.invalid")).to_contain_text("Anomaly")
    cut, *others = (replace(order, key="") for order in lab.orders)
    assert cut.fault == {"kind": "partition", "on": "kv2", "to": "pds", "for": "900s"}
    assert others == [Heal(id=snapshots()[30].faults[1].id), SetRate(rate=7), End()]


def test_only_a_retry_repeats_the_key_of_an_order(browser):
    with served(snapshots()[10]) as lab, visit(browser, lab.url) as page:
        lab.answers = [Answer("done", "unheard"), Answer("refused", "Not now."), Answer("confirm", "A majority?")]
        tile(page, "kv2").click()
        page.route("**/api/order", lambda route: (route.fetch(), route.abort()), times=1)
        for answer in ("Try again", "Not now.", "A majority?"):
            press(page, "Inject")
            expect(page.get_by_role("dialog")).to_contain_text(answer)
        page.get_by_role("button", name="Inject anyway").dblclick()
        expect(page.get_by_role("log")).to_contain_text("Order 4")
        page.get_by_role("button", name="Heal all").dblclick()
        expect(page.get_by_role("log")).to_contain_text("Order 5")
    keys = [order.key for order in lab.orders]
    assert [keys.index(key) for key in keys] == [0, 0, 2, 3, 4]
    assert [order.confirmed for order in lab.orders[:4]] == [False, False, False, True]


def test_a_watched_command_has_runs_to_choose_and_no_controls(browser):
    runs = [replace(snapshots()[second], run=f"run-{second}") for second in (10, 20, 30)]
    with served(is_lab=False) as lab, visit(browser, lab.url) as page:
        lab.shown = View(served_at=0, phase="starting", step="starting the cluster", earlier=[VALID])
        expect(page.locator("#x-phase")).to_contain_text("starting the cluster")
        expect(page.get_by_role("link", name="yesterday")).to_have_attribute("href", VALID.report)
        lab.shown = replace(lab.shown, phase="running", running=runs, progress=Progress(3, 7, time.time() + 600))
        expect(page.locator("#x-progress")).to_contain_text(re.compile(r"3 of 7.*10 min"))
        page.get_by_label("Run", exact=True).select_option("run-30")
        lab.shown = replace(lab.shown, running=runs[1:])
        expect(page.locator("#x-run option")).to_have_count(2)
        expect(page.locator("#x-clock")).to_contain_text("0:30")
        assert page.get_by_role("button").count() == 0
        lab.shown = View(served_at=0, phase="ended", step="A limit is broken.", exit_code=1)
        expect(page.locator("#x-phase .invalid")).to_contain_text("A limit is broken.")


def test_a_wrong_token_gets_a_sentence_and_the_right_one_mends_it(browser):
    with served(snapshots()[10]) as lab, visit(browser, lab.url[:-1]) as page:
        expect(page.locator("#x-trouble")).to_contain_text("Wrong token")
        page.evaluate("url => { location.href = url }", lab.url)
        expect(page.locator("#x-state")).to_have_text("Live")


def test_polls_leave_no_elements_or_listeners_behind(browser):
    with served(snapshots()[30]) as lab, visit(browser, lab.url) as page:
        session = page.context.new_cdp_session(page)

        def counters_after(*seconds: int) -> dict[str, int]:
            for second in seconds:
                lab.shown = replace(lab.shown, running=[snapshots()[second]])
                expect(page.locator("#x-clock")).to_contain_text(f"0:{second}")
            session.send("HeapProfiler.collectGarbage")
            return session.send("Memory.getDOMCounters")

        def is_as_small_as(before: dict[str, int]) -> bool:
            return all(number <= before[name] for name, number in counters_after(30).items())

        first = counters_after(10, 40, 30)
        counters_after(10, 20, 40, 30)
        assert any(is_as_small_as(first) for _ in range(10))  # a poll may come between the collection and the count
