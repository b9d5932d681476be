"""Chooses the clusters and clients of each test.

The simulated cluster always, the stand-in with each client library in long tests, a real cluster by an option.
PostgreSQL and MariaDB unless the test is marked ``tikv_only``.
"""

import asyncio

import pytest

from quorumquake.cluster.tikv.pd_api import PdApi, parse_pd_url
from tests.contract.worlds import ClientWorld, SimWorld, SqlWorld, StandInWorld
from tests.sql.servers import SERVERS

CLIENTS = ("tikv-client", "client-go")
STAND_INS = {"world": "standin", "world_of_three": "standin_of_three"}


def pytest_generate_tests(metafunc):
    for fixture in STAND_INS.keys() & set(metafunc.fixturenames):
        long = [pytest.mark.servers, pytest.mark.xdist_group("standin")]
        worlds = [("sim", "")]
        worlds += [pytest.param(("standin", "tikv-client"), marks=[*long, pytest.mark.tikv_client])]
        worlds += [pytest.param(("standin", "client-go"), marks=long)]
        if not metafunc.definition.get_closest_marker("tikv_only"):
            worlds += [pytest.param(("sql", kind), marks=pytest.mark.servers) for kind in SERVERS]
        if metafunc.config.getoption("--contract-cluster"):
            worlds += [("real", client) for client in CLIENTS]
        metafunc.parametrize(fixture, worlds, indirect=True, ids=lambda world: "-".join(filter(None, world)))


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
def world_of_three(request):
    """A cluster of several stores, with three replicas of each region."""
    if request.param[0] == "real" and (stores := asyncio.run(count_stores(request))) < 2:
        pytest.skip(f"this test moves leaders between stores, and the cluster has {stores}")
    return _world(request)


async def count_stores(request):
    api = PdApi(parse_pd_url(request.config.getoption("--contract-cluster")))
    try:
        return sum(store.state == "Up" for store in await api.stores())
    finally:
        await api.close()
