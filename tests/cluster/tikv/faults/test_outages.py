"""What an outage asks of PD, which is a mock here."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, call

from quorumquake.cluster.tikv.faults.outages import TikvOutages
from quorumquake.cluster.tikv.pd.api import PdApi, PdError, Preloaded
from quorumquake.cluster.tikv_in_docker.dry_run import AssumedDockerCluster
from quorumquake.harness.run.plan import make_spec
from tests.cluster.virtual_time import in_virtual_time


def cluster_with_mock():
    options = make_spec("bank", cluster="docker", client="client-go", nemesis="none").docker
    cluster = AssumedDockerCluster(options, "client-go", ())
    cluster.api = AsyncMock(PdApi)
    return cluster


def test_pd_gives_a_store_up_only_while_it_is_retired():
    cluster = cluster_with_mock()
    api = cluster.api
    api.schedule_setting.return_value = "30m0s"
    api.stores.return_value = [SimpleNamespace(id=1, address=cluster.servers["kv1"].host_port)]
    old, new = SimpleNamespace(stores=(1, 2, 3)), SimpleNamespace(stores=(2, 3, 4))
    api.regions.side_effect = [[old, old, new], [old, new, new], [new, new, new]]
    api.preloaded.side_effect = [Preloaded(replicas={1: left, 2: 9}) for left in (5, 1, 0)]
    outages = TikvOutages(cluster, AsyncMock())
    in_virtual_time(outages.retire("kv1"))
    assert in_virtual_time(outages.readmit("kv1")).measured == {"replicas_replaced": 7, "replicas_left": 0}
    assert in_virtual_time(outages.readmit("kv1")).verified
    assert api.change_setting.await_args_list == [
        call("max-store-down-time", duration) for duration in ("25s", "30m0s")
    ]


def test_a_member_is_removed_after_the_election_and_loses_its_data_once():
    cluster = cluster_with_mock()
    cluster.api.member_names.side_effect = [PdError("no leader"), ["pd1", "pd2"], ["pd2"], ["pd2"]]
    renew = AsyncMock()
    outages = TikvOutages(cluster, renew)
    for step in (outages.retire, outages.readmit, outages.readmit):
        assert in_virtual_time(step("pd1")).verified
    cluster.api.remove_member.assert_awaited_once_with("pd1")
    renew.assert_awaited_once_with("pd1")
    assert cluster.layout.joining_command("pd1")[-1] == "--join=http://{1},http://{2}".format(*cluster.pd_addresses)
