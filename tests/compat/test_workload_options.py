"""The options of workloads in the files of earlier releases."""

import pytest

import quorumquake
from quorumquake.harness.gate.command import _runs
from quorumquake.harness.gate.file import read_gate
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.stored.workload_options import ADDED_LATER
from tests.compat.conftest import call

# What each workload had in its first release, and so what all of its stored runs have.
ALWAYS_STORED = {
    "append": "keys length read_share",
    "backup": "accounts read_share",
    "bank": "accounts max_transfer read_share total",
    "cache": "items read_share",
    "counter": "keys read_share",
    "escrow": "accounts interrupted read_share",
    "http": "mapping read_share",
    "idempotent": "accounts lock read_share",
    "ingest": "read_share rows",
    "ledger": "accounts read_share",
    "levels": "keys read_share",
    "payments": "accounts deadline regions",
    "placement": "keys read_share",
    "raw": "keys read_share",
    "recovery": "keys max_recovery read_share",
    "register": "keys read_share",
    "replicas": "keys read_share",
    "rw-register": "keys length read_share",
    "scans": "keys read_share",
    "set": "read_share",
    "storm": "program ranges read_share",
    "table": "accounts engine_mb lock_runs lookups max_transfer read_share scans total",
    "time-travel": "accounts read_share",
    "tso": "",
    "weak-reads": "read_share",
    "withdraw": "accounts read_share",
}
OLD_MODE = 'workload-opt = { mode = "pessimistic" }\n'


@pytest.mark.parametrize(("workload", "stored"), ALWAYS_STORED.items())
def test_a_stored_run_needs_no_option_that_its_release_lacked(workload, stored):
    needed = {option.name for option in quorumquake.WORKLOADS[workload].OPTIONS} - ADDED_LATER
    assert needed <= set(stored.split())


@pytest.mark.parametrize(("typed", "locks"), [((), "pessimistic"), (("--locks", "mixed"), "mixed")])
def test_the_mode_in_a_file_of_options_chooses_the_locks(typed, locks, tmp_path):
    (file := tmp_path / "old.toml").write_text(OLD_MODE)
    plan = call("run", "bank", "--config", file, *typed, "--dry-run")
    assert (plan.code, plan.err) == (0, "")
    assert f"--locks {locks}" in plan.out


def test_the_mode_in_a_scenario_chooses_the_locks(tmp_path):
    (file := tmp_path / "old.toml").write_text(f'scenario = 1\nworkload = "bank"\nfaults = []\n{OLD_MODE}')
    assert read_scenario(file, {}).spec.locks == "pessimistic"


def test_the_mode_in_a_gate_chooses_the_locks(tmp_path):
    (file := tmp_path / "old.toml").write_text(f'workloads = ["bank"]\n[options]\ncluster = "sim"\n{OLD_MODE}')
    assert [spec.locks for _, spec in _runs(read_gate(file), 1, {})] == ["pessimistic"]


def test_a_typed_mode_is_refused():
    refused = call("run", "bank", "--workload-opt", "mode=pessimistic", "--dry-run")
    assert (refused.code, refused.err.count("\n")) == (2, 1)
    assert "mode" in refused.err
