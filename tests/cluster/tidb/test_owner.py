"""The DDL owner, as the status ports of TiDB show it."""

import asyncio

import httpx
import pytest

from quorumquake.cluster.tidb import owner
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.harness.core.errors import EnvironmentFailure


class Tidbs(dict):
    """Servers whose address is their name. Each is ``owner``, ``other``, ``frozen``, ``dead``, ``odd`` or ``stuck``."""

    url = PLAIN.url

    def __init__(self, *states):
        self.states = {f"tidb{number}": state for number, state in enumerate(states, start=1)}
        super().__init__({name: f"{name}:10080" for name in self.states})

    def http_client(self, _timeout_s):
        return httpx.AsyncClient(transport=httpx.MockTransport(self.answer))

    async def answer(self, request):
        name = request.url.host
        state = self.states[name]
        if state == "frozen":
            await asyncio.Event().wait()
        if state == "dead":
            raise httpx.ConnectError("refused")
        if state == "odd":
            return httpx.Response(400, text="create session error")
        if request.method == "GET":
            return httpx.Response(200, json={"is_owner": state != "other"})
        if state == "owner" and (heirs := [node for node, other in self.states.items() if other == "other"]):
            self.states |= {name: "other", heirs[0]: "owner"}
        return httpx.Response(400 if state == "other" else 200)


@pytest.fixture(autouse=True)
def _quick_election(monkeypatch):
    monkeypatch.setattr(owner, "_ELECTION_S", 0.01)


@pytest.mark.parametrize(("states", "found"), [(("frozen", "odd", "owner"), "tidb3"), (("dead", "other"), None)])
def test_servers_that_do_not_answer_hide_no_owner(states, found):
    owners = owner.TidbOwners(servers := Tidbs(*states), servers)
    asyncio.run(owners.look())
    assert owners.ddl_owner() == found


@pytest.mark.parametrize(
    ("states", "verified", "after"),
    [(("owner", "other"), True, "tidb2"), (("owner",), True, "tidb1"), (("stuck", "other"), False, "tidb1")],
)
def test_a_resignation_is_verified_by_the_next_owner(states, verified, after):
    evidence = asyncio.run(owner.TidbOwners(servers := Tidbs(*states), servers).resign_owner("tidb1"))
    assert (evidence.verified, evidence.measured["owner_after"]) == (verified, after)


@pytest.mark.parametrize("state", ["other", "dead"])
def test_a_refused_resignation_is_no_fault(state):
    with pytest.raises(EnvironmentFailure, match="tidb1"):
        asyncio.run(owner.TidbOwners(servers := Tidbs(state, "owner"), servers).resign_owner("tidb1"))
