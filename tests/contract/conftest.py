"""Chooses the clusters and clients of each test.

The simulated cluster always, the stand-in with each client library in long tests, a real cluster by an option.
PostgreSQL and MariaDB unless the test is marked ``tikv_only``.
"""

import pytest

from tests.contract.worlds import ClientWorld, SimWorld, SqlWorld, StandInWorld
from tests.support.beds import SQL
from tests.support.sql.servers import SERVERS

CLIENTS = ("tikv-client", "client-go")
STAND_INS = {"world": "standin", "world_of_three": "shared_standin_of_three"}


def pytest_generate_tests(metafunc):
    if "world_with_modes" in metafunc.fixturenames:
        worlds = [("sim", ""), *[("real", "client-go")] * bool(metafunc.config.getoption("--contract-cluster"))]
        metafunc.parametrize("world_with_modes", worlds, indirect=True, ids=_name)
    if "patient_world" in metafunc.fixturenames:
        real = [("real", client) for client in CLIENTS if metafunc.config.getoption("--contract-cluster")]
        metafunc.parametrize("patient_world", [("sim", ""), *real], indirect=True, ids=_name)
    for fixture in STAND_INS.keys() & set(metafunc.fixturenames):
        long = [pytest.mark.servers, pytest.mark.xdist_group("standin")]
        worlds = [("sim", "")]
        worlds += [pytest.param(("standin", "tikv-client"), marks=[*long, pytest.mark.tikv_client])]
        worlds += [pytest.param(("standin", "client-go"), marks=long)]
        if not metafunc.definition.get_closest_marker("tikv_only"):
            worlds += [pytest.param(("sql", kind), marks=[SQL, pytest.mark.xdist_group("sql")]) for kind in SERVERS]
        if metafunc.config.getoption("--contract-cluster"):
            worlds += [("real", client) for client in CLIENTS]
        metafunc.parametrize(fixture, worlds, indirect=True, ids=_name)


def pytest_collection_modifyitems(items):
    """The simulation has no pipelined commits, and nothing would enable them."""
    items[:] = [item for item in items if not _is_simulated_pipeline(item)]


def _is_simulated_pipeline(item):
    given = item.callspec.params if hasattr(item, "callspec") else {}
    return given.get("world_with_modes") == ("sim", "") and given["commit"] == "pipelined"


def _name(world):
    return "-".join(filter(None, world))


def _world(request):
    cluster, client = request.param
    if cluster == "sim":
        return SimWorld()
    if cluster == "sql":
        return SqlWorld(request.getfixturevalue(client).url)
    if cluster == "real":
        return ClientWorld(request.config.getoption("--contract-cluster"), client)
    return StandInWorld(request.getfixturevalue(STAND_INS[request.fixturename]), client)


@pytest.fixture
def world(request):
    """A cluster of at least one store."""
    return _world(request)


@pytest.fixture
def patient_world(request):
    """The same for a test that takes half a minute of real time, and so leaves out the stand-in."""
    return _world(request)


@pytest.fixture
def world_of_three(request):
    """A cluster of several stores, with three replicas of each region."""
    return _world_of_three(request, "moves leaders between stores")


@pytest.fixture
def world_with_modes(request):
    """The same with a client that has all ways to commit and to read."""
    return _world_of_three(request, "needs followers on other stores")


def _world_of_three(request, what):
    found = _world(request)
    if request.param[0] == "real" and (stores := len(found.store_versions())) < 2:
        pytest.skip(f"this test {what}, and the cluster has {stores}")
    return found
