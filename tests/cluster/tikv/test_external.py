"""External clusters: no cluster at the address, a missing client library, and refused faults."""

import asyncio
import socket
from collections.abc import Iterator

import pytest

from quorumquake.cluster.api import ASPECTS, INJECTIONS, KILL_CLIENT, Cluster, Store
from quorumquake.cluster.tikv.access_check import probe
from quorumquake.cluster.tikv.clients.client_py import store
from quorumquake.cluster.tikv.external import REASON, ExternalCluster
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from tests.support.forked import quorumquake
from tests.support.ports import free_port


@pytest.fixture
def silent_port() -> Iterator[int]:
    """A port that accepts connections but never answers, like a frozen PD."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


@pytest.fixture
def dead_port() -> int:
    return free_port()


@pytest.mark.long
@pytest.mark.tikv_client
def test_a_wrong_address_is_an_environment_failure_with_one_message(dead_port, tmp_path):
    url = f"pd://127.0.0.1:{dead_port}"
    done = quorumquake("run", "bank", "--client", "tikv-client", "--cluster", url, "--out", tmp_path)
    assert done.returncode == ExitCode.ENVIRONMENT, done.stderr
    said = [line for line in done.stderr.splitlines() if line.startswith("quorumquake: ")]
    assert len(said) == 1
    assert f"127.0.0.1:{dead_port} " in said[0]
    assert ".rs" not in said[0]
    assert not list(tmp_path.glob("bank/*/history.jsonl"))


@pytest.mark.long
@pytest.mark.tikv_client
def test_a_frozen_pd_causes_a_timeout(silent_port, monkeypatch):
    """The library itself would wait forever. A run asks in a client process, whose limit no test can shorten."""
    monkeypatch.setattr(store, "CONNECT_TIMEOUT_S", 0.5)
    addresses = [f"127.0.0.1:{silent_port}"]
    with pytest.raises(EnvironmentFailure, match=rf"{addresses[0]} .* 0\.5 s"):
        asyncio.run(probe(store.TikvStore(addresses), addresses))


def test_all_faults_but_killing_clients_are_refused_with_the_reason():
    cluster = ExternalCluster("pd://127.0.0.1:1")
    capabilities = cluster.capabilities()
    assert capabilities[KILL_CLIENT].available
    for name in (*INJECTIONS, *ASPECTS):
        capability = capabilities[name]
        assert not capability.available
        assert capability.reason == REASON
        if name not in ASPECTS:
            with pytest.raises(UsageError, match=REASON):
                asyncio.run(getattr(cluster.faults, name)("pd1", 1))


def test_an_external_cluster_implements_the_interface():
    cluster: Cluster = ExternalCluster("pd://127.0.0.1:1,127.0.0.1:2")
    client: Store = cluster.store("client-0")

    async def main() -> str:
        await client.close()  # never connected
        await cluster.stop()
        return type(asyncio.get_running_loop()).__module__

    assert cluster.run(main()).startswith("asyncio.")
    description = cluster.describe()
    assert description["pd"] == ["127.0.0.1:1", "127.0.0.1:2"]
    assert REASON in description["note"]


def test_the_description_leaves_out_what_pd_does_not_answer(dead_port):
    cluster = ExternalCluster(f"pd://127.0.0.1:{dead_port}")
    cluster.run(cluster.start(()))
    assert "pd_version" not in cluster.describe()
