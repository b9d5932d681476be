"""A stall in a run folder: its report, its check without a cluster, and the project that is to blame."""

import json
from pathlib import Path

import msgspec
import pytest

from quorumquake.harness.records.results import Results
from quorumquake.reports.bug_report.trackers import PD, tracker_of
from tests.support.forked import quorumquake

SCENARIO = Path(__file__).parents[2] / "scenarios" / "pd-keeps-lease.toml"


@pytest.mark.long
@pytest.mark.figures
def test_a_stall_is_proved_by_its_folder_and_unknown_without_its_record(tmp_path):
    assert quorumquake("run", "--scenario", SCENARIO, cwd=tmp_path).returncode == 1
    folder = tmp_path / "runs" / "bank" / "latest"
    section = (folder / "report.html").read_text().rpartition("Availability by region")[2].partition("</svg>")[0]
    assert all(label in section for label in (">PD<", ">region 1<", ">outage-pause<"))
    results = msgspec.json.decode((folder / "results.json").read_bytes(), type=Results)
    assert tracker_of(results, results.anomalies()[0], "client-go", {}) == PD
    assert [incident.kind for incident in results.incidents] == ["stall"]

    def progress():
        verdicts = json.loads(quorumquake("check", folder, "--format", "json").stdout)["verdicts"]
        return next(verdict for verdict in verdicts if verdict["checker"] == "progress")

    assert progress()["counts"] == {"stalled-timestamps": 1}
    (folder / "probes.jsonl").unlink()
    assert progress()["valid"] == "unknown"
