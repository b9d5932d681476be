"""Programs that follow the manual of the last release go on working: users' workloads, services and tests."""

import subprocess
import sys

import pytest

import quorumquake
from tests.compat.conftest import HERE, call

QUICK = ("--time-limit", "10", "--seed", "3", "--nemesis", "partition", "--rate", "40")
# The table "All names" in docs/python.md of 9445bb34.
NAMES = """
ABSENT Aborted Anomaly BUGS Bank Bug Capability CheckContext Checker Claim Client ClientFactory Clock Cluster
CommitMode Context Coverage Cut Edge EnvironmentFailure Evidence ExitCode ExternalCluster FAIL FAULTS Facts Fault
Faults Finished Generator History INFO INVOKE Incident Injection InstantFault Invariant KINDS KeepsPartial KeyExists
Kind LastingFault LockTimeout Locks MICROSECOND MILLISECOND NEMESES NEMESIS Nemesis Node NotApplicable OK Op Outcome
PENDING Pending PlainEncoder Plan PlannedFault QuorumquakeError ReadFrom Reads Recorder Recording Refused Results
RolledBack RowEncoder RunFolder RunSpec SECOND Schedule SimCluster Situation Snapshot Stats Store StoreError Stream
Streams StrictSerializability Topology TotalBalance Transaction Txn TxnWorkload Unavailable UnavailableBeforeCommit
Undecided Undetermined UsageError Validity Verdict WORKLOADS Workload WorkloadOption WriteConflict any_of assert_valid
at_times clients connect dependency_graph draw_schedule each each_process fill interpret is_taken judge judge_file
judge_run later limit make_spec mix on_nemesis phases plan_run record repeat run run_checks sequence simulate stagger
time_limit until_ok write_report lab Lab OrderFailed
"""


def test_each_name_in_the_manual_of_the_release_exists():
    assert [name for name in NAMES.split() if not hasattr(quorumquake, name)] == []


def test_judge_file_passes_on_the_file_that_it_has_opened(tmp_path):
    file, opened = tmp_path / "history.edn", []
    file.write_text("".join(f"{{:type :{kind} :f :write :value 1 :process 0}}\n" for kind in ("invoke", "ok")))
    results, _ = quorumquake.judge_file(file, opened=opened.append)
    assert (results.valid, len(opened)) == (True, 1)


@pytest.mark.long
@pytest.mark.usefixtures("at_home")
def test_a_program_works(tmp_path):
    program = [sys.executable, HERE / "programs" / "release_9445bb34.py", tmp_path]
    done = subprocess.run(program, capture_output=True, text=True, check=False, timeout=600)
    assert done.returncode == 0, done.stderr


@pytest.mark.long
@pytest.mark.parametrize(
    "words",
    [
        ("shop.tickets:Tickets", "--workload-opt", "seats=500"),
        ("shop.tickets:Tickets", "--bug", "application:look-first"),
        ("shop.tickets:Register",),
        ("http", "--target", "asgi:shop.wallet:app", "--mapping", "mapping.toml"),
    ],
)
def test_a_workload_or_service_of_a_user_runs(words, at_home, tmp_path):
    done = call("run", *words, *QUICK, "--out", tmp_path)
    assert done.code == 0, done


@pytest.mark.long
@pytest.mark.usefixtures("at_home")
def test_the_marker_and_the_fixture_of_pytest_work():
    gate = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-c", "/dev/null", "gate_of_a_user.py"]
    done = subprocess.run(gate, capture_output=True, text=True, check=False, timeout=600)
    assert done.returncode == 0, done.stdout
    assert "3 passed, 1 xfailed" in done.stdout
