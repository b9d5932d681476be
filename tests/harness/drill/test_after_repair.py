"""The column for the time after the repair, and the wait for the leaders."""

import gzip
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill import recovery
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.folder import read_drill
from quorumquake.harness.drill.returning_leaders import ReturningLeaders
from quorumquake.harness.records.drill.entries import Ended
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.reports.drill.summary import figure_of
from tests.harness.drill.cases import curve, drill, repeat, row
from tests.harness.drill.test_rows import drilled, plan_of

HALVED = range(55, 65)  # the repair is at 40 s


@pytest.mark.parametrize(
    ("seconds", "share"),
    [
        (curve(*range(40)), 0),  # that is the fault's own time
        (curve(40), 0.05),
        (curve(69), 0.05),
        (curve(*HALVED), 0.5),
        (curve(*HALVED, end=340), 0.5),  # a long calm does not dilute it
        (curve(end=49), None),
        (curve(end=3600), None),  # the curve was cut, so it may lack the worst seconds
        ([], None),
    ],
)
def test_the_figure_is_that_of_the_worst_ten_seconds(seconds, share):
    figure = figure_of(row(lasted=40.7, curve=seconds), "failed-after")
    assert (figure and figure.most) == share


def test_a_store_that_halves_the_throughput_on_its_return_breaks_a_limit_and_is_worse():
    sound, harmed = (
        drill(*[repeat(row(curve=seconds))] * 6, limits=["failed-after < 5%"]) for seconds in (curve(), curve(*HALVED))
    )
    assert [side.limits[0].verdict for side in (sound, harmed)] == ["holds", "broken"]
    columns = comparison_of(sound, harmed, ("a", "b")).rows[0].columns
    assert [name for name, figure in columns.items() if figure.judgement != "equal"] == ["failed-after"]
    assert columns["failed-after"].judgement == "worse"


@pytest.mark.parametrize(
    ("moves_at", "evicted", "end", "leaderless"),
    [([12, 14], (), 19, []), ([], (), 30, ["kv1"]), (range(12, 99), (), 30, []), ([], ("kv1",), 10, ["kv1"])],
    ids=["they return", "they stay away", "they never rest", "the store is evicted"],
)
def test_a_row_goes_on_until_the_leaders_are_back_and_at_rest(moves_at, evicted, end, leaderless):
    led = Counter(kv2=20)
    watch = SimpleNamespace(regions_led=lambda: led, evicted=evicted, restless_at=0)
    leaders = ReturningLeaders(["kv1"], watch)
    for now in range(10, 99):
        if now in moves_at:
            led["kv1"] += 1
            watch.restless_at = now * SECOND
        if leaders.is_over(now * SECOND):
            break
    assert (now, leaders.leaderless()) == (end, leaderless)


def test_a_drill_of_an_older_release_has_the_column(tmp_path):
    stored = Path(__file__).parents[2] / "compat/files/36b23853/drill.json.gz"
    (tmp_path / "drill.json").write_bytes(gzip.decompress(stored.read_bytes()))
    assert all("failed-after" in failure.columns for failure in read_drill(tmp_path).rows)


def test_a_row_waits_for_leaders_that_do_not_return_and_records_that(monkeypatch):
    monkeypatch.setattr(recovery, "ReturningLeaders", lambda _, watch: ReturningLeaders(["gone"], watch))
    run = drilled(plan_of("slow-network"))
    [ended], [fault] = run.of(Ended), run.faults
    assert (ended.leaderless, ended.why_unsettled) == (["gone"], "")
    assert 30 <= (ended.time - fault.end_ns) / SECOND < 33


@pytest.mark.long
def test_a_row_with_rare_payments_waits_until_each_region_has_served_again(tmp_path):
    spec = make_spec("payments", drill="store-dies", failure_time=3, payments=3, seed=1, out=str(tmp_path))
    finished = run(plan_run(spec), Watcher())
    (measured,) = table_of(finished.results).rows
    assert measured.down.state == "until-repair"
    # Other regions served meanwhile, and the page must not make that "all the time".
    assert "but writes had an outage" in finished.folder.report.read_text()
