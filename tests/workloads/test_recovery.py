"""How long a cluster needs to recover, also where the first fault comes early or the run ends early."""

from functools import partial

import pytest

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.run.recovery import find_slow_recovery, recovery_times
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.workloads.recovery import Recovery

SHORT = {"workload": "recovery", "nemesis": "all", "time_limit": 8, "rate": 40}


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 3, 9, 10])
def test_a_short_run_goes_on_until_the_cluster_has_recovered(judged, seed):
    results, history = judged(**SHORT, seed=seed)
    assert next(each for each in results.verdicts if each.checker == "recovery").valid is True
    assert recovery_times(history).throughput is not None


def test_a_run_that_ends_before_the_longest_time_is_undecided(judged):
    _, history = judged(**SHORT, seed=3)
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
