"""What the workload ``schema`` refuses, which rounds a search draws of it, and how an episode ends without a server."""

import asyncio
import socket
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumquake.checkers.schema.episodes import Episode, Flaw
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.cluster.sql import mysql
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.explore.rounds.deep_run import round_spec, summarise_run
from quorumquake.harness.explore.rounds.draw import draw_next, draw_sample
from quorumquake.harness.explore.rounds.left_out import leave_out_triggers
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.survey import _possible_nemeses
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.explore.rounds.time_limit import TimeLimit
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.schema.entries import GROUPS, Read
from quorumquake.harness.records.schema.shape import PARTITIONS, Index, edited, parts
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import Finished
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.schema.draws import Clauses, draw_setting
from quorumquake.harness.schema.episode import play
from quorumquake.harness.schema.feature import SchemaEpisodes
from quorumquake.harness.schema.rounds import SchemaChanges
from quorumquake.harness.schema.script import first_scripts
from quorumquake.harness.schema.session import Servers
from tests.support.episodes import judge, recorded, statements

pytestmark = pytest.mark.usefixtures("assumed_engine")


@pytest.mark.parametrize(
    ("workload_options", "options", "words"),
    [
        ({}, {}, "--tidb"),
        ({}, {"cluster": "docker"}, "--tidb"),
        ({}, {"cluster": "docker", "tidb": 2, "upgrade_to": "v8.5.9"}, "--upgrade-to"),
        ({"changes": "index+partition"}, {"cluster": "docker", "tidb": 2}, "partitions"),
        ({"changes": ""}, {"cluster": "docker", "tidb": 2}, "group of changes"),
    ],
)
def test_it_refuses_what_it_cannot_test(workload_options, options, words):
    with pytest.raises(UsageError, match=words):
        plan_run(make_spec("schema", workload_options, **options))


def recipes(rounds, workload, **given):
    tally = RoundsTally(1, workload, given, nemeses=("kill", "partition", "pause", "ddl-owner"))
    for number in range(rounds):
        tally.rounds.append(Round(number + 1, draw_next(tally), ExitCode.VALID, testing_s=90))
    return [played.recipe for played in tally.rounds]


@pytest.mark.long
def test_explore_schema_begins_without_faults_and_then_alternates(tmp_path):
    given = {"tidb": 2, "only-new": True}
    drawn = recipes(4, "schema", **given)
    specs = [SchemaChanges().plan(RoundOrder(1, recipe, 90, given), str(tmp_path)).spec for recipe in drawn]
    assert {(spec.workload, spec.docker.tidb, spec.only_new) for spec in specs} == {("schema", 2, True)}
    assert ["ddl-owner" in spec.nemesis for spec in specs] == [False, True, False, True]
    assert len({spec.seed for spec in specs}) == 4


@pytest.mark.long
def test_a_search_of_ten_minutes_is_one_long_round_with_any_seed(tmp_path):
    for seed in range(20):
        tally = RoundsTally(seed, "schema", {"tidb": 2, "version": "v8.5.8"})
        sample = RoundOrder(0, draw_sample(tally), 90, tally.given)  # as before the first round
        tally.nemeses, _ = _possible_nemeses(sample, plan_run(round_spec(sample)).spec)
        source = Rounds(tmp_path, tally, None, (), limit=TimeLimit(600))
        calm, with_faults = (source.draw(SimpleNamespace(address="")).args[0] for _ in range(2))
        assert (calm.length_s > 400, calm.recipe.nemeses) == (True, ())
        assert SchemaChanges().plan(with_faults, str(tmp_path)).schedule.faults


@pytest.mark.long
def test_a_search_lists_each_bug_with_the_load_that_it_took(tmp_path):
    record, tally = RunRecord(None, {"TiDB": ["8.5.8"]}), RoundsTally(1, "schema", {"tidb": 2})
    for number, name in enumerate(("bugs-list", "bugs-partition-by"), start=1):
        verdict = judge(recorded(name))
        verdict.anomalies = [replace(a, recognition=recognise_anomaly(a, record, {})) for a in verdict.anomalies]
        results = Results(valid=False, exit_code=1, verdicts=[verdict])
        finished = Finished(
            RunFolder(tmp_path),
            results,
            History.from_ops([Op(0, 0, NEMESIS, INFO, "heal-all", {})] * 2),
            ExitCode.ANOMALY,
        )
        ended = summarise_run(RoundOrder(number, Recipe("schema", 1, sort="schema"), 100, {}), finished)
        tally.rounds.append(replace(ended, testing_s=100))
    findings = summarise_search(tmp_path, tally, ExitCode.ANOMALY).findings
    found_s = {finding.recognised.id: int(finding.found_s) for finding in findings}
    assert len(found_s) == 5
    assert (found_s["cached-partition"], found_s["empty-global-index"]) == (18, 100 + 76)


@pytest.mark.parametrize(("given", "replaces"), [({}, "off"), ({"workload-opt": {"replaces": "on"}}, "on")])
def test_only_new_leaves_out_the_trigger_whose_late_effects_no_record_proves(given, replaces, tmp_path):
    tally = RoundsTally(1, "schema", {"tidb": 2, "only-new": True} | given)
    said = " ".join(leave_out_triggers(tally, "v8.5.8"))
    plan = SchemaChanges().plan(RoundOrder(1, Recipe("schema", 1), 90, tally.given), str(tmp_path))
    assert plan.spec.workload_options["replaces"] == replaces
    assert ("REPLACE" in said, "REPLACE" in " ".join(features_of(plan.spec).get(SchemaEpisodes).notes())) == (
        True,
        replaces == "off",
    )


@pytest.mark.long
@pytest.mark.parametrize("sql", ["SELECT 1 INTO OUTFILE '/tmp/x'", "SELECT 1; system id", "SELECT 1\nDROP TABLE t"])
def test_a_replay_sends_no_stored_statement_that_the_workload_could_not_have_written(sql):
    entries = recorded("sound")
    last = replace(statements(entries, Read)[-1], sql=sql)
    episode = Episode(entries[0], [*entries, last])
    with pytest.raises(UsageError, match="never sends"):
        next(first_scripts(episode, Flaw("rows-differ", last, "", "", "")))


@pytest.mark.parametrize(("given", "is_drawn"), [({}, False), ({"tidb": 2}, True)])
def test_a_general_search_changes_schemas_only_with_tidb(given, is_drawn):
    assert ("schema" in {recipe.workload for recipe in recipes(12, None, **given)}) == is_drawn


def test_each_drawn_shape_keeps_the_rule_of_unique_indexes_among_partitions():
    kinds = set()
    for seed in range(150):
        draw = Streams(seed)("table")
        setting = draw_setting(draw, GROUPS, "t1")
        shape, clauses = setting.shape, Clauses(draw, "t1", setting.key, iter(range(99)))
        for group in ("index", "partitions", "column", "several", "check") * 2:
            if scheme := shape.get(PARTITIONS):
                for index in parts(shape, Index).values():
                    assert not (index.is_global and index.is_clustered)
                    assert index.is_global or not index.is_unique or scheme.column in index.columns
            clause = clauses.of(group, shape)
            kinds.add(clause.kind)
            shape = edited(shape, clause.edits)
    assert len(kinds) == 15


@pytest.mark.long
def test_an_episode_without_a_server_is_recorded_and_proves_nothing():
    entries = []
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        connect = partial(mysql.connect, f"mysql://root@127.0.0.1:{closed.getsockname()[1]}/test", None, "")
        servers = Servers({"tidb1": connect}, SimpleNamespace(now=count(0, 200 * SECOND).__next__), entries.append)
        around = SimpleNamespace(last_fault=int)
        assert not asyncio.run(play(servers, around, 1, 1, groups=GROUPS, table="t1"))
    verdict = judge(entries)
    assert verdict.valid == "unknown"
    assert "no progress" in verdict.note
