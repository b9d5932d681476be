"""How long a cluster needs to recover, also where the first fault comes early or the run ends early."""

from functools import partial

import pytest

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.run.recovery import find_slow_recovery, recovery_times
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import AWAIT_REPLICAS, SETTLE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.workloads.recovery import Recovery, RecoveryInTime

SHORT = {"workload": "recovery", "nemesis": "all", "time_limit": 8, "rate": 40}


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 9, 10])
def test_a_short_run_goes_on_until_the_cluster_has_recovered(judged, seed):
    results, history = judged(**SHORT, seed=seed)
    assert next(each for each in results.verdicts if each.checker == "recovery").valid is True
    assert recovery_times(history).throughput is not None


@pytest.fixture(scope="module")
def history():
    return simulate_and_judge(make_spec(**SHORT, seed=3))[1]


@pytest.mark.long
def test_a_run_that_ends_before_the_longest_time_is_undecided(history):
    times = recovery_times(history)
    end = int(history.time[-1]) - times.observed
    ops = [op for op in history.ops() if op.time < end + times.success]
    cut = History.from_ops(ops, Recovery({"keys": 1}, "run").encoder())

    def judge(most_s):
        return Invariant("recovery", partial(find_slow_recovery, most_s)).check(cut, CheckContext())

    verdict = judge(60)
    assert verdict.valid == "unknown"
    assert verdict.note.endswith("s after the last fault, when no operation had succeeded")
    assert judge(recovery_times(cut).observed // SECOND).valid is False


@pytest.mark.parametrize(("excuses", "valid"), [(True, True), (False, False)])
def test_an_unverified_fault_may_have_caused_the_outage(excuses, valid):
    """A verified kill ends at 11 s. An unverified one lasts until 40 s, and nothing succeeds before that."""
    entries = [(41, "nemesis", "info", AWAIT_REPLICAS, {"evidence": {"verified": True}})] * 2
    for number, (start, stop) in enumerate([(10, 11), (12, 40)]):
        value = {"id": number, "targets": ["kv1"], "evidence": {"verified": number == 0, "measured": {}}}
        entries += [(at, "nemesis", "info", f, value) for at, f in ((start, "start-kill"), (stop, "stop-kill"))] * 2
    for tenth in (*range(100), *range(405, 520)):
        entries += [(tenth / 10, 0, "invoke", "read", None), (tenth / 10 + 0.01, 0, "ok", "read", None)]
    entries.sort(key=lambda entry: entry[0])
    ops = [Op(index, round(at * SECOND), *rest) for index, (at, *rest) in enumerate(entries)]
    verdict = RecoveryInTime(5).check(History.from_ops(ops), CheckContext(unverified_faults_excuse=excuses))
    assert verdict.valid is valid, verdict


@pytest.mark.long
def test_the_wait_for_regions_to_settle_is_no_time_without_recovery(history):
    end = int(history.time[-1])
    wait = [Op(0, at, "nemesis", "info", SETTLE, {}) for at in (end, end + 90 * SECOND)]
    longer = History.from_ops([*history.ops(), *wait], Recovery({"keys": 1}, "run").encoder())
    assert recovery_times(longer) == recovery_times(history)
