"""The options of disasters, the runs that a drill makes of them, and the rounds that a search draws."""

import re
import tomllib
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorumquake.cluster.tikv.pd.two_sites import rules_of
from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.drill.parts import joined
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.table import Aftermath, Transfers
from quorumquake.harness.run.clusters import needs_of, without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import scenario_of, write_scenario
from quorumquake.reports.drill.summary import summarise
from tests.harness.drill.cases import repeat, row
from tests.reports.drill.made import render_drill, result
from tests.support.rounds import draw_of, plan_round

TWO_SITES = (Path(__file__).parents[3] / "examples/two-sites.yaml").read_text()
IN_DOCKER = {"cluster": "docker", "client": "client-go"}
WEST = "  - host: 192.0.2.23\n    config: { server.labels: { site: west, host: w3 } }\n"


@pytest.fixture(autouse=True)
def no_engine():
    with without_engine(lambda _: None):
        yield


@pytest.fixture
def spec_with(tmp_path):
    def make(topology, failure="first-site-lost", **options):
        (tmp_path / "topology.yaml").write_text(topology)
        return make_spec("payments", drill=failure, topology=tmp_path / "topology.yaml", **IN_DOCKER, **options)

    return make


def settings_of(spec, node, role):
    return parse_toml(ClusterSetup(spec.docker, needs_of(spec)).config_of_node(node, role).decode(), node)


def roles(spec):
    return [(rule.label_constraints[0].values, rule.role, rule.count) for rule in rules_of(spec.docker.sites)]


def test_a_topology_gives_the_sites_the_rules_and_the_mode(spec_with):
    spec = spec_with(TWO_SITES + WEST)
    assert (spec.docker.sites.first, spec.docker.sites.second) == (("pd1", "pd2", "kv1", "kv2"), ("pd3", "kv3", "kv4"))
    assert roles(spec) == [(["east"], "voter", 2), (["west"], "follower", 1), (["west"], "learner", 1)]
    mode = settings_of(spec, "pd1", "pd")["replication-mode"]
    assert (mode["replication-mode"], mode["dr-auto-sync"]["wait-store-timeout"]) == ("dr-auto-sync", "30s")
    assert settings_of(spec, "kv4", "tikv")["server"]["labels"] == {"site": "west", "host": "w2"}


def test_a_second_site_without_a_spare_store_has_no_learner(spec_with):
    spec = spec_with(TWO_SITES[: TWO_SITES.index("  - host: 192.0.2.22")])
    assert roles(spec) == [(["east"], "voter", 2), (["west"], "follower", 1)]


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        ("replication-mode: dr-auto-sync", "replication-mode: majority", "dr-auto-sync"),
        ("        label-key: site\n", "", "label-key"),
        ("primary-replicas: 2", "primary-replicas: 3", "site=east"),
        ("primary-replicas: 2", "primary-replicas: two", "primary-replicas"),
        ("dr-replicas: 1", "dr-replicas: 2", "must exceed"),
        ("dr: west", "dr: east", "different"),
        ("  - host: 192.0.2.21\n\n", "\n", "members of PD"),
    ],
)
def test_a_topology_that_cannot_have_the_mode_is_refused(spec_with, old, new, named):
    assert old in TWO_SITES
    with pytest.raises(UsageError, match=named):
        spec_with(TWO_SITES.replace(old, new))


def test_short_timers_keep_the_gap_that_tikv_allows():
    spec = make_spec("payments", drill="first-site-lost", two_sites=True, short_timers=True, **IN_DOCKER)
    assert settings_of(spec, "pd1", "pd")["replication-mode"]["dr-auto-sync"]["wait-store-timeout"] == "10s"
    raftstore = settings_of(spec, "kv1", "tikv")["raftstore"]
    assert raftstore["pd-store-heartbeat-tick-interval"] == "2s"
    assert "raft-log-gc-threshold" not in raftstore


def test_a_saved_scenario_gives_the_same_sites(spec_with, tmp_path, capsys):
    plan = plan_run(spec_with(TWO_SITES + WEST, prelude="cut:async,up:5s,cut:async"))
    write_scenario(tmp_path / "saved.toml", scenario_of(plan.spec, plan.schedule))
    (tmp_path / "topology.yaml").unlink()
    assert invoke(["run", "--scenario", str(tmp_path / "saved.toml"), "--dry-run"]) == ExitCode.VALID
    printed = "".join(capsys.readouterr())
    assert "pd3, kv3 and kv4 in west" in printed
    assert tomllib.loads((tmp_path / "saved.toml").read_text())["prelude"] == ["cut:async", "up:5s", "cut:async"]


@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("--only majority-lost", "--cluster docker"),
        ("--only first-site-lost --cluster docker", "--two-sites"),
        ("--only store-dies --cluster docker --link-down 3s", "is for a disaster"),
        ("--only cluster-lost --cluster docker --flashback pd", "no effect"),
        ("--only first-site-lost --cluster docker --two-sites --kv 5", "--kv"),
        ("--only majority-lost --cluster docker --kv 2", "3 stores"),
        ("--only majority-lost --cluster docker --prelude cut:async", "DR Auto-Sync"),
        ("--only majority-lost --cluster docker --prelude cut:soon", "--prelude"),
        ("--only cluster-lost --cluster docker --preload 1G", "--preload"),
        ("--only majority-lost --cluster docker --client tikv-client", "client-go"),
    ],
)
def test_a_mistake_is_refused_before_any_folder_is_made(tmp_path, monkeypatch, words, named):
    monkeypatch.chdir(tmp_path)
    client = ["--client", "client-go"] if "docker" in words and "--client" not in words else []
    with pytest.raises(UsageError, match=named):
        invoke(["drill", "--dry-run", *words.split(), *client])
    assert not list(tmp_path.iterdir())


def test_each_disaster_gets_a_run_with_only_its_own_options():
    only = ("pd-dies", "majority-lost", "store-dies", "second-site-lost")
    planned = PlannedDrill({"only": only, "two-sites": True, "flashback": "pd", "repeat": 2, **IN_DOCKER}, ())
    found = [(part.drill, part.two_sites, part.flashback) for part in planned.parts]
    assert found == [
        (("pd-dies", "store-dies"), True, None),
        (("second-site-lost",), True, None),
        (("majority-lost",), True, "pd"),
    ]
    assert len(planned.specs) == 6


def test_the_runs_of_a_seed_make_one_table_with_the_worst_verdict():
    planned = [("store-dies",), ("majority-lost",), ("cluster-lost",)]
    sound = repeat(row())
    broken = repeat(row("majority-lost", lost=3), code=ExitCode.ANOMALY, lost=3, anomalies=["wrong-recovery-point"])
    whole = joined([sound, broken, repeat(row("cluster-lost", lost=2), lost=2)], planned)
    assert (whole.code, whole.anomalies, len(whole.runs)) == (ExitCode.ANOMALY, ["wrong-recovery-point"], 3)
    assert whole.table.lost == Transfers(5)
    cut_short = joined([sound, broken], planned)
    assert [row.state for row in cut_short.table.rows] == ["measured", "measured", "unknown"]
    assert cut_short.table.lost is None


@pytest.mark.parametrize("worst", ["usual", "disaster"])
def test_each_row_links_to_the_timeline_of_its_own_run(worst):
    rows = {"usual": row(), "disaster": row("majority-lost", aftermath=Aftermath(""))}
    codes = {"usual": ExitCode.VALID, "disaster": ExitCode.VALID, worst: ExitCode.ANOMALY}
    runs = [replace(repeat(own, code=codes[folder]), folder=folder) for folder, own in rows.items()]
    repeats = [joined(runs, [("store-dies",), ("majority-lost",)])]
    links = re.findall(r'href="([^"]*#row=[^"]*)"', render_drill(result([], repeats=repeats, rows=summarise(repeats))))
    assert links == ["./usual/report.html#row=store-dies", "./disaster/report.html#row=majority-lost"]


@pytest.mark.long
def test_drawn_rounds_can_be_planned_and_include_a_sync_over_lagging_replicas(tmp_path):
    tally = RoundsTally(1, None, {}, themes={"disasters": tuple(DISASTERS)})
    recipes = [draw_of("disasters", tally, drawn) for drawn in range(200)]
    assert {recipe.theme for recipe in recipes} == DISASTERS.keys()
    of_first_site = [recipe.options["prelude"] for recipe in recipes if recipe.theme.startswith("first-site")]
    assert sum("lag:sync:" in prelude for prelude in of_first_site) >= 5
    for recipe in [recipe for recipe in recipes if recipe.theme != "cluster-lost"][:10]:  # that one needs root
        plan = plan_round(RoundOrder(1, recipe, 120, {"client": "client-go"}), str(tmp_path))
        assert [row.name for row in plan.schedule.drill.rows] == [recipe.theme]
        assert "raft-log-gc-threshold" not in settings_of(plan.spec, "kv1", "tikv")["raftstore"]
