"""The upgrade of one node, on a cluster that is faked: its parts in order, and what an interruption leaves behind."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.hosts.docker.host import DockerHost
from quorumquake.cluster.hosts.servers import Server
from quorumquake.cluster.tikv import upgrade as module
from quorumquake.cluster.tikv.pd import leader_moves
from quorumquake.cluster.tikv.pd.api import MemberInfo, PdRegion, Preloaded, StoreInfo
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv.setup.versions import ProgramVersion
from quorumquake.cluster.tikv.upgrade import NodeUpgrades
from quorumquake.cluster.tikv_in_docker import cluster as tikv_in_docker
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.server_exits import ServerExit
from tests.cluster.virtual_time import in_virtual_time

OPTIONS = DockerOptions(pd=3, kv=3, pd_image="pd", kv_image="kv", version="v1", subnet="10.0.0.0/24")
STORES = ("kv1", "kv2", "kv3")


class FakeCluster:
    """Three members of PD and three stores. Implements what ``NodeUpgrades`` uses of each part of a cluster.

    Attributes:
        calls: what was done to the cluster, in order.
        stuck: the call that never returns.
        refused: the call that fails.
        comes_up: whether new servers serve.
    """

    def __init__(self) -> None:
        self.layout = ClusterLayout.of("fake", OPTIONS)
        self.calls: list[str] = []
        self.stuck = self.refused = ""
        self.is_stuck = asyncio.Event()
        self.comes_up = True
        self.versions = dict.fromkeys(["pd1", "pd2", "pd3", *STORES], "1.0.0")
        self.pd_leader = "pd1"
        self.leaders = [1, 2, 3]  # the store that leads each region
        self.replicas = (1, 2, 3)
        self.evicts = self.balances = self.loads = True  # whether PD moves leaders away, and back; loads the regions
        self.failing: dict[str, ServerExit] = {}
        self.servers = self.pd = self.api = self.exits = self
        self.evicted: list[int] = []
        self.leader_moves = leader_moves.PdLeaderMoves(self, self, self)
        self.upgrades = NodeUpgrades(self, "v2", self.replace)
        self.upgrades.images = {"pd": "pd:v2", "tikv": "kv:v2"}
        self.upgrades.versions = {"pd": ProgramVersion("v2.0.0"), "tikv": ProgramVersion("2.0.0")}

    async def _do(self, call: str) -> Evidence:
        if call == self.refused:
            raise EnvironmentFailure(f"no {call}")
        self.calls.append(call)
        if call == self.stuck:
            self.is_stuck.set()
            await asyncio.sleep(3600)
        return Evidence(verified=True)

    # The nodes.

    def __getitem__(self, name: str):
        spec = next(spec for spec in self.layout.nodes if spec.name == name)

        async def state():
            return SimpleNamespace(status="running" if self.comes_up else "dead")

        async def answers():
            return True

        return SimpleNamespace(name=name, host=spec, host_port=spec.host_port, state=state, answers=answers)

    def of(self, role: str):
        return [spec for spec in self.layout.nodes if spec.role == role]

    def name_at(self, address: str) -> str:
        return next(spec.name for spec in self.layout.nodes if spec.host_port == address)

    async def replace(self, name: str, image: str) -> None:
        await self._do(f"replace {name} {image}")
        if self.comes_up:
            self.versions[name] = "2.0.0"

    # The faults, and the exits.

    async def stop(self, name: str) -> Evidence:
        return await self._do(f"stop {name}")

    async def start(self, name: str) -> Evidence:
        return await self._do(f"start {name}")

    async def transfer_pd_leader(self) -> Evidence:
        self.pd_leader = "pd2"
        return await self._do("resign")

    async def incomplete_regions(self) -> int:
        return 0

    async def look(self) -> None:
        pass

    # PD.

    async def leader(self) -> str:
        return self.pd_leader

    async def members(self) -> list[MemberInfo]:
        return [MemberInfo(name, f"v{self.versions[name]}", healthy=True) for name in ("pd1", "pd2", "pd3")]

    async def stores(self) -> list[StoreInfo]:
        addresses = {spec.name: spec.host_port for spec in self.layout.nodes}
        return [StoreInfo(int(name[2]), addresses[name], self.versions[name], "Up", 3) for name in STORES]

    async def regions(self) -> list[PdRegion]:
        return [PdRegion(at, b"", b"", self.replicas, leader, healthy=True) for at, leader in enumerate(self.leaders)]

    async def preloaded(self) -> Preloaded:
        return Preloaded()

    async def evicted_stores(self) -> list[int]:
        return self.evicted

    async def evict_leaders(self, store_id: int) -> None:
        self.evicted.append(store_id)
        await self._do(f"evict {store_id}")
        self.before = self.leaders
        if self.evicts:
            self.leaders = [2 if leader == store_id else leader for leader in self.leaders]

    async def stop_evicting(self, store_id: int) -> None:
        await self._do(f"stop evicting {store_id}")
        self.evicted.remove(store_id)
        if self.balances and self.calls[-2].startswith("start"):
            asyncio.get_running_loop().call_later(0.05, setattr, self, "leaders", self.before)

    async def has_loaded_regions(self, _address: str) -> bool:
        return self.loads


@pytest.fixture
def cluster():
    return FakeCluster()


def test_a_store_loses_its_leaders_before_it_stops_and_gets_them_back(cluster):
    cluster.leaders = [1, 1, 1, 2]
    evidence = in_virtual_time(cluster.upgrades.upgrade("kv1"))
    assert cluster.calls == ["evict 1", "stop kv1", "replace kv1 kv:v2", "start kv1", "stop evicting 1"]
    assert evidence.verified
    assert evidence.measured | {"seconds": None} == {
        "seconds": None, "image": "kv:v2", "version": "2.0.0",
        "leaders_before": 3, "leaders_left": 0, "leaders_back": 3,
    }  # fmt: skip


@pytest.mark.parametrize(
    ("node", "lacking", "limit", "left"),
    [
        ("kv1", "evicts", "EVICT_S", {"leaders_left": 3}),
        ("kv1", "balances", "UNCHANGED_S", {"leaders_left": 0, "leaders_back": 0}),
        ("pd3", "loads", "LOADED_S", {"unready": "pd3 has not loaded the regions"}),
    ],
)
def test_a_step_says_what_it_waited_for_in_vain(monkeypatch, node, lacking, limit, left):
    cluster = FakeCluster()
    cluster.leaders = [1, 1, 1, 2]
    setattr(cluster, lacking, False)
    monkeypatch.setattr(module if lacking == "loads" else leader_moves, limit, 0.05)
    evidence = in_virtual_time(cluster.upgrades.upgrade(node))
    assert evidence.verified
    assert left.items() <= evidence.measured.items()


def test_a_store_does_not_wait_for_a_leader_that_has_no_other_replica(cluster):
    cluster.replicas, cluster.evicts = (1,), False
    assert in_virtual_time(asyncio.wait_for(cluster.upgrades.upgrade("kv1"), 60)).measured["leaders_left"] == 1


@pytest.mark.parametrize(("node", "before"), [("pd1", ["resign"]), ("pd3", [])])
def test_a_member_of_pd_resigns_before_it_stops(cluster, node, before):
    evidence = in_virtual_time(cluster.upgrades.upgrade(node))
    assert cluster.calls == [*before, f"stop {node}", f"replace {node} pd:v2", f"start {node}"]
    assert evidence.verified


@pytest.mark.parametrize("stuck", ["evict 1", "stop kv1", "replace kv1 kv:v2", "start kv1"])
def test_the_scheduler_is_removed_if_the_run_is_interrupted(cluster, stuck):
    cluster.stuck = stuck

    async def main():
        task = asyncio.create_task(cluster.upgrades.upgrade("kv1"))
        await cluster.is_stuck.wait()
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    in_virtual_time(main())
    assert cluster.calls[-1] == "stop evicting 1"


@pytest.mark.parametrize("refused", ["stop kv1", "replace kv1 kv:v2"])
def test_the_old_server_starts_again_if_it_cannot_be_replaced(cluster, refused):
    cluster.refused = refused
    with pytest.raises(EnvironmentFailure, match=refused):
        in_virtual_time(cluster.upgrades.upgrade("kv1"))
    assert cluster.calls[-2:] == ["start kv1", "stop evicting 1"]


def test_a_server_that_gives_up_is_explained_by_its_log(cluster, monkeypatch):
    monkeypatch.setattr(module, "SERVE_S", 0.05)
    monkeypatch.setattr(module, "LEAST_SERVE_S", 0.05)
    cluster.comes_up = False
    cluster.failing["kv1"] = ServerExit(0, "kv1", 1, "crash", ["[FATAL] no such format"], failed_starts=7)
    evidence = in_virtual_time(cluster.upgrades.upgrade("kv1"))
    assert not evidence.verified
    assert "gives up" in evidence.measured["why"]
    assert (evidence.measured["cause"], evidence.measured["failed_starts"]) == ("crash", 7)
    assert evidence.measured["lines"] == ["[FATAL] no such format"]


@pytest.mark.parametrize(("tags", "expected"), [(("v2", "v1"), "v1"), (("v2", "v2"), "v2")])
def test_a_store_that_joins_is_not_older_than_all_others(monkeypatch, tags, expected):
    async def nothing(*_):
        return Evidence(verified=True)

    monkeypatch.setattr(DockerHost, "create", nothing)
    monkeypatch.setattr(Server, "order", nothing)
    monkeypatch.setattr("quorumquake.cluster.tikv.faults.membership.wait_for_store", nothing)
    cluster = tikv_in_docker.DockerCluster(None, ClusterLayout.of("fake", replace(OPTIONS, kv=2)), "existing")
    for name, tag in zip(("kv1", "kv2"), tags, strict=True):
        cluster.hosts[name].image = f"kv:{tag}"
    in_virtual_time(cluster.faults.add_store("kv3"))
    assert cluster.hosts["kv3"].image == f"kv:{expected}"
