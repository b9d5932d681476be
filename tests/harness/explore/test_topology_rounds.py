"""A search with a topology draws its lost zones, keeps its cluster, and names the rounds that it cannot have."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumquake.harness.campaigns.tally import continued, write_tally
from quorumquake.harness.config.command_options import FIXED_IN_ROUNDS
from quorumquake.harness.explore.rounds import survey
from quorumquake.harness.explore.rounds.deep_run import round_spec
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.programs import FUZZ
from quorumquake.harness.explore.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.servers import with_topology_read
from tests.support.rounds import plan_round

EXAMPLES = Path(__file__).parents[3] / "examples"


@pytest.fixture
def given(tmp_path, monkeypatch):
    """Returns the options of a search with a changed example, whose file is then gone."""
    engine = SimpleNamespace(close=list, call_blocking=lambda _: {}, api=SimpleNamespace(info=None))
    monkeypatch.setattr(survey, "Engine", lambda: engine)

    async def version(_engine, servers):
        return servers.version

    monkeypatch.setattr(survey, "_ask_version", version)

    def read(name, old="", new="", **options):
        file = Path(shutil.copy(EXAMPLES / name, tmp_path))
        file.write_text(file.read_text().replace(old, new))
        found = with_topology_read({"topology": str(file), "client": "client-go", **options})
        file.unlink()
        return found

    with without_engine(lambda _: None):
        yield read


def surveyed(options):
    return survey.survey_engine(RoundOrder(0, Recipe("bank", 1), 90, options))


def test_every_round_has_the_cluster_of_the_file_and_some_lose_a_zone(given, tmp_path):
    options = given("topology.yaml")
    write_tally(tmp_path, RoundsTally(3, None, options, nemeses=surveyed(options).nemeses))
    tally = continued(tmp_path, RoundsTally, FIXED_IN_ROUNDS, options)
    tally.nemeses = tuple(name for name in tally.nemeses if name in ("zone-loss", "kill", "partition"))
    recipes = [draw_next(tally) for _ in range(8)]
    assert any("zone-loss" in recipe.nemeses for recipe in recipes)
    for recipe in (recipe for recipe in recipes if recipe.workload != FUZZ):
        servers = round_spec(RoundOrder(1, recipe, 90, tally.given)).docker
        assert (servers.kv, servers.replicas, servers.small_limits, servers.api_v2) == (6, 5, None, False)


def test_the_search_names_what_the_file_rules_out(given):
    found = surveyed(given("tidb-cluster.yaml", "apply-pool-size = 4", 'disk-hang-timeout = "0s"', version="v8.5.7"))
    notes = "\n".join(found.notes)
    assert all(words in notes for words in ("--topology", "focused", "small limits", "isolation-level"))
    assert "a store is replaced" not in found.themes["outage"]
    assert "a store's disk hangs until it exits" not in found.themes["outage"]
    assert "a store is dead" in found.themes["outage"]


def test_without_labels_no_zone_is_lost(given):
    found = surveyed(given("tidb-cluster.yaml", "      [replication]", "      [other]"))
    assert "zone-loss" not in found.nemeses
    assert any("zone-loss" in note for note in found.notes)


def test_with_two_replicas_no_round_has_raft_faults(given):
    found = surveyed(given("topology.yaml", "max-replicas: 5", "max-replicas: 2"))
    assert "raft" not in found.nemeses
    assert any("raft" in note and "replicas" in note for note in found.notes)


@pytest.mark.long
@pytest.mark.usefixtures("given")
def test_a_search_with_tidb_draws_only_rounds_that_a_run_accepts_and_names_the_others():
    options = {"tidb": 2}
    offer = surveyed(options)
    assert "ddl-owner" in offer.nemeses
    for left_out in ("programs", "single-requests", "storm", "table", "backups", "disaster", "raw", "has requests"):
        assert any(left_out in note for note in offer.notes), left_out
    tally = RoundsTally(1, None, options, nemeses=offer.nemeses, themes=offer.themes)
    recipes = [draw_next(tally) for _ in range(30)]
    assert {recipe.sort for recipe in recipes} - {"outage"} == {"bank", "focused", "guided", "schema"}
    for recipe in recipes:
        order = RoundOrder(1, recipe, 200, options)
        assert plan_round(order, "unused").spec.through_tidb
