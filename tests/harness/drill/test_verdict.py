"""The summaries, the limits and the exit code of a drill, and its rows in JUnit."""

import xml.etree.ElementTree as ET

import pytest
from msgspec.structs import replace

from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.parts import joined
from quorumquake.harness.drill.plan import as_outcome
from quorumquake.harness.records.drill.table import Down, Seconds, Service
from tests.harness.drill.cases import SKIPPED, SPOILT, drill, repeat, row
from tests.support.suites import runs_junit

CODES = {"holds": ExitCode.VALID, "broken": ExitCode.ANOMALY, "unknown": ExitCode.UNKNOWN}


@pytest.mark.parametrize(
    ("limit", "rows", "verdict"),
    [
        ("down <= 10500ms", [row()], "holds"),
        ("down < 10.5s", [row()], "unknown"),
        ("down <= 10s", [row()], "unknown"),
        ("down < 10s", [row()], "broken"),
        ("down < 1h", [row(state="until-repair")], "unknown"),
        ("down < 1h", [row(state="never")], "unknown"),
        ("down < 5s", [row(state="until-repair")], "broken"),
        ("down < 5s", [replace(row(state="until-repair"), state="unknown")], "broken"),
        ("failed < 50%", [replace(row(state="until-repair"), state="unknown")], "unknown"),
        ("reads-down < 1s", [row()], "holds"),
        ("reads-down < 5s", [row(reads_down=Down("failover", Seconds(1, 2), unseen=9))], "unknown"),
        ("reads-down < 100ms", [row()], "unknown"),
        ("failed <= 7%", [row()], "holds"),
        ("failed < 7%", [row()], "broken"),
        ("slow < 150ms", [row()], "broken"),
        ("slow < 1s", [row()], "unknown"),  # 7 % failed, and 0.7.0 stored only the p99 of the others
        ("slow < 1s", [row(service=Service(100, 0, 0, 0.01, 0.2))], "holds"),
        ("slow < 1s", [row(service=Service(100, 7, 0, 0.01, 0.2, Figure(0.3, 0.3)))], "holds"),
        ("slow < 1s", [row(service=Service(100, 7, 0, 0.01, 0.2, Figure(0.3, None)))], "unknown"),
        ("slow < 1s", [row(service=Service(100, 7, 0, 0.01, 0.2, Figure(8, None)))], "broken"),
        ("in-doubt < 3", [row()], "broken"),
        ("in-doubt < 4", [row()], "holds"),
        ("whole-again < 5s", [row()], "holds"),
        ("whole-again < 5s", [row(whole_again=None)], "unknown"),
        ("lost <= 0", [row()], "holds"),
        ("lost <= 0", [row(lost=1)], "broken"),
        ("down < 15s", [row(), row("pd-dies", (20, 21))], "broken"),
        ("store-dies: down < 15s", [row(), row("pd-dies", (20, 21))], "holds"),
        ("pd-dies: down < 15s", [row()], "unknown"),
        ("disk-full: down < 15s", [row(), SKIPPED], "unknown"),
        ("down < 15s", [row(), SPOILT], "unknown"),
        ("down < 5s", [row(), SPOILT], "broken"),
        ("down < 15s", [SKIPPED], "unknown"),
    ],
)
def test_a_limit_is_decided_only_by_what_the_record_proves(limit, rows, verdict):
    result = drill(repeat(*rows), limits=[limit])
    assert (result.limits[0].verdict, result.code) == (verdict, CODES[verdict])


def test_a_limit_for_all_failures_names_those_that_it_leaves_out():
    (limit,) = drill(repeat(row(), SKIPPED), limits=["down < 15s"]).limits
    assert (limit.verdict, limit.rows) == ("holds", {"store-dies": "holds"})
    assert "disk-full" in limit.why
    named = drill(repeat(row(), SKIPPED), limits=["down < 15s"], only="store-dies,disk-full")
    assert named.limits[0].verdict == "unknown"


@pytest.mark.parametrize(("total", "verdict"), [(1, "broken"), (None, "unknown")])
def test_a_loss_outside_the_rows_counts_too(total, verdict):
    assert drill(repeat(row(), lost=total), limits=["lost <= 0"]).limits[0].verdict == verdict


def test_each_repeat_must_keep_a_limit():
    good = repeat(row())
    assert drill(good, good, repeat(row(down=(31, 32))), limits=["down < 30s"]).code == ExitCode.ANOMALY
    assert drill(good, good, replace(good, table=None), limits=["down < 30s"]).limits[0].verdict == "unknown"


@pytest.mark.parametrize(
    "text",
    ["", "down > 3s", "p99 < 2s", "slow < 200", "failed < 0.05", "failed < 101%", "lost < 0",
     "lost < 1s", "down < 1.2.3s", "down < 0s", "down < 3s, lost < 1"],
)  # fmt: skip
def test_a_wrong_limit_is_refused(text):
    with pytest.raises(UsageError, match="limit"):
        DrillLimit.read(text)


@pytest.mark.parametrize(
    ("repeats", "only", "code"),
    [
        ([repeat(row(), SKIPPED)], "all", ExitCode.VALID),
        ([repeat(row(), SKIPPED)], "store-dies,disk-full", ExitCode.UNKNOWN),
        ([repeat(row())], "store-dies,pd-dies", ExitCode.UNKNOWN),
        ([repeat(SKIPPED)], "all", ExitCode.UNKNOWN),
        ([repeat(row(), SPOILT)], "all", ExitCode.UNKNOWN),
        ([repeat(row(), row("disk-full")), repeat(row(), SKIPPED)], "all", ExitCode.UNKNOWN),
        ([repeat(row()), repeat(row(), SPOILT, code=ExitCode.ANOMALY)], "all", ExitCode.ANOMALY),
        ([repeat(row()), repeat(row(), code=ExitCode.ENVIRONMENT)], "all", ExitCode.ENVIRONMENT),
    ],
)
def test_the_exit_code(repeats, only, code):
    result = drill(*repeats, only=only)
    assert result.code == code
    assert result.headline.startswith("Valid") == (code == ExitCode.VALID)


def test_the_headline_claims_no_loss_only_after_a_complete_audit():
    assert "nothing lost" in drill(repeat(row())).headline
    assert "nothing lost" not in drill(repeat(row()), repeat(row(), lost=None)).headline
    assert "2 transfers lost" in drill(repeat(row(), lost=2)).headline


def test_a_service_that_did_not_return_gives_no_upper_bound_to_a_median_or_a_range():
    quick, slow, stuck = (
        repeat(measured) for measured in (row(), row(down=(20, 21)), row(down=(5, 6), state="until-repair"))
    )
    down = drill(quick, slow, stuck).rows[0].columns["down"]
    assert (down.lowest, down.median, down.highest) == (Figure(5, 10.5), Figure(10, 21), Figure(20, None))
    assert drill(quick, stuck).rows[0].columns["down"].median.most is None


def test_junit_has_a_test_for_each_row_with_its_figures():
    rows = (row(), row("store-freezes", (40, 41), "until-repair"), row("store-cut-off", lost=2), SKIPPED, SPOILT)
    result = drill(repeat(*rows, code=ExitCode.ANOMALY), limits=["down < 30s"])
    suite = ET.fromstring(runs_junit({"drill": as_outcome(result)}))
    cases = {case.get("name").removeprefix("drill: "): case for case in suite.iter("testcase")}
    problems = {name: [child.tag for child in case if child.get("message")] for name, case in cases.items()}
    assert problems == {
        "drill": ["failure"],
        "store-dies": [],
        "store-freezes": ["failure"],
        "store-cut-off": ["failure"],
        "disk-full": ["skipped"],
        "pd-dies": ["error"],
    }
    assert [suite.get(name) for name in ("tests", "failures", "errors", "skipped")] == ["6", "3", "1", "1"]
    figures = {element.get("name"): element.get("value") for element in cases["store-freezes"].iter("property")}
    assert (figures["down.least"], figures.get("down.most"), figures["failed.most"]) == ("40", None, "0.07")


def test_a_crowded_machine_breaks_no_limit_of_time_but_excuses_no_loss():
    crowded = replace(repeat(row(lost=1)), crowding="other programs took 50% of the run's cores")
    result = drill(crowded, limits=["down < 5s", "down < 15s", "lost <= 0"])
    assert [limit.verdict for limit in result.limits] == ["unknown", "holds", "broken"]


def test_crowding_in_the_run_of_a_disaster_excuses_no_row_of_another_run():
    calm = repeat(row(down=(60, 61)))
    crowded = replace(repeat(row("majority-lost", (60, 61))), crowding="other programs took 50% of the run's cores")
    result = drill(joined([calm, crowded], [("store-dies",), ("majority-lost",)]), limits=["down < 15s"])
    assert result.code == ExitCode.ANOMALY
    assert result.limits[0].rows == {"store-dies": "broken", "majority-lost": "unknown"}


@pytest.mark.parametrize(("rows", "limits"), [([], []), ([], ["down < 1s"]), ([SPOILT], [])])
def test_every_headline_names_a_loss(rows, limits):
    result = drill(repeat(row("majority-lost", lost=30), *rows, lost=None), limits=limits)
    assert "30 transfers lost" in result.headline


def test_a_valid_headline_names_the_rows_that_did_not_run_and_failures_without_a_fault():
    measured = repeat(row(), SKIPPED)
    result = drill(replace(measured, table=replace(measured.table, baseline=Service(600, 60, 0, 2.0, 2.9))))
    assert result.code == ExitCode.VALID
    assert all(words in result.headline for words in ("disk-full", "10%"))


def test_a_limit_says_what_the_figure_means():
    (limit,) = drill(repeat(row(), row("majority-lost", lost=30), lost=30), limits=["lost <= 0"]).limits
    assert all(fact in limit.why for fact in ("majority-lost", "30 transfers", "2 failures"))


def test_payments_that_the_harness_began_late_break_no_limit_of_theirs():
    late = row(is_harness_limit=True)
    result = drill(repeat(late), limits=["failed < 5%", "slow < 100ms", "down < 5s"])
    assert [limit.verdict for limit in result.limits] == ["unknown", "unknown", "broken"]


def test_a_loss_is_called_permitted_once_and_only_if_its_run_says_so():
    accepted = repeat(row("majority-lost", lost=30), lost=30)
    permitted = drill(replace(accepted, assumed=["30 lost"], permitted_loss="30 lost"))
    assert (permitted.code, permitted.headline.count("30"), permitted.headline.count("permits")) == (0, 1, 1)
    assert "permits" not in drill(accepted).headline
