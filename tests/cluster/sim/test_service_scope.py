"""The simulation describes a request to the application as uvicorn does."""

import asyncio
import socket

import pytest
import uvicorn
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.http.service import RemoteService, Request
from quorumquake.cluster.sim.service import Exchange
from quorumquake.harness.core.time import RealClock
from tests.support.properties import examples

LETTERS = "aZ0 -._~!$&'()*+,;=:@%/?#\"<>[]^`{|}\\üß中🎄"
PARTS = st.text(LETTERS, max_size=8) | st.sampled_from(["%20", "%2F", "%zz", "%c3%bc", "..", ".", "//", "?a=b&c"])
PATHS = st.lists(PARTS, max_size=4).map(lambda parts: "/x" + "".join(parts))
HEADERS = st.dictionaries(st.sampled_from(["Key", "key", "X-From", "Accept"]), st.text("aZë中", min_size=1))
BODIES = st.none() | st.dictionaries(st.text(max_size=3), st.integers() | st.text(max_size=5), max_size=3)


async def messages(receive):
    """Return the messages of a request up to the end of its body, as one."""
    parts, more = [], True
    while more:
        message = await receive()
        assert message["type"] == "http.request"
        parts.append(message["body"])
        more = message.get("more_body", False)
    return b"".join(parts)


class Seen:
    """An application that keeps what it got."""

    async def __call__(self, scope, receive, send):
        self.scope, self.body = dict(scope), await messages(receive)
        await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"2")]})
        await send({"type": "http.response.body", "body": b"ok"})


@pytest.fixture
def served():
    """Run uvicorn on a port of its own. Yield its event loop, the application and a connection."""
    app = Seen()
    server = uvicorn.Server(uvicorn.Config(app, log_level="error", lifespan="off"))
    with asyncio.Runner() as runner, socket.create_server(("127.0.0.1", 0)) as listener:
        loop = runner.get_loop()
        serving = loop.create_task(server.serve(sockets=[listener]))
        connection = RemoteService(f"http://127.0.0.1:{listener.getsockname()[1]}", RealClock()).connect("")
        yield runner, app, connection
        runner.run(connection.close())
        server.should_exit = True
        loop.run_until_complete(serving)


@pytest.mark.long
def test_the_scope_of_a_request_is_that_of_uvicorn(served):
    runner, app, connection = served

    async def simulated(request):
        exchange = Exchange(request, asyncio.get_running_loop().create_future())
        return exchange.scope({}), await messages(exchange.receive)

    @settings(max_examples=examples(150), deadline=None, derandomize=True, database=None)
    @given(st.sampled_from(["GET", "POST", "PUT", "DELETE"]), PATHS, HEADERS, BODIES)
    def compare(method, path, headers, body):
        request = Request(method, path, headers, body)
        assert runner.run(connection.send(request)).status == 200
        scope, content = runner.run(simulated(request))
        assert content == app.body
        assert scope.keys() == app.scope.keys()
        for name in scope.keys() - {"headers", "client", "server"}:
            assert scope[name] == app.scope[name], name
        ours, theirs = ([each for each in of["headers"] if each[0] != b"host"] for of in (scope, app.scope))
        assert ours == theirs
        assert list(map(type, scope["client"] + scope["server"])) == [str, int] * 2

    compare()
