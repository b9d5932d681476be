"""What people see of a drill: no figure says more than the record, and an unknown one never looks like zero."""

import importlib.util
import re
import sys
from pathlib import Path
from unittest.mock import Mock

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.drill import limits as drill_limits
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.failures import default_rows
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.parts import joined
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.drill.result import planned_result, with_repeats
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.table import DRILL_CHECKER, Aftermath, Down, Row, Seconds, Step, Transfers
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.junit import junit_of
from quorumquake.reports.document.markdown import markdown_of
from quorumquake.reports.document.page import page_of
from quorumquake.reports.document.screen import screen_text
from quorumquake.reports.drill.columns import COLUMNS, Column
from quorumquake.reports.drill.comparison import comparison_document
from quorumquake.reports.drill.figures import bounds, latency, seconds, share
from quorumquake.reports.drill.plot import row_plot
from quorumquake.reports.drill.section import drill_sections
from quorumquake.reports.drill.views import drill_document
from quorumquake.reports.figures import plots
from quorumquake.reports.run.html import render_report
from quorumquake.reports.statistics.overview import overview
from tests.harness.drill.cases import repeat
from tests.reports.drill.made import drill_screen, every_state, failover, render_drill, result, row, table
from tests.reports.made import NO_FOLDER
from tests.support.properties import examples

HOSTILE = '"><img src=x onerror=alert(1)>\x1b[2J\n'


ROWS = [*default_rows(), "upgrade"]


def cells(screen: str, name: str, below: int = 0) -> list[str]:
    """Return the cells of a failure's line on the screen, or of a line below it."""
    lines = screen.splitlines()
    at = next(number for number, line in enumerate(lines) if line.startswith(name))
    at += lines[at].rstrip("*") == name.rstrip("*")  # in a wide table, the name has a line of its own
    return re.split(r"\s{2,}", lines[at + below])[1:]


def lead(page: str) -> str:
    return re.findall(r'<p class="explanation">(.*?)</p>', page)[0]


def heading(page: str) -> str:
    return re.findall(r"<h1>(.*?)</h1>", page)[0]


@pytest.mark.parametrize(
    ("least", "most", "text"),
    [
        (11.26, 11.34, "11.3 s"),
        (11.2, 11.6, "11 s"),
        (14, 20, "17 ±3 s"),
        (0.2, 0.7, "< 0.7 s"),
        (0, 0, "< 0.1 s"),
        (0, 12.2, "< 13 s"),
        (61.9, None, "> 61 s"),
    ],
)
def test_a_time_has_the_digits_that_its_bounds_support(least, most, text):
    assert seconds(least, most) == text


@settings(max_examples=examples(400))
@given(st.integers(0, 100_000), st.one_of(st.integers(0, 300), st.integers(0, 30_000)))
def test_what_a_time_claims_contains_its_bounds(least_ms, width_ms):
    least, most = least_ms / 1000, (least_ms + width_ms) / 1000
    text = seconds(least, most)
    first, *rest = map(float, re.findall(r"[\d.]+", text))
    unit = rest[0] if rest else 0.1 if "." in text else 1
    low, high = (0, first) if text.startswith("<") else (first - unit, first + unit)
    assert low - 1e-6 <= least <= most <= high + 1e-6
    exact = [float(number) for number in re.findall(r"[\d.]+", bounds(least, most))]
    assert most <= exact[-1]
    assert len(exact) == 1 or exact[0] <= least


def test_a_small_figure_is_not_rounded_to_nothing_nor_a_large_share_to_all():
    assert [share(value) for value in (0, 0.0001, 0.123, 0.999, 1)] == ["0 %", "< 0.1 %", "12 %", "> 99 %", "100 %"]
    assert [latency(value) for value in (0.00001, 0.0084, 0.9999, 12.4)] == ["0.1 ms", "8.4 ms", "1.0 s", "12 s"]


def test_the_screen_has_every_state_of_a_row():
    limit = LimitOutcome("down < 30s", "down", "broken", "disk-hangs had 32 s")
    screen = drill_screen(result([every_state()], ExitCode.ANOMALY, limits=[limit]))
    assert max(map(len, screen.splitlines())) <= 80
    assert all(cells(screen, name) for name in ROWS)
    assert cells(screen, "baseline") == ["0 %", "11 ms"]
    assert cells(screen, "store-cut-off")[:3] == ["3 (1,234)", "12 (5)", "13 s"]
    assert cells(screen, "slow-network")[2] == "none"
    assert cells(screen, "slow-syncs")[2] == "< 3.2 s"  # so long an outage could have gone unseen
    assert cells(screen, "starved-cpu*")[2:] == ["unknown", "unknown", "100 %", "unknown", "unknown", "0 %"]
    assert cells(screen, "disk-full")[2:4] == ["> 61 s", "none"]
    assert cells(screen, "pd-dies") == ["unknown: the fault was not verified"]
    assert cells(screen, "zone-lost") == ["not run: the cluster has no zones"]
    assert all(words in screen for words in ("10 % idle", "disk-hangs had 32 s", "runs/drill/report.html"))


def test_the_longest_name_and_wide_figures_fit_80_columns():
    wide = {"lost": Transfers(300, 12345), "in_doubt": Transfers(120, 9), "committed": Transfers(110, 9)}
    screen = drill_screen(result([table(row("rolling-restart", failover(14, 6), remarks=["Busy."], **wide))]))
    assert max(map(len, screen.splitlines())) <= 80
    assert cells(screen, "rolling-restart*")[:3] == ["300 (12,345)", "120 (110)", "17 \N{PLUS-MINUS SIGN}3 s"]


def test_a_sound_drill_fits_one_screen():
    screen = drill_screen(result([table(*(row(name, failover(11)) for name in ROWS))]))
    assert len(screen.splitlines()) <= 24


def test_repeats_have_a_median_and_a_range_but_no_median_hides_a_loss_or_a_missing_failover():
    stuck = row(down=Down("until-repair", Seconds(60, 61)), lost=Transfers(2, 70), whole_again=None)
    drill = result([table(row(down=failover(10))), table(stuck), table(row(down=failover(12)))])
    screen, page = drill_screen(drill), render_drill(drill)
    assert re.search(r"store-dies +2 \(70\) +0 +12 s .*\n +10-60\+ s.*\n.*whole again: unknown", screen)
    assert "2 acknowledged payments, worth 70" in lead(page)
    assert "while the fault lasted in 1 of 3 runs" in page
    assert "longest outage, seed 2" in page


def test_remarks_that_differ_only_in_their_numbers_are_shown_once():
    runs = [table(*(row(name, remarks=[f"Busy for 9{run}% of the time."]) for name in ROWS)) for run in range(8)]
    drill = result(runs)
    assert drill_screen(drill).count("Busy for") == 1
    assert re.findall(r"<li>(Busy.*?)</li>", render_drill(drill)) == [
        "Busy for 90% of the time. (From one run; 8 of 8 had this.)"
    ] * len(ROWS)


@pytest.mark.parametrize("second", [None, table(row(lost=None), lost=None)], ids=["no table", "no audit"])
def test_one_run_without_an_audit_makes_the_loss_unknown(second):
    drill = result([table(row()), second])
    assert "unknown whether money was lost" in lead(render_drill(drill))
    assert re.search(r"store-dies +unknown|not measured in 1 of 2", drill_screen(drill))


def test_a_row_that_was_not_measured_shows_none_of_its_figures():
    unverified = msgspec.structs.replace(row(down=failover(77)), state="unknown", why="the fault was not verified")
    drill = result([table(unverified)], ExitCode.UNKNOWN)
    assert not re.search(r"\b77(\.\d)? (s|to)", drill_screen(drill) + render_drill(drill))


def test_a_permitted_loss_gets_no_green_tick():
    assert 'class="opening loss"' in render_drill(result([table(row(lost=Transfers(2, 70)))]))


def test_the_page_begins_with_the_result():
    sound = [table(row(down=failover(11)), row("disk-hangs", failover(32)))]
    page = render_drill(result(sound, headline="Valid, if clocks agree"))
    assert heading(page) == "Valid, if clocks agree"
    assert re.match(r"No acknowledged payment was lost.*32 s.*disk hangs", lead(page))
    assert heading(render_drill(result(sound, ExitCode.ANOMALY, headline="A stale read"))) == "A stale read"


@pytest.mark.parametrize("view", [drill_screen, render_drill])
def test_a_simulation_says_so(view):
    assert "simulation" in view(result([table(row())], is_simulated=True))
    assert "simulation" not in view(result([table(row())]))


def test_the_report_of_a_run_has_the_table_only_if_it_was_a_drill():
    details = {"table": msgspec.to_builtins(every_state())}
    results = Results(verdicts=[Verdict(DRILL_CHECKER, True, details=details)])
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read")], PlainEncoder())
    page = render_report(results, history, folder=NO_FOLDER)
    assert all(words in page for words in ("3 (1,234)", "&gt; 61 s", "the cluster has no zones"))
    assert drill_sections(Results(), NO_FOLDER, overview(history)) == []


def test_a_comparison_shows_both_sides_and_the_judgement():
    def side(down: float, tick: str):
        runs = [table(row(down=failover(down + number / 2))) for number in range(8)]
        return result(runs, settings={"--tick-ms": tick})

    comparison = comparison_of(side(6, "500"), side(14, "1000"), ("a", "b"))
    text = screen_text(comparison_document(comparison))
    assert max(map(len, text.splitlines())) <= 80
    assert re.search(r"writes down +8 s +16 s +worse\n +6.0-9.9 s +14-18 s", text)
    assert "--tick-ms: 500 to 1000" in text
    assert re.search(
        r'"A" class="number">8 s .*"B" class="number">16 s .*worse', page_of(comparison_document(comparison))
    )


def test_no_text_of_a_record_becomes_markup_or_a_command():
    measured = row(nodes=[HOSTILE], remarks=[HOSTILE], steps=[Step(HOSTILE, Seconds(1, 2), HOSTILE)])
    rows = table(measured, Row("pd-dies", "unknown", HOSTILE), remarks=[HOSTILE])
    texts = dict.fromkeys(("headline", "tested", "page"), HOSTILE) | {"notes": [HOSTILE]}
    tables = {"facts": {HOSTILE: HOSTILE}, "settings": {HOSTILE: HOSTILE}}
    limits = [LimitOutcome(HOSTILE, "down", "broken", HOSTILE)]
    drill = result([rows, rows], ExitCode.ANOMALY, limits=limits, **texts, **tables)
    runs = [msgspec.structs.replace(repeat, folder="javascript:x", verdict=HOSTILE) for repeat in drill.repeats]
    drill = msgspec.structs.replace(drill, repeats=runs)
    comparison = comparison_of(drill, result([rows]), (HOSTILE, HOSTILE))
    for page in (render_drill(drill), page_of(comparison_document(comparison))):
        assert "&lt;img" in page
        assert not re.search(r'<img|\x1b|href="javascript', page)
    assert "\x1b" not in drill_screen(drill) + screen_text(comparison_document(comparison))


def test_an_outage_that_outlasts_a_short_fault_is_not_said_to_end_with_the_repair():
    screen = drill_screen(result([table(row(down=Down("until-repair", Seconds(14, 14.4)), lasted=1.0))]))
    assert "down for 14 s (a store dies), and did not return before the repair after 1 s" in " ".join(screen.split())


def test_the_medians_count_only_the_runs_that_measured_a_row():
    drill = result([table(row())] * 6 + [None] * 2)
    assert "Medians of 6 runs" in drill_screen(drill)
    assert "Medians of 6 runs" in render_drill(drill)


def test_the_page_of_a_disaster_says_what_happened():
    runs = [repeat(row()), repeat(row("majority-lost", lasted=58.3))]
    planned = result([table(row())], settings={"--short-timers": "yes"})
    drill = with_repeats(planned, [joined(runs, [("store-dies",), ("majority-lost",)])], [])
    page = render_drill(drill)
    assert "repaired after 58 s" not in page
    assert all(words in page for words in ("lost for good; the recovery", "each failure once", 'href="#table"'))
    assert "--short-timers" in page.partition('id="table"')[0]
    assert "--short-timers" in drill_screen(drill)


def test_the_lead_has_the_figure_of_the_table_and_only_a_part_of_it_is_forced():
    down = Down("forced", Seconds(38, 38.4), longest=Seconds(21, 21.2), forced=Seconds(17, 17.2))
    drill = result([table(row(down=down))])
    assert re.findall(r"(\d+)(?:\.\d)? s", lead(render_drill(drill))) == ["38", "21", "17"]
    for text in (render_drill(drill), " ".join(drill_screen(drill).split())):
        assert re.search(r"17\S* s of it forced", text)


def test_the_page_does_not_deny_that_a_row_had_two_failures_at_once():
    page = render_drill(result([table(row("both", nodes=["kv1", "kv2"]))]))
    assert not re.search("came alone|Two failures at once|loss of most copies", page)


@pytest.mark.parametrize(
    ("changes", "bands"),
    [
        ({"in_force": [(0, 10), (40, 50)], "held": 20}, [(0, 10), (40, 50)]),
        ({"held": 20}, []),  # an older drill did not record when its faults were in force
        ({"held": 50}, [(0, 50)]),
    ],
)
def test_a_plot_shades_only_the_times_of_the_faults(monkeypatch, changes, bands):
    axes = [Mock(), Mock()]
    monkeypatch.setattr(plots, "figure_of", lambda _name, _title, _heights, draw, _width: draw(*axes))
    row_plot("pauses", row("pauses", lasted=50.0, **changes))
    assert [call.args for call in axes[0].axvspan.call_args_list] == bands


def test_a_usual_row_does_not_link_to_the_run_of_a_disaster():
    rows = {"disaster": row("majority-lost", aftermath=Aftermath("")), "usual": row()}
    runs = [msgspec.structs.replace(repeat(own), folder=folder) for folder, own in rows.items()]
    drill = with_repeats(result([]), [joined(runs, [("majority-lost",), ("store-dies",)])], [])
    assert 'href="./usual/report.html#row=store-dies"' in render_drill(drill)


def test_a_broken_limit_marks_its_cell_in_a_row_with_the_name_that_it_uses():
    slow, quick = (f"a-long-name-of-a-scenario-{end}" for end in ("slow", "quick"))
    planned = result([table(row(slow, failover(11), title="Two kills"), row(quick, failover(3)))])
    drill = with_repeats(planned, planned.repeats, [DrillLimit.read("down < 5s")])
    screen = drill_screen(drill)
    assert (cells(screen, slow)[2:4], cells(screen, quick)[2]) == (["11 s!", "11 s"], "3 s")
    assert re.search(rf">{slow}</a>.*Two kills.*is-bad[^<]*11 s!", render_drill(drill))
    assert markdown_of(drill_document(drill)).count("s!") == 1


def test_a_limit_and_the_details_give_the_same_bounds():
    planned = result([table(row(down=Down("failover", Seconds(38.76, 39.24))))])
    drill = with_repeats(planned, planned.repeats, [DrillLimit.read("down < 5s")])
    assert set(re.findall(r"38\.\d(?: s)? to 39\.\d s", render_drill(drill))) == {"38.7 to 39.3 s"}


def test_a_limit_says_that_its_loss_is_that_of_one_repeat():
    planned = result([table(row(lost=Transfers(55, 70)))] * 2)
    drill = with_repeats(planned, planned.repeats, [DrillLimit.read("store-dies: lost <= 0")])
    assert cells(drill_screen(drill), "store-dies ")[0] == "110 (140)!"
    assert re.search("worst of 2 repeats.* 55 ", drill.limits[0].why)


def test_a_comparison_links_both_drills_and_names_a_loss_before_its_anomalies(tmp_path):
    a, b = (result([table(row(lost=Transfers(lost, 9)))], page=str(tmp_path / f"{lost}.html")) for lost in (0, 3))
    failed = msgspec.structs.replace(b.repeats[0], code=ExitCode.ANOMALY, anomalies=["lost-transfer"])
    for drill in (a, b):
        Path(drill.page).touch()
    comparison = comparison_of(a, msgspec.structs.replace(b, repeats=[failed]), ("a", "b"))
    page = page_of(comparison_document(comparison, page=tmp_path / "both" / "page.html"))
    assert re.findall(r'href="([^"#]*)"', page) == ["./../0.html", "./../3.html"]
    assert re.search("3 transfers lost.*lost-transfer", heading(page))


def test_a_new_column_needs_only_its_entry_and_its_figure(monkeypatch):
    elections = Column(title="elections", unit="seconds", meaning="Votes.", in_limit="took {}", least_difference=1)
    for name, module in list(sys.modules.items()):
        if name.startswith("quorumquake.") and vars(module).get("COLUMNS") is COLUMNS:
            monkeypatch.setattr(module, "COLUMNS", COLUMNS | {"elections": elections})
    a, b = (result([table(row(figures={"elections": Figure(took, took)}))] * 8) for took in (2, 77))
    for write in (screen_text, markdown_of, page_of, lambda document: junit_of(document).decode()):
        assert re.search(r"(?is)elections.*77\ss", write(drill_document(b)))
    assert comparison_of(a, b, ("a", "b")).rows[0].columns["elections"].judgement == "worse"

    module = importlib.util.module_from_spec(drill_limits.__spec__)
    module.__loader__.exec_module(module)  # its import reads the columns
    limits = module.DrillLimit
    verdicts = [limits.read("elections < 1m").judge(side.repeats, side.rows, ()) for side in (a, b)]
    assert [(limit.verdict, limit.margin) for limit in verdicts] == [
        ("holds", "58 s to spare"),
        ("broken", "missed by 17 s"),
    ]
    assert "77 s!" in screen_text(drill_document(msgspec.structs.replace(b, limits=verdicts[1:])))
    older = result([table(row())])
    assert limits.read("store-dies: elections < 1m").judge(older.repeats, older.rows, ()).verdict == "unknown"


def test_a_planted_bug_is_named_outside_of_every_fold():
    spec = PlannedDrill({"only": ["store-dies"], "bug": "minority-leader"}, []).first
    drill = with_repeats(planned_result([spec], Path("report.html"), {}, 1), [repeat(row())], [])
    assert "minority-leader" in heading(render_drill(drill))
    assert "minority-leader" in drill_screen(drill)
