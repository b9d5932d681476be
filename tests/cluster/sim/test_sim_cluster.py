"""The simulated cluster as a whole: starting, capabilities, and refused options."""

import json

import pytest

from quorumquake.cluster.api import INJECTIONS, Node
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from tests.cluster.sim.clients import write


@pytest.mark.parametrize("nodes", [3, 7])
def test_each_region_gets_a_leader_on_another_server(nodes):
    split_keys = [b"%02d" % i for i in range(1, nodes)]
    cluster = SimCluster(Streams(1), nodes)
    cluster.run(cluster.start(split_keys))
    pds, servers = [Node(f"pd{i}", "pd") for i in (1, 2, 3)], [Node(f"kv{i + 1}", "tikv") for i in range(nodes)]
    assert cluster.nodes == (*pds, *servers)
    leaders = [cluster.faults.region_leader(key) for key in [b"", *split_keys]]
    assert sorted(leaders) == [server.name for server in servers]
    assert cluster.faults.pd_leader() in {"pd1", "pd2", "pd3"}
    assert cluster.clock.now() < 30 * SECOND

    async def write_and_read():
        store = cluster.store("client-0")
        commit_ts = await write(store, dict.fromkeys(split_keys, b"v"))
        return await (await store.snapshot(commit_ts)).scan(b"", b"", 100)

    assert cluster.run(write_and_read()) == [(key, b"v") for key in split_keys]


def test_split_keys_may_be_unordered_repeated_and_empty():
    cluster = SimCluster(Streams(1), 5)
    cluster.run(cluster.start((b"t", b"g", b"n", b"g", b"")))
    assert [cluster.faults.region(key).start for key in (b"a", b"g", b"n", b"t")] == [b"", b"g", b"n", b"t"]


@pytest.mark.parametrize(("nodes", "bugs"), [(2, ()), (3, ("no-such-bug",))])
def test_too_few_nodes_and_unknown_bugs_are_refused(nodes, bugs):
    with pytest.raises(UsageError):
        SimCluster(Streams(1), nodes, frozenset(bugs))


def test_the_description_is_json_and_contains_the_seed():
    described = SimCluster(Streams(77), 3).describe()
    assert json.loads(json.dumps(described)) == described
    assert described["seed"] == 77


def test_unsupported_faults_are_refused_with_the_reason():
    cluster = SimCluster(Streams(1), 3)
    capabilities = cluster.capabilities()
    unsupported = [name for name in INJECTIONS if not capabilities[name].available]
    assert ("stop" in unsupported, "kill" in unsupported) == (True, False)
    for name in unsupported:
        with pytest.raises(UsageError, match=capabilities[name].reason):
            cluster.run(getattr(cluster.faults, name)("kv1"))
