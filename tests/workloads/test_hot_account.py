"""The bank's option ``lock_runs``, on the simulated cluster."""

import pytest

from quorumquake.cluster.sim.client import SimTxn
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import INVOKE, OK

HOT = 7


@pytest.mark.long
def test_payments_of_the_hot_account_are_a_whole_run_of_records_apart(judged):
    results, history = judged(workload_options={"lock_runs": 40}, seed=1, nemesis="none", time_limit=10, rate=30)
    runs = [0]
    for op in history.ops():
        if op.f == "transfer" and op.type != INVOKE:
            runs[-1] += op.value.get("hot", {}).get("done", 0)
            if op.type == OK and HOT in (op.value["from"], op.value["to"]):
                runs.append(0)
    assert results.valid is True
    assert len(runs) > 3
    assert all(10 <= run <= 40 for run in runs[:-1])


@pytest.mark.long
def test_a_sound_cluster_stays_valid_under_faults(judged):
    results, _ = judged(workload_options={"lock_runs": 40}, seed=2, deep=True, time_limit=40, rate=20)
    assert results.valid is True


def test_an_insert_that_overlooks_the_account_is_found(judged, monkeypatch):
    monkeypatch.setattr(SimTxn, "insert", SimTxn.put)
    results, _ = judged(workload_options={"lock_runs": 40}, seed=1, nemesis="none", time_limit=3, rate=30)
    assert results.valid is False


def test_two_accounts_are_too_few(judged):
    with pytest.raises(UsageError, match="accounts must be at least 3"):
        judged(workload_options={"lock_runs": 40, "accounts": 2})
