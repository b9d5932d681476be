"""``quorumquake run`` on a cluster that is already running: the stand-in, which says nothing about TiKV itself."""

import json
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.plan import make_spec
from tests.conftest import checkers_pass
from tests.support.forked import quorumquake
from tests.support.live import recorded
from tests.support.paces import until_enough

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("workloads")]


@pytest.mark.parametrize(
    ("workload", "client"),
    [
        *((name, "client-go") for name in ("append", "backup", "ingest", "payments", "scans", "tso")),
        pytest.param("bank", "tikv-client", marks=pytest.mark.tikv_client),
    ],
)
def test_a_workload_is_valid_on_the_stand_in(workload, client, standin, tmp_path):
    """These workloads differ in what they ask of a client. All of them run on the simulated cluster."""
    words = ["run", workload, "--cluster", standin.url, "--client", client, "--time-limit", "2", "--rate", "50"]
    ran = quorumquake(*words, "--out", str(tmp_path), "--format", "json", prepare=until_enough)
    assert ran.returncode == 0, ran.stderr
    summary = json.loads(ran.stdout)
    assert summary["valid"] is True
    assert Path(summary["report"]).read_text().startswith("<!doctype html>")

    checked = quorumquake("check", summary["run"], "--format", "json")
    assert checked.returncode == 0, checked.stderr
    assert json.loads(checked.stdout)["history_sha256"] == summary["history_sha256"]


def test_connections_to_the_stores_are_cut_during_commits(standin, judged):
    options = {"cluster": standin.url, "client": "client-go", "time_limit": 6, "nemesis_interval": 1, "seed": 1}
    results, history = judged(workload="append", nemesis="connection-cut", **options)
    assert checkers_pass(results), results.verdicts
    assert any(fault.verified and fault.measured.get("connections_cut") for fault in faults_of(history))
    answered = {store for op in history.ops() for store, _ in (op.ext or {}).get("read_sources", ())}
    cluster = ExternalCluster(standin.url)
    cluster.run(cluster.start(()))
    assert answered == {store["address"] for store in cluster.describe()["stores"]}  # not that of the proxy


def test_faults_are_refused(standin, tmp_path):
    ran = quorumquake("run", "bank", "--cluster", standin.url, "--nemesis", "kill", "--out", str(tmp_path))
    assert ran.returncode in {2, 4}, ran.stderr
    assert "did not start" in ran.stderr
    assert "Traceback" not in ran.stderr


def test_a_way_to_commit_that_the_store_is_too_old_for_is_refused(standin, tmp_path):
    words = ["--cluster", standin.url, "--client", "client-go", "--commit", "pipelined", "--out", tmp_path]
    refused = quorumquake("run", "set", *words)
    assert refused.returncode == ExitCode.ENVIRONMENT
    assert "--commit pipelined needs TiKV 8.0 or newer, and the store 127.0.0.1:" in refused.stderr


def test_a_snapshot_has_the_view_of_pd_and_the_series(standin, tmp_path):
    spec = make_spec("payments", {"accounts": 200, "regions": 2}, cluster=standin.url, client="client-go", time_limit=6)
    last = recorded(spec, tmp_path)[0][-1]
    assert last.pd == standin.url.removeprefix("pd://").split(",")
    assert {(node.role, node.ours, node.pd_view) for node in last.nodes} == {("pd", "", "leader"), ("kv", "", "Up")}
    assert [bool(region.id and region.leader and "+" in region.writes) for region in last.regions] == [True, True]
    assert "busy" in {series.measure for series in last.series}
