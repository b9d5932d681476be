"""What the wait between rows, and the check for stalls, make of DR Auto-Sync and of the priorities of PD's members."""

from types import SimpleNamespace

import pytest

from quorumquake.cluster.api.drill import SeenRegion, SeenStores
from quorumquake.cluster.facilities import Facilities
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.drill.recovery import Recovery
from quorumquake.harness.stalls.surroundings import FaultWatch


def watch_in(state):
    regions = [SeenRegion(7, range(1), "kv1", ("kv1", "kv2", "kv3"))]
    seen = {"regions": regions, "stores": SeenStores({"kv1": "Up"}), "evicted": ()}
    return SimpleNamespace(sync_state=state, pd_leader="pd1", **seen)


def killed(store):
    effect = SimpleNamespace(holds_down=(store,), harm=SimpleNamespace(gone=(store,), weak=(), cuts=()))
    return SimpleNamespace(kind="kill", targets=[store], effects=[effect])


@pytest.mark.parametrize("has_sites", [False, True])
def test_in_two_sites_a_lost_store_excuses_a_stall(has_sites):
    assert bool(FaultWatch().conditions([killed("kv3")], [], has_sites=has_sites).excuses) == has_sites


@pytest.mark.parametrize(
    ("state", "leader", "ready_s"), [("", "pd1", 0), ("async", "pd1", 10), ("", "pd2", 10), ("sync", "pd2", 70)]
)
def test_a_row_waits_for_sync_and_for_the_preferred_leader_of_pd(state, leader, ready_s):
    loop, watch = VirtualLoop(), watch_in(state)
    watch.pd_leader = leader
    cluster = SimpleNamespace(nodes=(), deterministic=True, facilities=lambda: Facilities(preferred_members=("pd1",)))
    spec = SimpleNamespace(cluster_choice=SimpleNamespace(owned=False))
    run = SimpleNamespace(cluster=cluster, features=SimpleNamespace(spec=spec))
    loop.call_later(10, lambda: vars(watch).update(sync_state=state and "sync", pd_leader="pd1"))
    assert not loop.run_until_complete(Recovery(run, loop, None, watch, None).before_baseline())
    assert loop.now() // SECOND == ready_s
