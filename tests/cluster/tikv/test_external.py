"""External clusters: no cluster at the address, a missing client library, and refused faults."""

import asyncio
import inspect
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumquake.cluster.api import ASPECTS, INJECTIONS, KILL_CLIENT, Cluster, Faults, Store
from quorumquake.cluster.tikv.external import REASON, ExternalCluster
from quorumquake.harness.core.errors import ExitCode, UsageError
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


def run_bank(url: str, folder: Path) -> list[str]:
    """Run the bank, which must blame the environment; return its messages."""
    done = quorumquake("run", "bank", "--client", "tikv-client", "--cluster", url, "--out", folder)
    assert done.returncode == ExitCode.ENVIRONMENT, done.stderr
    return [line for line in done.stderr.splitlines() if line.startswith("quorumquake: ")]


@pytest.mark.long
@pytest.mark.tikv_client
def test_a_wrong_address_is_an_environment_failure_with_one_message(dead_port, tmp_path):
    said = run_bank(f"pd://127.0.0.1:{dead_port}", tmp_path)
    assert len(said) == 1
    assert said[0].startswith(f"quorumquake: no PD answers at 127.0.0.1:{dead_port} ")
    assert ".rs" not in said[0]
    assert not list(tmp_path.glob("bank/*/history.jsonl"))


@pytest.mark.long
@pytest.mark.tikv_client
def test_a_frozen_pd_causes_a_timeout(silent_port, tmp_path):
    said = run_bank(f"pd://127.0.0.1:{silent_port}", tmp_path)  # the client itself would wait forever
    assert f"127.0.0.1:{silent_port} (no response within 8 s)" in said[0]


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
    # All other methods of Faults undo faults, return leaders or serve workloads that need an ability.
    methods = {name for name, member in inspect.getmembers(Faults, inspect.isfunction) if not name.startswith("_")}
    undo = {"heal", "start", "resume", "remove_store"}
    questions = {"look", "leaders", "pd_leader", "region_leader", "region_starts", "lead_from", "incomplete_regions"}
    assert methods - set(INJECTIONS) == undo | questions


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
