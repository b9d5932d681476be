"""When the replicas of a region count as placed."""

import pytest

from quorumquake.cluster.tikv.arrangement import keeps_rules
from quorumquake.cluster.tikv.pd.api import PdRegion
from quorumquake.harness.config.placement import Rule


@pytest.mark.parametrize("healthy", [True, False])
def test_a_region_on_the_right_stores_is_placed_only_once_it_is_healthy(healthy):
    region = PdRegion(1, b"", b"", (1, 2, 3), 1, healthy, voters=(1, 2, 3))
    assert keeps_rules(region, [Rule("all", "voter", 3)], {}) == healthy
