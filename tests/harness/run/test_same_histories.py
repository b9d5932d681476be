"""A seed gives the same bytes on every machine, with every version of Python and of the libraries.

A change of the simulation, the nemesis or a workload may change these digests. Nothing else may.
"""

import pytest

from quorumquake.workloads.parts.registry import WORKLOADS

DIGESTS = {
    "append": "6fdc2cc6955b3329",
    "backup": "e4573f7820791fe0",
    "bank": "c23140a9c69fed1c",
    "cache": "846465f7abd55666",
    "counter": "d8275c9187b737d0",
    "escrow": "75ac82604e879d7c",
    "http": "bdee0ba8086fa489",
    "idempotent": "aa4d17c711d00f0b",
    "ingest": "4f2c5d4c461e28da",
    "ledger": "8cea45ef44eba09a",
    "levels": "ab1a3330203d3eed",
    "payments": "a3be35d3bccb6933",
    "recovery": "071d875f74ad48aa",
    "register": "fe26387542e17125",
    "replicas": "6108151081533051",
    "rw-register": "9ccb1beec902726e",
    "scans": "09778dbb8665369b",
    "set": "33335b888bff86c7",
    "time-travel": "e9663f011e54eb58",
    "tso": "ae00aa1743007134",
    "withdraw": "47958e90ce9e2246",
}
MIXED = {"locks": "mixed", "commit": "mixed", "read_from": "mixed"}
SERVICE = {"target": "asgi:examples.payments.app:app", "mapping": "examples/payments/payments.toml"}


SIMULATED = sorted(WORKLOADS.keys() - {"placement", "raw", "schema", "storm", "table", "weak-reads"})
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
    assert (results.valid, results.history_sha256[:16]) == (True, "96915368f224fead")


WITH_FEATURES = {
    "deep": ({"deep": True, "nemesis": "kill,partition", "time_limit": 25}, "08b828e8eee6925b"),
    "deep, reading far back": ({"workload": "time-travel", "deep": True, "nemesis": "none"}, "a4643442b538a7a0"),
    "epochs": ({"workload": "append", "epoch_size": 100, "nemesis": "kill,partition"}, "13bb24a2d860c341"),
    "deep epochs": ({"workload": "register", "epoch_size": 100, "deep": True, "nemesis": "pause"}, "206be5a262b2c3ac"),
    "zones": (
        {"workload": "rw-register", "zones": "a,b,c", "read_from": "mixed", "nemesis": "partition"},
        "c940036fc404d172",
    ),
}


@pytest.mark.long
@pytest.mark.parametrize("name", WITH_FEATURES)
def test_a_run_with_features_is_valid_and_has_its_digest(judged, name):
    options, digest = WITH_FEATURES[name]
    results, _ = judged(**{"seed": 2, "time_limit": 20, "rate": 20, **options})
    assert (results.valid, results.history_sha256[:16]) == (True, digest)


WITH_OTHER_FAULTS = [
    ({"nemesis": "outage", "seed": 1, "deep": True}, "07f18ba43c92fb79"),
    ({"nemesis": "clock,clock-beyond,stale-lease,kill", "seed": 2, "time_limit": 40}, "a8408363a61b13e1"),
    ({"nemesis": "zone-loss,delay,network", "zones": "a,b,c", "seed": 2, "time_limit": 30}, "5d1f8ed4ffb9d9a6"),
]


@pytest.mark.long
@pytest.mark.parametrize(("options", "digest"), WITH_OTHER_FAULTS)
def test_a_run_with_faults_beyond_all_is_valid_and_has_its_digest(judged, options, digest):
    results, _ = judged(workload="register", rate=20, **options)
    assert (results.valid, results.history_sha256[:16]) == (True, digest)
