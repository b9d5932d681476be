"""Without a planted bug every run is valid, whatever the nemesis does: neither a false alarm nor an unknown outcome.

This is the one sweep of clean seeds. Each case has a seed of its own; QUORUMQUAKE_SEEDS=10 gives it ten,
and adds cases. test_same_histories.py runs every workload under all faults, with all modes.
"""

import zlib

import pytest

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.run.clusters import why_unsupported
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.support import properties

NAMES = [name for name, each in WORKLOADS.items() if not why_unsupported(each, SimCluster(Streams(1)))]
TRANSACTIONAL = [name for name in NAMES if WORKLOADS[name].has_transactions]
MIXED = {"locks": "mixed", "commit": "mixed", "read_from": "mixed"}
OF_THE_BANK = [{"nodes": 3}, {"concurrency": 2, "rate": 0}, {"workload_options": {"accounts": 3}}]
MORE_OF_THE_BANK = [
    {"nodes": 7},
    {"concurrency": 30},
    {"locks": "optimistic"},
    {"locks": "pessimistic"},
    {"nemesis_interval": "2s"},
]
IS_WIDE = properties.SEEDS > 1
STALE = TRANSACTIONAL if IS_WIDE else ("append", "bank", "register", "set")
CASES = [
    *({"workload": name, "read_from": "stale", "time_limit": 15} for name in STALE),
    *({**options, "time_limit": 15} for options in OF_THE_BANK),
]
if IS_WIDE:
    CASES += [{"workload": name, "time_limit": 20} for name in NAMES]
    CASES += [{"workload": name, **MIXED, "time_limit": 20} for name in ("append", "bank", "set", "register")]
    CASES += [{**options, "time_limit": 15} for options in MORE_OF_THE_BANK]


@pytest.fixture(params=range(properties.SEEDS))
def valid_run(request, judged):
    """Run under all faults, and return the history."""

    def run(**options):
        seed = zlib.crc32(f"{request.param} {options}".encode())
        results, history = judged(seed=seed, nemesis="all", **options)
        notes = [verdict.note for verdict in results.verdicts if verdict.note]
        assert results.valid is True, (seed, [anomaly.explanation for anomaly in results.anomalies()], notes)
        return history

    return run


@pytest.mark.long
@pytest.mark.parametrize("options", CASES, ids=lambda options: "-".join(f"{k}={v}" for k, v in options.items()))
def test_every_workload_mode_and_option_is_valid(valid_run, options):
    assert any(op.f.startswith("start-") for op in valid_run(**options).nemesis_ops())


@pytest.mark.long
@pytest.mark.parametrize("workload", sorted({*NAMES} - {"recovery"}) if IS_WIDE else ["set"])  # recovery needs a fault
def test_final_operations_count_in_a_run_without_faults(judged, workload):
    results, _ = judged(workload=workload, nemesis="none", time_limit=2, seed=1)
    assert results.valid is True
    assert results.details_of("coverage")["ok_final"] >= 1
