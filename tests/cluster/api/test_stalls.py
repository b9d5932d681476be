"""The keys that belong to the region of a probe."""

import pytest

from quorumquake.cluster.api.stalls import Route


@pytest.mark.parametrize(("end", "inside"), [(b"d", [b"b", b"c"]), (b"", [b"b", b"c", b"d"])])
def test_a_region_has_its_start_but_not_its_end_and_the_last_has_no_end(end, inside):
    route = Route(7, b"b", end, (1, 1), "kv1", {}, ())
    assert list(filter(route.contains, [b"a", b"b", b"c", b"d"])) == inside
