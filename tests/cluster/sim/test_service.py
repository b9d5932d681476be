"""A service in the simulation: what it sees of the machine, how requests end, and what a crash takes away."""

import asyncio
import json
import random
import time

import anyio.to_thread
import pytest

from quorumquake.cluster.http.service import NoAnswer, Request
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.service import SimService
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Streams

PATH = "tests.cluster.sim.services"


def run(test, app="app", seed=1):
    """Run ``test`` with a function that sends requests, and with the service."""
    cluster = SimCluster(Streams(seed).below("cluster"))
    service = SimService(f"{PATH}:{app}", cluster, Streams(seed).below("service"))

    async def main():
        await cluster.start([])
        try:
            await service.start()
            connection = service.connect("client")

            async def ask(method, path, body=None):
                answer = await connection.send(Request(method, path, {}, body))
                return json.loads(answer.body) if answer.status == 200 else answer.status

            return await test(ask, service)
        finally:
            await service.stop()
            await cluster.stop()

    return cluster.run(main())


@pytest.mark.long
def test_time_and_randomness_follow_from_the_seed():
    async def machine(ask, _):
        return await ask("GET", "/machine")

    state = random.getstate()
    first, again, other = run(machine), run(machine), run(machine, seed=2)
    assert first == again
    assert first["passed"][0] == 1.5
    assert first["clocks"][0].startswith("2026-01-01T00:00:0")
    assert not set(first["random"]) & set(other["random"])
    assert random.getstate() == state


@pytest.mark.long
def test_the_harness_keeps_the_real_clock():
    async def compare(ask, _):
        began = time.monotonic()
        await ask("POST", "/slow/3600")
        return time.monotonic() - began, time.time()

    before = time.time()
    passed, now = run(compare)
    assert passed < 3600
    assert before <= now <= time.time()


@pytest.mark.long
def test_a_handler_goes_on_after_its_client_gave_up():
    async def give_up(ask, _):
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(1):
                await ask("POST", "/slow/2")
        before = await ask("GET", "/events")
        await asyncio.sleep(2)
        return before, await ask("GET", "/events")

    assert run(give_up) == (["started", "began"], ["started", "began", "ended"])


def test_the_response_does_not_wait_for_background_tasks():
    async def accepted(ask, _):
        return await ask("POST", "/background"), await ask("GET", "/events")

    assert run(accepted) == ("accepted", ["started", "began"])


def test_a_crash_takes_the_memory_and_open_requests_but_not_what_was_committed():
    async def crash(ask, service):
        assert await ask("POST", "/write/a")
        waiting = asyncio.create_task(ask("POST", "/slow/60"))
        await asyncio.sleep(1)
        evidence = await service.kill()
        assert evidence.verified
        assert evidence.measured["lost_requests"] == 1
        with pytest.raises(NoAnswer) as broken:
            await waiting
        with pytest.raises(NoAnswer) as refused:
            await ask("GET", "/events")
        assert (broken.value.definite, refused.value.definite) == (False, True)
        await asyncio.sleep(2)
        return await ask("GET", "/events"), await ask("GET", "/write/a")

    assert run(crash) == (["started"], "written")


def test_an_unhandled_exception_is_an_error_500_and_logged():
    async def broken(ask, service):
        return await ask("GET", "/broken"), await ask("GET", "/events"), service.log()

    status, events, log = run(broken)
    assert (status, events) == (500, ["started"])
    assert "ZeroDivisionError: a mistake in the handler" in log


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("/in-a-thread", "starts a thread.*async def"),
        ("/thread", "starts a thread"),
        ("/connection", "opens a connection"),
        ("/sleep", "calls time.sleep.*use asyncio.sleep"),
    ],
)
def test_what_cannot_be_simulated_ends_the_run_with_a_sentence(path, reason):
    async def ask_for(ask, _):
        return await ask("GET", path)

    with pytest.raises(UsageError, match=reason):
        run(ask_for)


def test_a_handler_is_refused_also_if_an_idle_thread_could_run_it():
    async def ask_for(ask, _):
        async with asyncio.timeout(1):
            return await ask("GET", "/in-a-thread")

    asyncio.run(anyio.to_thread.run_sync(int))  # anyio keeps this thread for the next call
    with pytest.raises(UsageError, match="starts a thread"):
        run(ask_for)


def test_a_function_that_is_sent_to_a_thread_runs_at_once():
    async def compute(ask, _):
        return await ask("GET", "/to-thread")

    assert run(compute) == 3


def test_an_application_without_a_framework():
    async def echo(ask, _):
        return await ask("PUT", "/here?x=1", {"a": 1})

    assert run(echo, "plain") == {"path": "/here", "body": '{"a":1}'}


@pytest.mark.parametrize(
    ("app", "reason"),
    [("fails", "does not start: RuntimeError: no configuration"), ("missing", "no attribute 'missing'")],
)
def test_an_application_that_does_not_start(app, reason):
    async def nothing(*_):
        raise AssertionError

    with pytest.raises(UsageError, match=reason):
        run(nothing, app)
