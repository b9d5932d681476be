"""A positive control: the harness detects stale reads of a cluster in Docker.

The library of the stand-in measures leases with the wall clock, which the stand-in normally corrects. Without that
correction, a leader that is cut off and whose clock goes back still serves reads after the election of another one.
"""

import pytest

from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.schedule import PlannedFault, Schedule
from tests.support.docker.shell import SUBNET

pytestmark = [pytest.mark.long, pytest.mark.tikv_client]

LEASE = '[raftstore]\nraft-store-max-leader-lease = "9s"\n'
# A client that finds a lock asks for the current leader, and then reads no stale value. So locks must be rare.
FEW_LOCKS = {"read_share": 94, "accounts": 64, "total": 6400}
CUT_S = 20  # an election takes 5 to 10 s, and then some clients must write and others read


def deposed_leader(key: int) -> Schedule:
    """Cut off the leader of a region and set its clocks back.

    The monotonic clocks go back because that stops the timers by which the leader would notice that it is isolated.
    The same fault cuts it off: after a partition, it would wait for the clients to recover, and come too late. The wall
    clock goes back so that the lease seems valid.
    """
    aim = {"on": "region-leader", "nodes": ["kv1"], "key": key}
    step = PlannedFault(1, "clock-step", 4 * SECOND, CUT_S * SECOND, {**aim, "back_ms": 60_000})
    skew = PlannedFault(2, "clock-skew", 5 * SECOND, (CUT_S - 2) * SECOND, {**aim, "offsets_ms": [-300_000]})
    return Schedule((step, skew))


def test_stale_reads_on_a_cluster_in_docker_are_detected(judged, tmp_path, docker_engine, standin_images):
    del docker_engine
    (tmp_path / "kv.toml").write_text(LEASE)
    pd_image, kv_image, version = standin_images
    for seed in range(1, 11):  # the seed does not determine what happens during the cut
        results, history = judged(
            deposed_leader(16 * (seed % 4)),
            workload_options=FEW_LOCKS,
            locks="pessimistic",
            cluster="docker",
            client="tikv-client",  # three runs with client-go had no stale read
            subnet=SUBNET,
            pd_image=pd_image,
            kv_image=kv_image,
            version=version,
            kv_config=str(tmp_path / "kv.toml"),
            nemesis="clock",
            time_limit="26s",
            seed=seed,
        )
        shown = [op for op in history.nemesis_ops() if (op.value or {}).get("evidence", {}).get("verified")]
        assert {op.f for op in shown} >= {"start-clock-skew", "start-clock-step"}
        found = next(verdict for verdict in results.verdicts if verdict.checker == "strict-serializability")
        if found.valid is False:
            break
    assert found.valid is False, results
    assert {anomaly.name for anomaly in found.anomalies} & {"stale-read", "G-single", "G-nonadjacent"}
    assert results.exceeds_assumptions
