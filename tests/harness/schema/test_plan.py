"""What the workload ``schema`` refuses, which rounds a search draws of it, and how an episode ends without a server."""

import asyncio
import socket
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest

from quorumquake.cluster.sql import mysql
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.records.schema.entries import GROUPS
from quorumquake.harness.records.schema.shape import PARTITIONS, Index, edited, parts
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.schema.draws import Clauses, draw_setting
from quorumquake.harness.schema.episode import play
from quorumquake.harness.schema.rounds import SchemaChanges
from quorumquake.harness.schema.session import Servers
from tests.support.episodes import judge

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
