"""Each mistake that an application can make is found by its own workload; without it, the same run is valid."""

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec
from quorumquake.workloads.parts.registry import mistakes

EXPECTED = {  # the workload, the anomaly, and the seed and the seconds of a run that shows it
    "application:cache-under-lock": ("cache", "sold-twice", 1, 5),
    "application:check-then-deduct": ("withdraw", "overdrawn", 2, 30),
    "application:check-then-pay": ("idempotent", "paid-twice", 2, 15),
    "application:confirm-blindly": ("escrow", "two-outcomes", 1, 15),
    "application:effect-before-cause": ("levels", "WriteCORead", 4, 15),
    "application:endless-backoff": ("recovery", "slow-recovery", 1, 5),
    "application:log-after-commit": ("ledger", "log-differs", 2, 15),
    "application:new-keys": ("ingest", "doubled-row", 1, 5),
    "application:own-clock": ("time-travel", "changed-snapshot", 1, 5),
    "application:page-by-page": ("backup", "wrong-backup", 2, 15),
    "application:trust-the-lock": ("idempotent", "paid-twice", 1, 15),
}


def test_every_mistake_is_tested():
    on_real_clusters = {"application:move-by-hand"}  # tests/servers/docker/test_docker_cluster.py has it
    assert mistakes().keys() == EXPECTED.keys() | on_real_clusters


@pytest.mark.long
@pytest.mark.parametrize("bug", EXPECTED)
def test_every_mistake_is_found(judged, bug):
    workload, anomaly, seed, seconds = EXPECTED[bug]
    results, _ = judged(workload=workload, bug=bug, seed=seed, time_limit=seconds)
    assert results.valid is False
    assert anomaly in results.counts()


@pytest.mark.long
def test_a_lock_with_a_time_limit_does_not_matter(judged):
    results, _ = judged(workload="idempotent", workload_options={"lock": "ttl"}, seed=1, time_limit=15)
    assert results.valid is True


def test_a_mistake_can_be_planted_on_a_real_cluster():
    spec = make_spec("withdraw", cluster="pd://127.0.0.1:1", bug="application:check-then-deduct")
    assert spec.workload_options["mistake"] == "check-then-deduct"


@pytest.mark.parametrize(("workload", "bug"), [("bank", "application:check-then-deduct"), ("cache", "application:x")])
def test_another_workload_does_not_have_the_mistake(workload, bug):
    with pytest.raises(UsageError, match="application mistake"):
        make_spec(workload, bug=bug)
