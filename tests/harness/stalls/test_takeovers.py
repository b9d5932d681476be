"""A majority that never takes over, in simulated drills and labs. Elections take up to 6 s, and the bound is 56 s."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from quorumquake.checkers.stalls.takeovers import NAME, TakeoverChecker
from quorumquake.cluster.sim.drill import SimLookout
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.live.snapshots import read_snapshot
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.orders import End, Heal
from quorumquake.harness.records.stalls.takeovers import TAKEOVERS
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.harness.stalls import takeovers
from tests.support.lab import inject, run_lab
from tests.support.labs import QUICK_ELECTIONS
from tests.support.virtual_clock import VirtualClock

pytestmark = pytest.mark.long

ACCOUNTS = {"accounts": 60, "regions": 2, "deadline": 1}
SLEEPING = "sleeping-followers"
# The planted bugs turn the probes on in a run, but a drill and a lab must not need them.
OPTIONS = {"payments": 2, "nodes": 3, "probes": False, "deep": False, "set": QUICK_ELECTIONS}


def verdict_in(results):
    return next(verdict for verdict in results.verdicts if verdict.checker == NAME)


def drilled(row, seconds, **options):
    spec = make_spec("payments", ACCOUNTS, drill=row, failure_time=seconds, **OPTIONS | {"seed": 1} | options)
    results, _ = simulate_and_judge(spec)
    return results, table_of(results).rows[0]


@pytest.mark.parametrize(
    ("row", "bug", "anomaly"),
    [
        ("store-cut-off", SLEEPING, "stalled-region"),
        ("pd-dies", "pd-keeps-lease", "stalled-timestamps"),
    ],
)
def test_a_row_without_a_takeover_is_unknown_and_names_the_length_that_decides_it(row, bug, anomaly):
    results, measured = drilled(row, 25, bug=bug)
    assert (results.valid, measured.state) == ("unknown", "unknown")
    needed_s = int(re.search(r"(\d+) s \(--failure-time", measured.why)[1])
    results, measured = drilled(row, needed_s, bug=bug)
    assert (results.valid, set(verdict_in(results).counts), measured.state) == (False, {anomaly}, "measured")


def test_a_fault_that_is_shorter_than_an_election_is_only_measured():
    results, measured = drilled("store-dies", 5, bug=SLEEPING)
    assert (results.valid, measured.state, measured.down.state) == (True, "measured", "until-repair")


@pytest.mark.parametrize("row", ["store-freezes", "pd-cut-off"])
def test_a_sound_majority_takes_over(row):
    results, measured = drilled(row, 22)
    assert (results.valid, measured.state) == (True, "measured")


@pytest.mark.parametrize(
    ("change", "valid"),
    [(lambda state: replace(state, hibernates=True), True), (lambda _: "the status port does not answer", "unknown")],
    ids=["hibernating", "blind"],
)
def test_only_replicas_that_are_awake_and_reveal_their_state_prove_a_stall(monkeypatch, change, valid):
    async def replica(self, group, node, right=SimLookout.replica):
        state = await right(self, group, node)
        return change(state) if not isinstance(state, str) and asyncio.get_running_loop().time() < 106 else state

    monkeypatch.setattr(SimLookout, "replica", replica)
    assert verdict_in(drilled("store-dies", 66, bug=SLEEPING)[0]).valid == valid


def test_a_stall_of_a_foreign_cluster_is_only_unknown(monkeypatch):
    monkeypatch.setattr(takeovers, "creates_cluster", lambda _: False)
    verdict = verdict_in(drilled("store-dies", 66, bug=SLEEPING)[0])
    assert (verdict.valid, "did not create" in verdict.note) == ("unknown", True)


def lab(out, script, workload=None, **options):
    usual = {"rate": 1, "nodes": 3, "set": QUICK_ELECTIONS} if workload else {"workload_opt": ACCOUNTS, **OPTIONS}
    ended = run_lab(out, script, workload, **usual | {"probes": False, "deep": False} | options)
    assert {answer.outcome for answer in ended.answers} == {"done"}
    return ended.finished


@pytest.mark.parametrize(
    "faults",
    [
        [inject("kill", ["kv1", "kv2"], confirmed=True)],
        [inject("kill", "kv1"), inject("partition", "kv2", to="kv3", confirmed=True)],
        [inject("kill", "kv1"), inject("disk-latency", "kv2", confirmed=True)],
        [inject("partition", "kv1", to="clients", confirmed=True)],
        [inject("partition", "kv1", to="pds", confirmed=True)],
    ],
    ids=["no majority", "a split majority", "a weak majority", "no clients", "no PD"],
)
def test_no_alarm_where_tikv_promises_no_progress(tmp_path, faults):
    script = [*((2, fault) for fault in faults), (16, Heal()), (17, End())]
    finished = lab(tmp_path, script, bug=SLEEPING)
    assert (verdict_in(finished.results).valid, list(TAKEOVERS.read(finished.folder))) == (True, [])


@pytest.mark.parametrize(("workload", "probes"), [("bank", False), (None, True)])
def test_a_lab_shows_the_doubt_and_then_the_stall_on_its_page(tmp_path, workload, probes):
    clock, seen = VirtualClock(), []

    def look(at):
        return (at - 2, lambda: clock.sleep(1)), (at, lambda: seen.append(read_snapshot(tmp_path / "latest")))

    script = [(2, inject("kill", "most-leaders")), *look(7), *look(16), *look(72), (72, End())]
    finished = lab(tmp_path, script, workload, clock=clock, bug=SLEEPING, probes=probes)
    assert ["no leader" in snapshot.too_little for snapshot in seen] == [False, True, False]
    shown = [finding.name for finding in seen[-1].findings]
    assert finished.code == ExitCode.ANOMALY
    assert shown == [anomaly.name for anomaly in finished.results.anomalies()] != []


def test_a_lab_that_ends_before_the_bound_is_unknown_and_so_is_its_row(tmp_path):
    finished = lab(tmp_path, [(16, inject("kill", "most-leaders")), (28, End())], bug=SLEEPING)
    (group,) = costs_of(finished.results).groups
    assert (finished.code, group.row.state, "66 s" in group.row.why) == (ExitCode.UNKNOWN, "unknown", True)


def test_a_damaged_record_is_unknown():
    checker = TakeoverChecker(TAKEOVERS.parse([b"nonsense\n"]), is_drill=True)
    assert checker.check(None, CheckContext({}, "")).valid == "unknown"
