"""A seed gives the same bytes on every machine, with every version of Python and of the libraries.

A change of the simulation, the nemesis or a workload may change these digests. Nothing else may.
"""

import pytest

from quorumquake.workloads.parts.registry import WORKLOADS

DIGESTS = {
    "append": "b0b210c8bfbb28bc",
    "backup": "92cf623144e7beba",
    "bank": "6b22e9ee41894583",
    "cache": "0394a3111312a317",
    "counter": "5bc5f5171aba4d1d",
    "escrow": "6a596bcd70df25c6",
    "http": "78485b425f5ca7be",
    "idempotent": "08db0f0440b1075b",
    "ingest": "040717965f4c154e",
    "ledger": "ce5634d027206ccd",
    "levels": "0445169b094c37f2",
    "payments": "a3be35d3bccb6933",
    "recovery": "6e3e9413c6946c3d",
    "register": "11995322feb6482f",
    "replicas": "ae101d372e332905",
    "rw-register": "3317c7737ec2a174",
    "scans": "794d64a4cb4bf4bd",
    "set": "f787243de6a464dc",
    "time-travel": "129f01a2b072bcd0",
    "tso": "a613dea5b422c122",
    "withdraw": "511a7e90eef61278",
}
MIXED = {"locks": "mixed", "commit": "mixed", "read_from": "mixed"}
SERVICE = {"target": "asgi:examples.payments.app:app", "mapping": "examples/payments/payments.toml"}


SIMULATED = sorted(WORKLOADS.keys() - {"placement", "raw", "storm", "table", "weak-reads"})
QUICK = {"register"}


@pytest.mark.parametrize(
    "workload", [pytest.param(name, marks=[pytest.mark.long] * (name not in QUICK)) for name in SIMULATED]
)
def test_a_workload_under_all_faults_is_valid_and_has_its_digest(judged, workload):
    options = SERVICE if workload == "http" else MIXED if WORKLOADS[workload].has_transactions else {}
    results, _ = judged(workload=workload, seed=7, nemesis="all", time_limit=15, **options)
    assert (results.valid, results.history_sha256[:16]) == (True, DIGESTS[workload])
    assert workload in ("http", "recovery", "tso") or results.details_of("coverage")["ok_final"] >= 1


@pytest.mark.long
def test_the_demo_is_valid_and_has_its_digest(judged):
    results, _ = judged(seed=7)
    assert (results.valid, results.history_sha256[:16]) == (True, "e13f4b3c04e53abf")


WITH_FEATURES = {
    "deep": ({"deep": True, "nemesis": "kill,partition", "time_limit": 25}, "79973cadef8dc82c"),
    "deep, reading far back": ({"workload": "time-travel", "deep": True, "nemesis": "none"}, "f78f3a915f24bfc3"),
    "epochs": ({"workload": "append", "epoch_size": 100, "nemesis": "kill,partition"}, "28b7d0f57155f0ab"),
    "deep epochs": ({"workload": "register", "epoch_size": 100, "deep": True, "nemesis": "pause"}, "c03b40b73a6ea925"),
    "zones": (
        {"workload": "rw-register", "zones": "a,b,c", "read_from": "mixed", "nemesis": "partition"},
        "d94b256dacf9058a",
    ),
}


@pytest.mark.long
@pytest.mark.parametrize("name", WITH_FEATURES)
def test_a_run_with_features_is_valid_and_has_its_digest(judged, name):
    options, digest = WITH_FEATURES[name]
    results, _ = judged(**{"seed": 2, "time_limit": 20, "rate": 20, **options})
    assert (results.valid, results.history_sha256[:16]) == (True, digest)


WITH_OTHER_FAULTS = [
    ({"nemesis": "outage", "seed": 1, "deep": True}, "e7d45fbe96947ef5"),
    ({"nemesis": "clock,clock-beyond,stale-lease,kill", "seed": 2, "time_limit": 40}, "83ffcc5e0e15c1d1"),
    ({"nemesis": "zone-loss,delay,network", "zones": "a,b,c", "seed": 2, "time_limit": 30}, "92ad873fcdc143f0"),
]


@pytest.mark.long
@pytest.mark.parametrize(("options", "digest"), WITH_OTHER_FAULTS)
def test_a_run_with_faults_beyond_all_is_valid_and_has_its_digest(judged, options, digest):
    results, _ = judged(workload="register", rate=20, **options)
    assert (results.valid, results.history_sha256[:16]) == (True, digest)
