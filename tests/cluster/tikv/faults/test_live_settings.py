"""Changes of settings, on a store that imitates TiKV's page /config."""

import asyncio
import json

import httpx
import pytest

from quorumquake.cluster.hosts.cluster import HostCluster
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.faults.live_settings import StoreSettings
from quorumquake.harness.core.errors import EnvironmentFailure

ORIGINAL = {"a": 1, "b": 1}


class Store:
    name, role, address, port = "kv1", "tikv", "127.0.0.1", 0

    def __init__(self):
        self.process, self.values = ServerState("running", 7), dict(ORIGINAL)
        self.refuses, self.loses_answers = "", False
        self._settings = StoreSettings(HostCluster([self]).servers)

    async def state(self):
        return self.process

    def answer(self, request):
        if request.method == "GET":
            return httpx.Response(200, json=self.values)
        assert request.url.params["persist"] == "false"
        if self.refuses in (change := json.loads(request.content)):
            return httpx.Response(500, text="no")
        self.values |= change
        if self.loses_answers:
            raise httpx.ReadTimeout("late")
        return httpx.Response(200)

    def change(self, **settings):
        return asyncio.run(self._settings.change_settings("kv1", settings))


@pytest.fixture
def store(monkeypatch):
    store = Store()
    monkeypatch.setattr(
        Access, "http_client", lambda *_: httpx.AsyncClient(transport=httpx.MockTransport(store.answer))
    )
    return store


def test_unknown_and_refused_settings_do_not_keep_the_others_from_changing(store):
    store.refuses = "a"
    evidence = store.change(a=2, b=2, c=2)
    assert (evidence.verified, evidence.measured) == (True, {"changed": {"b": 2}, "refused": {"a": "no"}})
    assert store.change().verified
    assert store.values == ORIGINAL


def test_a_change_without_an_answer_is_undone(store):
    store.loses_answers = True
    with pytest.raises(EnvironmentFailure):
        store.change(a=2)
    store.loses_answers = False
    assert store.change().measured == {"restored": {"a": 1}}


@pytest.mark.parametrize("pid", [7, 0], ids=["local", "remote"])
def test_a_value_that_stays_is_not_called_undone_until_the_store_ends(store, pid):
    store.process = ServerState("running", pid)
    store.change(a=2)
    store.refuses = "a"
    assert not store.change().verified
    store.process = ServerState("paused", pid)
    with pytest.raises(EnvironmentFailure, match="paused"):
        store.change()
    store.process = ServerState("dead")
    assert store.change().verified


def test_a_fault_that_changes_nothing_does_not_count(store):
    with pytest.raises(EnvironmentFailure, match="no setting has changed"):
        store.change(a=1, c=2)
