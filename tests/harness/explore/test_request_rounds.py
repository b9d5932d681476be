"""Rounds of single requests: when a search draws them, which cluster they get, and how their findings repeat."""

import shlex
from pathlib import Path

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.choices import SINGLE_REQUESTS, usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.left_out import TRIGGERS, leave_out_triggers, without_triggers
from quorumquake.harness.explore.rounds.one_round import run_round
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.outage import OUTAGES
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.records.fuzz.request_steps import BASIC, KINDS
from tests.support.request_results import BROKEN, made_up_searches
from tests.support.rounds import search_in_memory
from tests.support.searches import rounds_text

SORT = "single-requests"


def recipes(seed=1, rounds=12, workload=None, lengths=(120,), reported="", **given):
    given = {name.replace("_", "-"): value for name, value in given.items()}
    tally = RoundsTally(seed, workload, given, nemeses=usual_nemeses(), themes={"outage": tuple(OUTAGES)})
    leave_out_triggers(tally)
    for number in range(rounds):
        recipe = without_triggers(draw_next(tally, version=reported), tally)
        tally.rounds.append(Round(number + 1, recipe, ExitCode.VALID, testing_s=lengths[number % len(lengths)]))
    return [round_.recipe for round_ in tally.rounds]


def own(**given):
    """Return the first round of single requests of each of 30 seeds."""
    return [recipe for seed in range(30) for recipe in recipes(seed, 2, **given) if recipe.sort == SORT]


@pytest.mark.parametrize("lengths", [(90, 600), (600, 90)])
def test_the_bank_begins_and_single_requests_follow_and_return(lengths):
    drawn = recipes(rounds=24, lengths=lengths)
    assert [recipe.workload for recipe in drawn[:2]] == ["bank", SINGLE_REQUESTS]
    assert [recipe.nemeses for recipe in drawn if recipe.sort == SORT][:2] == [(), ()]


@pytest.mark.parametrize(
    "given",
    [
        {"workload": "bank"},
        {"nemesis": ("kill",)},
        {"commit": "async"},
        {"small_limits": "load-splits"},
        {"version": "v7.1.5"},
        {"version": "mine", "reported": "6.5.0"},
    ],
)
def test_a_search_for_something_else_has_no_such_round(given):
    assert SORT not in {recipe.sort for recipe in recipes(rounds=4, **given)}


@pytest.mark.parametrize(
    ("given", "drawn"),
    [
        ({}, {(), ("kv",), ("keyspace",), ("kv", "keyspace")}),
        ({"kv": 5}, {(), ("keyspace",)}),
        ({"replicas": 1}, {(), ("keyspace",)}),
        ({"kv_config": "tikv.toml"}, {(), ("kv",)}),
    ],
)
def test_a_round_draws_only_what_the_user_has_left_open(tmp_path, monkeypatch, given, drawn):
    monkeypatch.chdir(tmp_path)
    Path("tikv.toml").touch()
    assert {tuple(recipe.options) for recipe in own(**given)} == drawn


@pytest.mark.usefixtures("assumed_engine")
@pytest.mark.parametrize(
    ("drawn", "given", "cluster"),
    [
        ({}, {}, (1, 1, False)),
        ({"kv": 3, "keyspace": "DEFAULT"}, {}, (1, 3, True)),
        ({}, {"pd": 3, "kv": 2}, (3, 2, False)),
        ({}, {"replicas": 5}, (1, 5, False)),
        ({}, {"pd-config": "pd.toml"}, (1, 3, False)),
        ({}, {"known": "elsewhere.toml", "record-messages": True, "no-keep-data": True}, (1, 1, False)),
    ],
)
def test_a_round_has_the_smallest_cluster_that_the_options_allow(tmp_path, monkeypatch, drawn, given, cluster):
    monkeypatch.chdir(tmp_path)
    Path("pd.toml").write_text("replication.max-replicas = 3")
    specs = made_up_searches(monkeypatch)
    recipe = Recipe(SINGLE_REQUESTS, 7, options=drawn, sort=SORT)
    assert run_round(RoundOrder(1, recipe, 10, given, scratch=str(tmp_path))).ended.code == ExitCode.VALID
    [spec] = specs
    assert (spec.docker.pd, spec.docker.kv, spec.docker.api_v2) == cluster
    assert (spec.seed, spec.time_limit_s, spec.nemesis) == (7, 10, ())


@pytest.mark.parametrize(
    ("version", "without"), [("v8.5.4", set()), ("v8.5.3", {"subscribe"}), ("v7.5.1", {"held", "lost", "late"})]
)
def test_only_new_leaves_out_the_requests_that_provoke_a_known_bug(version, without):
    assert set(recipes(rounds=2, version=version, only_new=True)[1].without) == without
    assert recipes(rounds=2, version=version)[1].without == ()
    assert {kind for trigger in TRIGGERS for kind in trigger.requests} <= KINDS - BASIC


@pytest.mark.usefixtures("assumed_engine")
def test_a_finding_repeats_on_the_cluster_of_its_round(tmp_path, monkeypatch):
    specs = made_up_searches(monkeypatch, [BROKEN])
    summary = search_in_memory(SORT, tmp_path, 3)
    [finding] = summary.findings
    assert (summary.exit_code, finding.rounds) == (ExitCode.ANOMALY, [2])
    assert SINGLE_REQUESTS in rounds_text(summary).partition("\nload:")[2].partition("\n")[0]
    assert invoke(shlex.split(finding.repeat)[1:]) == ExitCode.ANOMALY
    assert specs[0].docker == specs[1].docker
