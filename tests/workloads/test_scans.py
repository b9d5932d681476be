"""The workload ``scans`` on the simulated cluster. ``tests/cluster/sim/test_bugs.py`` finds its planted bugs."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from quorumquake.checkers.invariants import MEASURED
from quorumquake.cluster.sim.bugs.bug import Bug, planted
from quorumquake.cluster.sim.client import SimTxn
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.harness.check.verdicts import merged
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.shrink.simulated import simulate_and_judge


@pytest.mark.long
def test_a_store_without_reverse_scans_works_and_the_run_says_so(judged, monkeypatch):
    monkeypatch.delattr(SimTxn, "scan_reverse")
    results, _ = judged(workload="scans", nemesis="none", time_limit=2, seed=1)
    assert results.valid is True
    assert results.verdicts[0].details[MEASURED].startswith("reverse scans were left out")


@pytest.mark.parametrize(
    ("bug", "kind", "words"),
    [
        ("delete-mark-dropped", "deleted-keys-return", "that had been deleted"),
        ("reverse-scan-skips", "skipped-keys", "reverse scan"),
    ],
)
def test_the_incident_says_what_happened(bug, kind, words):
    spec = read_scenario(Path(__file__).parents[1] / "scenarios" / f"{bug}.toml", {}).spec
    results = check_of(spec).diagnose(*simulate_and_judge(spec))
    assert [incident.kind for incident in results.incidents] == [kind]
    assert words in results.incidents[0].sentence


@pytest.mark.long
def test_keys_stay_deleted_until_a_deep_run_collects_them(judged):
    bug = Bug("collects-only-the-mark", "", "", expects=())

    @bug.replaces(Mvcc, "collect_garbage")
    def collect(right, mvcc, safe_point):
        for records in mvcc.write.values():
            if records and records[-1].kind == "delete" and records[-1].commit_ts <= safe_point:
                records[-1] = replace(records[-1], kind="lock")
        right(mvcc, safe_point)

    with planted([bug]):
        results, _ = judged(workload="scans", deep=True, nemesis="none", time_limit=25, rate=20, seed=1)
    assert "returned-key" in results.counts()


def test_after_a_wrong_scan_no_model_is_said_to_hold():
    spec = read_scenario(Path(__file__).parents[1] / "scenarios" / "reverse-scan-skips.toml", {}).spec
    results, history = simulate_and_judge(spec)
    of_model = Verdict("other", valid=True, models={"snapshot-isolation": True, "serializable": False})
    assert merged(results, [of_model], history).models == of_model.models
    models = merged(results, [*results.verdicts, of_model], history).models
    assert (models["snapshot-isolation"], models["serializable"]) == ("unknown", False)
