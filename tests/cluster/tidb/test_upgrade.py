"""However an upgrade ends, DDL resumes."""

import asyncio
from types import SimpleNamespace

import httpx
import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.facilities import Facilities
from quorumquake.cluster.tidb import upgrade
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.upgrade import NodeUpgrades, Parts
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.nemesis.schedule import Schedule
from tests.nemesis.conftest import KEYS, SPLIT_KEYS, IdleCluster, Nemesis


class Tidb:
    def __init__(self, name):
        self.name, self.host, self.runs = name, SimpleNamespace(address=name), True

    async def order(self, order):
        self.runs = order == "start"


class Tidbs(dict):
    """The servers and their status ports. Like TiDB, they change the state before they answer with an error."""

    url = PLAIN.url

    def __init__(self, count, refused=""):
        super().__init__({name: Tidb(name) for name in ("tidb1", "tidb2")[:count]})
        self.is_paused, self.refused = False, refused
        cluster = SimpleNamespace(servers=self, access=self, pd=None, api=None, leader_moves=None)
        self.upgrades = upgrade.UpgradesWithTidb(cluster, "v2", None)

    def of(self, _role):
        return list(self.values())

    def http_client(self, _timeout_s):
        return httpx.AsyncClient(transport=httpx.MockTransport(self.answer))

    def answer(self, request):
        if not self[request.url.host].runs:
            raise httpx.ConnectError("refused")
        self.is_paused = request.url.path == "/upgrade/start" or self.refused == "/upgrade/finish"
        return httpx.Response(400 if request.url.path == self.refused else 200, text="context deadline exceeded")

    def heal_all(self):
        cluster = IdleCluster()
        cluster.facilities = lambda: Facilities(upgrades=self.upgrades)
        return cluster.run(Nemesis(cluster, Schedule(()), KEYS, SPLIT_KEYS).heal_all())


@pytest.fixture
def step(monkeypatch):
    """Upgrades a server, whose swap ends with a verdict or an exception."""
    monkeypatch.setattr(upgrade, "_ACCEPT_S", 0.0)

    def carry_out(tidbs, name, end):
        async def swap(self, node):
            await self._hand_over(tidbs[node], Parts())
            tidbs[node].runs = end is True
            if not isinstance(end, bool):
                raise end
            return Evidence(end, {})

        monkeypatch.setattr(NodeUpgrades, "upgrade", swap)
        return asyncio.run(tidbs.upgrades.upgrade(name))

    return carry_out


@pytest.mark.parametrize(
    ("name", "serves", "is_paused"), [("tidb1", True, True), ("tidb1", False, False), ("tidb2", True, False)]
)
def test_ddl_resumes_after_the_last_step_or_else_with_the_healing(step, name, serves, is_paused):
    step(tidbs := Tidbs(2), name, serves)
    assert tidbs.is_paused == is_paused
    assert tidbs.heal_all().evidence.verified
    assert not tidbs.is_paused


@pytest.mark.parametrize(("refused", "error"), [("", asyncio.CancelledError), ("/upgrade/start", EnvironmentFailure)])
def test_ddl_resumes_after_a_step_of_the_only_server_was_cut_short(step, refused, error):
    tidbs = Tidbs(1, refused)
    with pytest.raises(error):
        step(tidbs, "tidb1", asyncio.CancelledError)
    assert tidbs.is_paused
    assert not tidbs.heal_all().failures
    assert not tidbs.is_paused


def test_a_pause_that_stays_fails_the_step_and_the_healing(step):
    tidbs = Tidbs(1, "/upgrade/finish")
    assert not step(tidbs, "tidb1", True).verified
    [failure] = tidbs.heal_all().failures
    assert "/upgrade/finish" in failure
