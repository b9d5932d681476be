"""``quorumquake run`` on a cluster that is already running: the stand-in, which says nothing about TiKV itself."""

import json
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.run.clusters import why_unsupported
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.conftest import checkers_pass
from tests.support.forked import quorumquake
from tests.support.paces import until_enough

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("workloads")]


POSSIBLE = [name for name, each in WORKLOADS.items() if not why_unsupported(each, ExternalCluster("pd://127.0.0.1:1"))]


@pytest.mark.parametrize(
    ("workload", "client"),
    [
        *((name, "client-go") for name in POSSIBLE),
        *(pytest.param(name, "tikv-client", marks=pytest.mark.tikv_client) for name in ("append", "bank")),
    ],
)
def test_every_workload_is_valid_on_the_stand_in(workload, client, standin, tmp_path):
    words = ["run", workload, "--cluster", standin.url, "--client", client, "--time-limit", "3", "--rate", "30"]
    ran = quorumquake(*words, "--out", str(tmp_path), "--format", "json", prepare=until_enough)
    assert ran.returncode == 0, ran.stderr
    summary = json.loads(ran.stdout)
    assert summary["valid"] is True
    assert Path(summary["report"]).read_text().startswith("<!doctype html>")

    checked = quorumquake("check", summary["run"], "--format", "json")
    assert checked.returncode == 0, checked.stderr
    assert json.loads(checked.stdout)["history_sha256"] == summary["history_sha256"]


def test_connections_to_the_stores_are_cut_during_commits(standin, judged):
    options = {"cluster": standin.url, "client": "client-go", "time_limit": 12, "nemesis_interval": 2, "seed": 1}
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
