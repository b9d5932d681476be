"""Cancelled calls of the Docker engine: the engine completes them, and later calls must wait for that."""

import asyncio
import threading
from types import SimpleNamespace

import docker.errors
import pytest

from quorumquake.cluster.hosts.docker.memory_plan import MemoryPlan
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv_in_docker import cluster as module
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.system.aio import shield
from tests.cluster.virtual_time import in_virtual_time

SLOW_S = 3  # to stop a server


class SlowApi:
    """An engine with one server. Starting a running server has no effect, and stopping it takes time."""

    def __init__(self) -> None:
        self.running = True
        self.exists = True
        self.needs_s = 1  # how long the server would take to end after SIGTERM
        self.exit_code = 0

    def inspect_container(self, _container):
        if not self.exists:
            raise docker.errors.NotFound("no such container")
        return {
            "State": {"Running": self.running, "Paused": False, "Pid": 1, "ExitCode": self.exit_code, "StartedAt": ""}
        }

    def start(self, _container):
        self.running = True

    def stop(self, _container, timeout):
        self.running = False
        self.exit_code = 0 if self.needs_s < timeout else 137


@pytest.fixture
def api():
    return SlowApi()


@pytest.fixture
def engine(api):
    async def call(function, *arguments, **options):
        async def complete():
            await asyncio.sleep(SLOW_S if function.__name__ == "stop" else 0)
            return function(*arguments, **options)

        return await shield(asyncio.create_task(complete()))  # as a thread, it goes on if its caller is cancelled

    return SimpleNamespace(api=api, call=call, close=lambda: None)


@pytest.fixture
def layout():
    options = DockerOptions(pd=1, kv=1, pd_image="pd", kv_image="kv", version="1", subnet="198.18.0.0/24")
    return ClusterLayout.of("orders", options)


@pytest.fixture
def node(engine, layout):
    return DockerCluster(engine, layout, "existing").servers["pd1"]


def test_a_cancelled_stop_does_not_stop_a_server_that_starts_later(node):
    async def main():
        stop = asyncio.create_task(node.order("stop"))
        await asyncio.sleep(1)
        stop.cancel()
        with pytest.raises(asyncio.CancelledError):
            await stop
        assert (await node.order("start")).status == "running"
        await asyncio.sleep(2 * SLOW_S)
        return await node.state()

    assert in_virtual_time(main()).status == "running"


def test_a_call_that_is_cancelled_while_it_waits_has_no_effect(node):
    async def main():
        stop = asyncio.create_task(node.order("stop"))
        await asyncio.sleep(1)
        start = asyncio.create_task(node.order("start"))
        await asyncio.sleep(0.01)
        start.cancel()
        assert (await stop).status == "dead"
        return await node.state()

    assert in_virtual_time(main()).status == "dead"


@pytest.mark.parametrize(("needs_s", "graceful"), [(22, True), (600, False)])
def test_a_stop_waits_for_tikv_and_says_whether_it_was_graceful(api, engine, layout, needs_s, graceful):
    api.needs_s = needs_s
    cluster = DockerCluster(engine, layout, "existing")
    evidence = in_virtual_time(cluster.faults.stop("kv1"))
    assert evidence.verified
    assert evidence.measured["graceful"] is graceful


def test_killing_a_missing_server_is_harmless(api, node):
    api.exists = False
    assert in_virtual_time(node.order("kill")).status == "gone"


def test_a_network_that_is_being_created_during_an_interruption_is_removed(engine, layout, monkeypatch):
    engine.call = asyncio.to_thread
    begun, stopped, there = threading.Event(), threading.Event(), []

    def create_network(_engine, name, *_, **__):
        begun.set()
        stopped.wait(30)
        there.append(name)

    async def nothing(*_):
        return {}

    monkeypatch.setattr(module, "ensure_images", nothing)
    monkeypatch.setattr(MemoryPlan, "prepare", nothing)
    monkeypatch.setattr(module, "create_network", create_network)
    monkeypatch.setattr(module, "remove_cluster", lambda _engine, name: there.remove(name))
    cluster = DockerCluster(engine, layout, "for a run")

    async def main():
        start = asyncio.create_task(cluster.start([]))
        await asyncio.to_thread(begun.wait, 60)
        start.cancel()
        with pytest.raises(asyncio.CancelledError):
            await start
        try:
            await cluster.stop()
        finally:
            stopped.set()

    cluster.run(main())
    assert begun.is_set()
    assert there == []
