"""The timeline in a real browser, used as a reader uses it. The history has hostile values everywhere."""

import json
from urllib.parse import parse_qsl, urlsplit

import pytest

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Edge, Incident
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.entries import DRILL, Ended, Started
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.harness.records.series import SERIES, Sample, Server
from quorumquake.harness.records.traces import trace_id
from quorumquake.reports.document.model import Row, Table, folded
from quorumquake.reports.run import html
from quorumquake.reports.run.html import render_report
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.timeline import payload
from tests.reports import made
from tests.reports.browser import launch, settle, visit
from tests.reports.run.test_in_chromium import hostile_page
from tests.reports.timeline.test_data import serial
from tests.reports.timeline.test_hits import request, under_fault
from tests.support.needs import need_program
from tests.support.request_traces import write_trace

pytestmark = pytest.mark.xdist_group("chromium")

KEY = "</script><img src=x onerror=alert(1)>&a=#%"
NODE = '"><svg onload=alert(2)>'
VALUE = "<!--<script>alert(3)</script>"
TIMESTAMP = 463267587687186439  # as a float it ends in 400
PHONE = {"viewport": {"width": 360, "height": 740}, "has_touch": True, "is_mobile": True}
WRITE, STALE = 20, 42  # the indices of the operations in the proof


def forty_operations():
    """One every 250 ms, for 10 s, by two processes in turn. Every tenth has the key KEY, and that one goes to NODE."""
    plan = {"id": 1, "targets": [NODE], "evidence": {"verified": True}}
    ops = []
    for number in range(40):
        key, node = (KEY, NODE) if number % 10 == 0 else (number % 3, "kv1")
        step = ["r", key, [f"{VALUE}0"]] if number == 20 else ["append", key, f"{VALUE}{number}"]
        ext = {"commit_ts": TIMESTAMP + number, "read_sources": [[node, "leader"]], VALUE: VALUE}
        ext["requests"] = [[0, MS, 200, "GET /"]]
        outcome, error = ("fail", ["refused", VALUE]) if number % 8 == 7 else ("ok", None)
        begin = number * 250 * MS
        ops.append(Op(0, begin, number % 2, "invoke", "txn", [step]))
        ops.append(Op(0, begin + 250 * MS, number % 2, outcome, "txn", [step], error, ext=ext))
        if number == 15:
            ops += [Op(0, 4 * SECOND, "nemesis", "info", f"start-{VALUE}", plan)] * 2
    return History.from_ops(ops)


@pytest.fixture(scope="module")
def browser():
    with launch(need_program("chromium")) as running:
        yield running


@pytest.fixture(scope="module")
def report(tmp_path_factory):
    folder = RunFolder(tmp_path_factory.mktemp("run"))
    folder.write_origin(made.EPOCH_NS)
    lines = [f"{made.rfc3339(second * SECOND)} second {second} {VALUE}\n" for second in range(11)]
    (folder.logs / "kv1.log").write_text("".join(lines))
    cycle = [Edge(WRITE, STALE, "realtime", VALUE), Edge(STALE, WRITE, VALUE, VALUE)]
    anomaly = Anomaly("G-single-realtime", [WRITE, STALE], VALUE, cycle)
    incident = Incident("stale-reads", VALUE, start_ns=5000 * MS, end_ns=5250 * MS, keys=[KEY], ops=[STALE], proof=[0])
    results = made.results(False, verdicts=made.verdicts(anomaly), incidents=[incident])
    spec = made.spec(concurrency=2, trace_seed="seed", trace_url="http://127.0.0.1/trace/{trace_id}")
    leaders = [LeaderChange(0, VALUE, NODE), LeaderChange(6 * SECOND, VALUE, "kv1")]
    folder.report.write_text(render_report(results, forty_operations(), spec, leaders, NodeLogs.open(folder)), "utf-8")
    return folder.report


def address(page):
    settle(page)
    return dict(parse_qsl(urlsplit(page.url).fragment))


def span(page):
    view = address(page)
    return pytest.approx((float(view["from"]), float(view["to"])), abs=0.05)


def text(page, part):
    settle(page)
    return page.inner_text(f"#x-{part}")


def facts(page):
    settle(page)
    return dict(zip(*(page.locator(f"#x-panel {tag}").all_inner_texts() for tag in ("dt", "dd")), strict=True))


def spot(page, share, y, canvas="chart"):
    """Return the place in the window that is at this share of a canvas's time."""
    page.locator(f"#x-{canvas}").scroll_into_view_if_needed()
    box = page.locator(f"#x-{canvas}").bounding_box()
    left = 58 if box["width"] < 480 else 72
    return box["x"] + left + share * (box["width"] - left), box["y"] + y


def drag(page, start, end):
    page.mouse.move(*start)
    page.mouse.down()
    page.mouse.move(*end, steps=2)
    page.mouse.up()


def test_mouse_and_keys_zoom_pan_and_open(browser, report):
    with visit(browser, f"{report.as_uri()}#from=0&to=10") as page:
        assert text(page, "status") == "40 of 40 operations, 0.000 to 10.000 s"
        whole = page.locator("#x-chart").screenshot()
        page.keyboard.press("+")
        assert span(page) == (2.5, 7.5)
        assert page.locator("#x-chart").screenshot() != whole
        page.click("#x-out")
        page.mouse.dblclick(*spot(page, 0.3, 5))
        assert span(page) == (2, 5.33)
        drag(page, spot(page, 0.2, 10, "overview"), spot(page, 0.4, 10, "overview"))
        assert span(page) == (2, 4)
        drag(page, spot(page, 0.75, 5), spot(page, 0.25, 5))
        assert span(page) == (3, 5)
        page.mouse.click(*spot(page, 0.4375, 98))  # at 3.875 s, in the lane of the second client
        assert address(page)["op"] == "30"
        assert facts(page)["error"] == json.dumps(["refused", VALUE], separators=(",", ":"))
        page.keyboard.press("n")
        assert facts(page)["began"] == "4.000000000 s"
        page.keyboard.press("Escape")
        page.keyboard.press("ArrowLeft")
        assert "op" not in address(page)
        assert span(page) == (2.55, 4.55)
        page.keyboard.down("Control")
        page.mouse.wheel(0, -100)
        page.wait_for_url(lambda url: "from=2.5" not in url)
        view = address(page)
        assert 2.55 < float(view["from"]) < float(view["to"]) < 4.55


def test_filters_work_together_and_a_sent_link_shows_the_same(browser, report):
    with visit(browser, report) as page:
        settle(page)
        page.click("#x-all")
        page.select_option("#x-outcome", "fail")
        assert text(page, "status").startswith("5 of 5 matching")
        page.fill("#x-process", "0")
        assert text(page, "status").startswith("0 of 0 matching")
        page.select_option("#x-outcome", "ok")
        assert text(page, "status").startswith("20 of 20 matching")
        page.select_option("#x-node", NODE)
        assert text(page, "status").startswith("4 of 4 matching")
        page.fill("#x-key", "1")
        assert text(page, "status").startswith("0 of 0 matching")
        page.fill("#x-key", KEY)
        assert f"[… {VALUE}0]\tT0\tT{STALE}" in text(page, "life").replace("\n", "")
        page.click(f"#x-life a:text-is('T{WRITE}')")
        page.click("#x-in")
        sent = [text(page, part) for part in ("status", "panel", "life", "logs")]
        assert set(address(page)) == {"op", "from", "to", "key", "process", "node", "outcome"}
        link = page.url
    with visit(browser, link) as page:
        assert [text(page, part) for part in ("status", "panel", "life", "logs")] == sent
        assert [page.input_value(f"#x-{name}") for name in ("key", "node")] == [KEY, NODE]
        page.click("#x-clear")
        assert set(address(page)) == {"op", "from", "to"}


def test_an_operation_of_a_proof_opens_with_all_that_is_known(browser, report):
    with visit(browser, report) as page:
        settle(page)
        assert not page.is_visible(".timeline")
        first = page.inner_text("#x-panel h3")
        assert (first, page.evaluate("scrollY"), address(page)) == (f"T{WRITE}", 0, {})
        page.locator(f".op a[href='#op={STALE}']").first.click()
        page.wait_for_selector(f"#x-panel h3:text-is('T{STALE}')")
        shown, trace = facts(page), trace_id("seed", STALE)
        assert (shown["commit_ts"], shown["store"], shown["trace"]) == (str(TIMESTAMP + 20), NODE, trace)
        assert (shown["began"], shown["ended"], shown[VALUE]) == ("5.000000000 s", "5.250000000 s", VALUE)
        assert shown[KEY] == f"read [… {VALUE}0]"
        assert page.get_attribute("#x-panel dd a", "href") == f"http://127.0.0.1/trace/{trace}"
        assert f"{VALUE} of {NODE}, 4.000 to 10.000 s" in text(page, "panel")
        assert page.locator("#x-logs span").all_inner_texts() == [f"5.000 s kv1 second 5 {VALUE}"]
        assert page.locator("#interactive-timeline :is(img, svg, script)").count() == 0
        assert 0 <= page.locator("#x-chart").bounding_box()["y"] < 450
        page.go_back()
        page.wait_for_selector(f"#x-panel h3:text-is('{first}')")
        page.goto(f"{report.as_uri()}#op=999&from=NaN&to=1e999&outcome=constructor")
        page.wait_for_selector("#x-status:text-is('The timeline has no operation 999.')")
        page.emulate_media(media="print")
        assert (page.is_visible(".timeline"), page.is_visible("#interactive-timeline")) == (True, False)


def test_fingers_on_a_dark_phone(browser, report):
    with visit(browser, f"{report.as_uri()}#from=0&to=10&key=1", **PHONE, color_scheme="dark") as page:
        settle(page)
        session = page.context.new_cdp_session(page)
        for kind, shares in (("touchStart", (0.4, 0.6)), ("touchMove", (0.3, 0.7)), ("touchEnd", ())):
            fingers = [dict(zip("xy", spot(page, share, 70), strict=True)) for share in shares]
            session.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": fingers})
        page.wait_for_url(lambda url: "from=0&" not in url)
        assert span(page) == (2.5, 7.5)
        page.touchscreen.tap(*spot(page, 0.325, 70))  # at 4.125 s, in the lane of the first client
        page.wait_for_selector("#x-panel h3:text-is('T34')")
        settle(page)
        assert page.evaluate("document.documentElement.scrollWidth") == 360
        dark = page.evaluate("document.getElementById('x-chart').toDataURL()")
        page.emulate_media(color_scheme="light")
        page.evaluate("new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))")
        settle(page)
        assert page.evaluate("document.getElementById('x-chart').toDataURL()") != dark


def test_hostile_names_of_operations_faults_and_nodes_stay_text(browser, tmp_path):
    file = tmp_path / "report.html"
    file.write_text(hostile_page("nowhere", RunFolder(tmp_path)), "utf-8")
    with visit(browser, f"{file.as_uri()}#op=0&from=0&to=99", **PHONE) as page:
        for _ in range(12):
            assert "\u202e" not in text(page, "panel") + text(page, "logs")
            assert page.locator("#interactive-timeline :is(img, svg, script, iframe, link, meta)").count() == 0
            assert page.evaluate("document.getElementById('interactive-timeline').scrollWidth") < 360
            page.keyboard.press("n")
        assert facts(page)["process"] == "11"


def test_the_panel_has_the_faults_that_hit_an_operation(browser, tmp_path):
    folder = RunFolder(tmp_path)
    write_trace(folder, [request(store=NODE, faults=(("delayed", 319),))])
    folder.report.write_text(render_report(made.results(), under_fault(links=["kv1>*"]), folder=folder), "utf-8")
    with visit(browser, f"{folder.report.as_uri()}#op=0") as page:
        assert f"its Prewrite arrived 319 ms late ({NODE}, region 7, 3.000 s)" in text(page, "panel")
        assert "raft-messages held 7 append from kv1 to any store, within 1.000 to 5.000 s" in text(page, "panel")
        assert (page.is_visible("#x-request-mark"), page.is_visible("#x-raft-mark")) == (True, True)


def test_the_life_of_an_account_has_the_reads_that_saw_no_change(browser, tmp_path):
    old = [[account, 100, 0, 0, -1] for account in range(9)]
    new = [[0, 99, 1, 1, 0], *old[1:]]
    reads = [old, old, new, old[::-1], new, new[1:], old, old]
    file = tmp_path / "report.html"
    file.write_text(render_report(made.results(), serial(*[("read", {"read": records}) for records in reads])), "utf-8")
    with visit(browser, f"{file.as_uri()}#key=0") as page:
        settle(page)
        rows = [row.locator("a").all_inner_texts() for row in page.locator("#x-life tbody tr").all()]
        assert rows == [["#0", "#2", "#6", "#12", "#14"], ["#4", "#8"]]


def test_without_scripts_the_picture_stays(browser, report):
    with visit(browser, report, java_script_enabled=False) as page:
        assert (page.is_visible(".timeline"), page.is_visible("#interactive-timeline")) == (True, False)


def test_a_script_that_the_policy_blocks_fails_a_test(browser, report, tmp_path):
    changed = tmp_path / "report.html"
    changed.write_text(report.read_text("utf-8").replace("await start();", "await start() ;"), "utf-8")
    with pytest.raises(AssertionError, match="script-src"), visit(browser, changed) as page:
        page.title()


EPOCH = 1_795_432_640_905_402_389
CALLS = [{"process": "web", "type": kind, "f": "add", "value": 1} for kind in ("invoke", "ok")] * 30


@pytest.mark.parametrize(
    ("entries", "seen"),
    [
        (CALLS, ["no times", "entry 0", "web"]),
        ([{**op, "time": EPOCH + n} for n, op in enumerate(CALLS)], ["1795432640.905402389 s", "20 of its 30"]),
        (CALLS[:1], ["never", "1 of 1 operation"]),
        ([{"process": "nemesis", "type": "info", "f": "start"}], ["0 of 0 operations"]),
    ],
)
def test_histories_of_other_tools(browser, tmp_path, monkeypatch, entries, seen):
    monkeypatch.setattr(payload, "OPERATIONS", 20)
    source, file = tmp_path / "history.json", tmp_path / "report.html"
    source.write_text(json.dumps(entries))
    file.write_text(render_report(made.results(), History.load(source)), "utf-8")
    with visit(browser, file) as page:
        settle(page)
        page.press("#x-chart", "n")
        page.press("#x-chart", "+")
        settle(page)
        assert page.is_disabled("#x-key")
        assert [phrase for phrase in seen if phrase not in page.inner_text("#interactive-timeline")] == []


def is_on_screen(page, selector):
    box = page.locator(selector).first.bounding_box()
    return box["y"] >= 0 and box["y"] + box["height"] <= page.viewport_size["height"]


def test_a_small_screen_shows_the_confirmation_and_the_details(browser, report):
    small = PHONE | {"viewport": {"width": 360, "height": 420}}
    with visit(browser, f"{report.as_uri()}#from=2.5&to=7.5", **small) as page:
        settle(page)
        page.tap("#x-copy")
        page.wait_for_selector("#interactive-timeline [role=status]:has-text('link')")
        assert is_on_screen(page, "#interactive-timeline [role=status]:has-text('link')")
        page.touchscreen.tap(*spot(page, 0.325, 70))
        page.wait_for_selector("#x-panel h3")
        settle(page)
        assert is_on_screen(page, "#x-panel h3")


def test_the_filter_takes_a_key_as_the_page_names_it(browser, report):
    with visit(browser, report) as page:
        settle(page)
        page.locator("#x-key").press_sequentially("account 1")
        assert (address(page)["key"], page.input_value("#x-key")) == ("1", "account 1")
        assert "matching operations" in text(page, "status")


def test_a_final_burst_does_not_flatten_the_overview(browser, tmp_path):
    times = [*range(0, 10 * SECOND, 50 * MS), *range(10 * SECOND, 10 * SECOND + 1000)]
    ops = [Op(0, time, 0, kind, "read", None) for time in times for kind in ("invoke", "ok")]
    (tmp_path / "report.html").write_text(render_report(made.results(), History.from_ops(ops)), "utf-8")
    colours = """() => {
        const canvas = document.getElementById("x-overview");
        const row = canvas.getContext("2d").getImageData(200, canvas.height - 12, 400, 1).data;
        return new Set(new Uint32Array(row.buffer)).size;
    }"""
    with visit(browser, tmp_path / "report.html") as page:
        settle(page)
        assert page.evaluate(colours) > 1  # bars and their gaps, and not the background alone


def test_a_link_unfolds_its_part_and_short_columns_keep_their_width(browser, tmp_path, monkeypatch):
    table = Table(["step", "who", "answer"], [Row(["!100", "reader", "word " * 700])])
    monkeypatch.setattr(html, "added_sections", lambda *_: [folded("release-bugs", "Bugs", "has 1", [table])])
    (tmp_path / "report.html").write_text(made.page(made.results(), forty_operations()), "utf-8")
    with visit(browser, tmp_path / "report.html") as page:
        settle(page)
        page.click("text=See the list.")
        page.wait_for_selector("details[open] #release-bugs", state="attached")
        lines = "cell => { const all = new Range(); all.selectNodeContents(cell); return all.getClientRects().length }"
        assert [page.locator(f"td[data-label={name}]").evaluate(lines) for name in ("step", "who")] == [1, 1]


def test_a_drills_row_leads_to_the_series_and_a_gap_stays_empty(browser, tmp_path):
    folder = RunFolder(tmp_path)
    levels = {0: 4, 1: 0, 3: 4}  # by the quarter of the time; the third one is a gap
    quarter = 2500 * MS
    SERIES.append(
        folder, [Sample(at * quarter, (at + 1) * quarter, {NODE: Server(lag=lag)}) for at, lag in levels.items()]
    )
    DRILL.append(folder, [Started(SECOND, "a row", [1]), Ended(9 * SECOND, "a row")])
    folder.report.write_text(render_report(made.results(True), forty_operations(), folder=folder), "utf-8")
    with visit(browser, f"{folder.report.as_uri()}#row=a%20row") as page:
        settle(page)
        assert page.evaluate("document.activeElement.id") == "x-chart"
        tips = []
        for share in (0.1, 0.4, 0.6):
            page.mouse.move(*spot(page, share, page.locator("#x-chart").bounding_box()["height"] - 30))
            tips.append(text(page, "tip").removeprefix(f"Lag of {NODE}: "))
        assert tips == ["4 entries, 0.000 to 2.500 s", "0 entries, 2.500 to 5.000 s", "not measured"]
        page.mouse.move(0, 0)
        page.keyboard.press("n")
        assert facts(page)["Lag"] == f"{NODE}: 4 entries"


def test_the_link_to_a_drills_row_shows_little_of_the_other_rows(browser, tmp_path):
    folder = RunFolder(tmp_path)
    rows = {"first": (0, 3), "second": (3, 7), "third": (7, 10)}
    for name, (begin, end) in rows.items():
        DRILL.append(folder, [Started(begin * SECOND, name, [1]), Ended(end * SECOND, name)])
    history = History.from_ops(made.bank_run(10).ops())
    folder.report.write_text(render_report(made.results(True), history, folder=folder), "utf-8")
    with visit(browser, f"{folder.report.as_uri()}#row=second") as page:
        settle(page)
        page.select_option("#x-outcome", "ok")  # a change writes the view into the address
        settle(page)
        assert "from=2.8&to=7.2" in page.url


def test_a_node_in_the_address_shows_in_its_field_even_if_the_run_lacks_it(browser, report):
    with visit(browser, f"{report.as_uri()}#node=kv9") as page:
        assert "kv9" in text(page, "status")
        assert page.locator("#x-node").input_value() == "kv9"
