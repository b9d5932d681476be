"""A hosts file for a system that has no PD, such as PostgreSQL."""

from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv_on_hosts.cluster import ClusterWithHosts


def test_it_offers_the_watcher_no_lookout(tmp_path):
    path = tmp_path / "hosts.toml"
    path.write_text('[faults.idle]\nstart = ":"\nverify = ":"\n')
    assert ClusterWithHosts(ExternalCluster(""), read_hosts(path), path).facilities().lookout is None
