"""A run is unknown if its cluster never was as the user asked."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumquake.cluster.tikv.status.metrics_page import MetricsPage
from quorumquake.harness.features import asked_setup
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.reach import Reach
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import make_spec
from tests.harness.features.alone import alone

SITES = Path(__file__).parents[1] / "run" / "deployments" / "sites.yaml"
REFUSED = b'tikv_scheduler_too_busy_total{type="prewrite"} 4\n'
ROOMY = b'tikv_in_memory_pessimistic_locking{result="full"} 0\ntikv_in_memory_pessimistic_locking{result="success"} 9\n'

pytestmark = pytest.mark.usefixtures("assumed_engine")


@pytest.fixture
def doubts(tmp_path, monkeypatch):
    def amend(page=b"", crowded=None, faults=(), **options):
        monkeypatch.setattr(asked_setup, "faults_of", lambda _: faults)
        (tmp_path / "spec.json").write_text(json.dumps({"description": {"crowded_zones": crowded}}))
        feature = alone(asked_setup.AskedSetup, make_spec("bank", cluster="docker", client="client-go", **options))
        case = SimpleNamespace(is_whole=True, in_progress=False, folder=RunFolder(tmp_path), history=None)
        results = feature.amend(Results(reach=Reach(dict(MetricsPage(page).counts()))), case)
        return "".join(verdict.note for verdict in results.verdicts if verdict.valid == "unknown")

    return amend


@pytest.mark.parametrize(
    ("limits", "page", "unmet"),
    [
        ("write-queue", REFUSED, ""),
        ("write-queue,memory-locks", REFUSED + ROOMY, "met memory-locks of"),
        ("manifests", b"", ""),  # no store counts it
        ("all", REFUSED + ROOMY, ""),
        ("all", ROOMY, "write-queue"),
    ],
)
def test_a_named_limit_must_be_met(doubts, limits, page, unmet):
    note = doubts(page, small_limits=limits)
    assert unmet in note if unmet else not note


@pytest.mark.parametrize(
    ("kind", "on", "crowded", "is_unknown"),
    [
        ("zone-loss", None, {"north": 2}, True),
        ("kill", "site=north", {"north": 2}, True),
        ("zone-loss", None, {"south": 2}, False),
        ("zone-loss", None, None, False),
        ("kill", "all", {"north": 2}, False),
    ],
)
def test_the_loss_of_a_zone_counts_only_after_the_replicas_have_left_it(doubts, kind, on, crowded, is_unknown):
    zones = make_spec("bank", cluster="docker", client="client-go", topology=SITES).docker.labels.zones
    lost = SimpleNamespace(kind=kind, plan={"on": on}, targets=[node for node in zones if zones[node] == "north"])
    assert ("north" in doubts(crowded=crowded, faults=[lost], topology=SITES)) == is_unknown
