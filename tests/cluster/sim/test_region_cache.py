"""The client's region cache never contains overlapping regions, whatever it is given."""

from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.client_rpc import RegionCache

BOUNDS = st.integers(0, 20)


def key(i):
    return b"" if i == 0 else b"%02d" % i


@st.composite
def regions(draw):
    start = draw(BOUNDS)
    end = draw(st.one_of(st.just(0), st.integers(start + 1, 22)))
    peers = ("kv1", "kv2", "kv3")
    return wire.Region(
        draw(st.integers(1, 9)), key(start), key(end), wire.RegionEpoch(1, draw(st.integers(1, 5))), peers
    )


@given(st.lists(st.tuples(regions(), st.sampled_from(["kv1", "kv2", None])), min_size=1))
def test_a_new_region_replaces_itself_and_all_that_overlap_it(added):
    cache = RegionCache(None)
    covers = [None] * 23  # the cached region of each key
    for region, leader in added:
        route = cache.add(region, leader)
        assert route.leader in region.peers
        dropped = {id(old) for i, old in enumerate(covers) if old and (region.contains(key(i)) or old.id == region.id)}
        covers = [None if other is not None and id(other) in dropped else other for other in covers]
        covers = [region if region.contains(key(i)) else other for i, other in enumerate(covers)]
    for i, region in enumerate(covers):
        found = cache._find(key(i))
        assert (found.region if found else None) == region


@given(st.lists(regions(), min_size=1))
def test_dropping_a_route_keeps_the_others(added):
    cache = RegionCache(None)
    routes = [cache.add(region, None) for region in added]
    before = [cache._find(key(i)) for i in range(23)]
    cache.drop(routes[0])
    assert [cache._find(key(i)) for i in range(23)] == [None if route is routes[0] else route for route in before]


def test_after_a_failure_the_next_server_is_tried_unless_pd_names_another():
    cache = RegionCache(None)
    region = wire.Region(1, b"", b"", wire.RegionEpoch(1, 1), ("kv1", "kv2", "kv3"))
    route = cache.add(region, "kv1")
    cache.suspect(route)
    route = cache.add(region, "kv1")
    assert route.leader == "kv2"
    cache.suspect(route)
    assert cache.add(region, "kv3").leader == "kv3"
    cache.suspect(cache.add(region, "kv3"))
    assert cache.add(region, None).leader == "kv1"
