"""What a run through TiDB refuses, leaves out, and makes of TiDB's answers."""

import asyncio
import dataclasses
from types import SimpleNamespace

import pytest

from quorumquake.checkers.kinds import RW_REGISTER
from quorumquake.checkers.leaks.checker import standing_of
from quorumquake.checkers.store.snapshots import Snapshots
from quorumquake.cluster.hosts.disks import ServerDisks
from quorumquake.harness.campaigns.announcements import cluster_words
from quorumquake.harness.core.errors import QuorumquakeError, UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.records.leaks import COMMANDS, Reading, beside_tidb
from quorumquake.harness.run import clusters
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge


@pytest.fixture(autouse=True)
def no_engine(monkeypatch):
    monkeypatch.setattr(clusters.in_docker, "engine_answers", lambda: False)
    with clusters.without_engine(lambda _: None):
        yield


def spec_of(workload="bank", **options):
    return make_spec(workload, **{"cluster": "docker", "tidb": 2, "client": "client-go", "nemesis": "none", **options})


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"commit": "pipelined", "locks": "optimistic"}, "pipelined"),
        ({"read_from": "safe-ts"}, "safe-ts"),
        ({"client": "tikv-client"}, "tikv-client"),
        ({"change_feed": True}, "--change-feed"),
        ({"backups": True}, "--backups"),
        ({"workload": "raw"}, "raw"),
        ({"workload": "table"}, "table"),
        ({"workload": "storm", "nemesis": "kill"}, "--tidb"),
    ],
)
def test_what_cannot_go_through_sql_is_refused(options, named):
    with pytest.raises(UsageError, match=named) as raised:
        plan_run(spec_of(**options))
    assert "TiDB" in str(raised.value)


@pytest.mark.parametrize("nemesis", ["requests", "commit-deadline", "client-partition"])
def test_a_fault_of_client_go_is_refused(nemesis):
    with pytest.raises(QuorumquakeError, match="TiDB"):
        plan_run(spec_of(nemesis=nemesis))


@pytest.mark.long
def test_a_deep_run_names_the_faults_that_it_lacks():
    plan = plan_run(spec_of(deep=True, nemesis="deep", time_limit="20m"))
    assert "SQL" in plan.skipped_faults["requests"]
    assert {"raft", "schedule"} <= set(plan.spec.nemesis)
    assert plan.spec.tidb_servers == ("tidb1", "tidb2")


def test_each_replica_leads_before_it_is_compared_because_sql_cannot_choose_one():
    assert not plan_run(spec_of("replicas")).workload.modes.reads_replicas
    assert plan_run(spec_of("replicas", tidb=0)).workload.modes.reads_replicas


def test_a_suite_names_each_release_of_tidb():
    assert "pingcap/tidb at v1 and v2)" in cluster_words([spec_of(version="v1", upgrade_to="v2")])


def judged(*completions):
    spec = dataclasses.replace(spec_of("rw-register"), tidb_servers=("tidb1", "tidb2"), operations=())
    ops = []
    for number, (outcome, notes) in enumerate(completions):
        invoked = Op(0, 0, number, INVOKE, "txn", [["w", 1, number]])
        ops += [invoked, invoked.replace(type=outcome, ext=notes)]
    return judge(History.from_ops(ops, RW_REGISTER.encoder()), spec)


@pytest.mark.parametrize("outcome", [OK, FAIL, INFO])
def test_an_error_on_inconsistent_data_is_an_anomaly_whatever_became_of_the_operation(outcome):
    results = judged((OK, {"tidb": "tidb1"}), (outcome, {"tidb": "tidb2", "inconsistent": "8141: assertion failed"}))
    assert (results.valid, results.counts()) == (False, {"inconsistent-data": 1})
    assert "tidb2" in results.anomalies()[0].explanation


def test_a_server_that_served_nothing_is_named():
    results = judged((OK, {"tidb": "tidb1"}), (FAIL, {"tidb": "tidb2"}))
    assert [warning for warning in results.warnings if "tidb2" in warning and "tidb1" not in warning]


def test_the_own_commands_of_tidb_are_no_leak():
    readings = [Reading(second * SECOND, "kv1", held={COMMANDS: 1}) for second in range(9)]
    assert standing_of(COMMANDS, readings, 1000).state == "leaked"
    assert standing_of(COMMANDS, list(map(beside_tidb, readings)), 1000).state == "unseen"
    assert standing_of(COMMANDS, [beside_tidb(Reading(0, "kv1", held={COMMANDS: 0}))], 1000).state == "released"


def test_a_clock_fault_needs_no_disk_on_a_tidb():
    async def change_clock():
        async with ServerDisks(SimpleNamespace(), dict).unhindered("tidb1"):
            return True

    assert asyncio.run(change_clock())


@pytest.mark.parametrize(("deleted_at", "is_stale"), [({}, False), ({"commit_ts": 40}, True)])
def test_a_deletion_whose_timestamp_was_lost_explains_an_absent_key(deleted_at, is_stale):
    transactions = [
        {"writer": "a", "written": [1], "reads": [], "start_ts": 5, "commit_ts": 10},
        {"writer": "b", "written": [1], "deleted": [1], "reads": [], "start_ts": 15, **deleted_at},
        {"reads": [[1, None]], "start_ts": 30},
    ]
    invoked = Op(0, 0, 0, INVOKE, "txn", [])
    ops = [op for notes in transactions for op in (invoked, invoked.replace(type=OK, ext=notes))]
    verdict = Snapshots().check(History.from_ops(ops, RW_REGISTER.encoder()), CheckContext())
    assert ("stale-read" in verdict.counts) == is_stale
