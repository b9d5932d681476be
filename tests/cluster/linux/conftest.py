"""Fixtures for changes of processes and of network namespaces of this machine."""

import asyncio
import functools

import pytest

from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.netns import try_commands
from quorumquake.cluster.linux.network import NodeNetworks
from tests.cluster.linux.clock_child import Child
from tests.cluster.linux.namespaces import NetworkLab, require
from tests.support.clockprobe.programs import built
from tests.support.needs import missing, need_root


@pytest.fixture(scope="session")
def _clocks_work():
    """Skip the test if clocks of processes cannot be changed."""
    need_root()
    capability = ProcessClocks().capability()
    if not capability.available:
        missing(f"faults of clocks: {capability.reason}")


@pytest.fixture
def child(_clocks_work):
    """A process that reports its clocks."""
    started = Child()
    yield started
    started.end()


@pytest.fixture(scope="session")
def programs(tmp_path_factory, _clocks_work):
    """Return the path of the probe in a language, which is built once."""
    folder = tmp_path_factory.mktemp("clockprobe")
    return functools.cache(lambda language: built(language, folder))


@pytest.fixture(scope="module")
def shared_lab():
    """Five nodes in network namespaces, without Docker."""
    require("iptables", "tc", "ip")
    lab = NetworkLab(5)
    yield lab
    lab.close()


@pytest.fixture
def lab(shared_lab):
    """Five nodes without faults."""
    yield shared_lab
    asyncio.run(NodeNetworks(lambda: shared_lab.nodes, try_commands).clear())
