"""A search draws only what its release of TiKV has."""

import functools

import pytest

from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.outage import reasons_against_outages
from quorumquake.harness.explore.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.run.clusters import without_engine
from tests.support.rounds import plan_round

GIVEN = {"client": "client-go"}
EXITS = "a store's disk hangs until it exits"


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def plan(tag, nemeses=(), **order):
    return plan_round(RoundOrder(0, Recipe("bank", 1, nemeses), 600, GIVEN | {"version": tag}, **order), "runs")


@functools.cache
def limits(tag, **reported):
    tally = RoundsTally(1, None, {"version": tag}, nemeses=usual_nemeses())
    drawn = [draw_next(tally, **reported).options.get("small-limits", "") for _ in range(60)]
    assert tally.given == {"version": tag}
    return {name for limits in drawn for name in limits.split(",")}


def test_no_store_must_exit_on_a_release_without_that_timeout():
    assert set(reasons_against_outages(plan("v8.5.7"))) - set(reasons_against_outages(plan("v8.5.6"))) == {EXITS}


def test_a_limit_that_the_release_ignores_is_not_drawn():
    assert limits("v8.5.4") - limits("v8.1.2") == {"memory-locks"}


def test_the_version_of_the_program_counts_and_not_its_tag():
    assert EXITS in reasons_against_outages(plan("v8.5.4"), "9.0.0-beta.2")
    assert EXITS not in reasons_against_outages(plan("mine"), "8.5.4")
    assert "memory-locks" in limits("v8.1.2", version="8.5.4") - limits("mine", version="8.1.2")


@pytest.mark.parametrize(
    ("nemesis", "parameter", "ignored"),
    [
        (
            "failpoints",
            "points",
            (
                "apply_snapshot_finished propose_readindex_from_follower region_apply_snap_before_write "
                "resolved_ts_after_handle_change_log"
            ),
        ),
        (
            "settings",
            "settings",
            (
                "pessimistic-txn.in-memory-instance-size-limit pessimistic-txn.in-memory-peer-size-limit "
                "storage.flow-control.l0-files-threshold storage.flow-control.memtables-threshold"
            ),
        ),
    ],
)
def test_faults_name_only_what_the_release_has(nemesis, parameter, ignored):
    def names(version):
        faults = plan("mine", (nemesis,), version=version).schedule.faults
        return {word.partition("=")[0] for fault in faults for word in fault.plan[parameter]}

    assert sorted(names("9.0.0-beta.2") ^ names("8.1.2")) == ignored.split()
