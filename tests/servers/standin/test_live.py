"""The snapshots of a run whose clients and servers are processes."""

import pytest

from quorumquake.harness.run.plan import make_spec
from tests.support.live import recorded

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("workloads")]


def test_a_snapshot_has_the_view_of_pd_and_the_series(standin, tmp_path):
    spec = make_spec("payments", {"accounts": 200, "regions": 2}, cluster=standin.url, client="client-go", time_limit=6)
    last = recorded(spec, tmp_path)[0][-1]
    assert last.pd == standin.url.removeprefix("pd://").split(",")
    assert {(node.role, node.ours, node.pd_view) for node in last.nodes} == {("pd", "", "leader"), ("kv", "", "Up")}
    assert [bool(region.id and region.leader and "+" in region.writes) for region in last.regions] == [True, True]
    assert "busy" in {series.measure for series in last.series}
