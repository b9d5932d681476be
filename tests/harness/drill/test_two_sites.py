"""What the wait between rows, and the check for stalls, make of DR Auto-Sync and of the priorities of PD's members."""

from types import SimpleNamespace

import pytest

from quorumquake.cluster.api import Cut
from quorumquake.cluster.api.drill import SeenRegion, SeenStores
from quorumquake.cluster.facilities import Facilities
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.drill.recovery import Recovery
from quorumquake.harness.stalls.surroundings import FaultWatch
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.effects import Dead, Severed


def watch_in(state):
    regions = [SeenRegion(7, range(1), "kv1", ("kv1", "kv2", "kv3"))]
    seen = {"regions": regions, "stores": SeenStores({"kv1": "Up"}), "evicted": ()}
    return SimpleNamespace(sync_state=state, pd_leader="pd1", **seen)


@pytest.mark.parametrize(
    ("effect", "second_site", "is_excuse"),
    [
        (Dead("kv3"), (), False),
        (Dead("kv3"), ("pd3", "kv3"), True),
        (Dead("kv1"), ("pd3", "kv3"), False),
        (Severed(Cut.one_way(["kv1"], ["kv3"])), ("pd3", "kv3"), True),
        (Severed(Cut.one_way(["kv1"], ["kv2"])), ("pd3", "kv3"), False),
    ],
)
def test_only_harm_to_the_second_site_excuses_a_stall(effect, second_site, is_excuse):
    fault = ActiveFault(1, "fault", [], [effect])
    assert bool(FaultWatch().conditions([fault], [], second_site).excuses) == is_excuse


@pytest.mark.parametrize(
    ("state", "leader", "ready_s"), [("", "pd1", 0), ("async", "pd1", 10), ("", "pd2", 10), ("sync", "pd2", 70)]
)
def test_a_row_waits_for_sync_and_for_the_preferred_leader_of_pd(state, leader, ready_s):
    loop, watch = VirtualLoop(), watch_in(state)
    watch.pd_leader, watch.lookout = leader, None
    cluster = SimpleNamespace(nodes=(), deterministic=True, facilities=lambda: Facilities(preferred_members=("pd1",)))
    spec = SimpleNamespace(cluster_choice=SimpleNamespace(owned=False))
    run = SimpleNamespace(cluster=cluster, features=SimpleNamespace(spec=spec))
    loop.call_later(10, lambda: vars(watch).update(sync_state=state and "sync", pd_leader="pd1"))
    assert not loop.run_until_complete(Recovery(run, loop, watch, None).before_baseline())
    assert loop.now() // SECOND == ready_s
