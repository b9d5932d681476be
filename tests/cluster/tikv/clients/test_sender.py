"""The Python side of the sender, against a scripted process; and the standalone program of a finding."""

import asyncio
import shutil
import subprocess
import sys

import pytest

from quorumquake.cluster.tikv.clients.client_go.fuzz import sender
from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import Abandoned, Sender, standalone_source
from quorumquake.harness.records.fuzz.requests import HIGHEST, Ask, Sent
from quorumquake.harness.system.go_program import GO_SOURCES
from tests.support.needs import GO_ENVIRONMENT, need_go

SCRIPT = """
import json, sys
for count, line in enumerate(sys.stdin):
    asked = json.loads(line)
    if asked["call"] == "die":
        sys.exit("last words")
    if asked["call"] != "hang":
        lane = asked.pop("lane")
        print(json.dumps([lane, "a reason" if asked["call"] == "refuse" else asked | {"count": count}]), flush=True)
"""
SENT = [
    Sent("begin", {}, {}),
    Sent("KvGet", {"key": "c", "version": HIGHEST}, {"error": {"abort": "a `quoted`\ntext"}}, at="c"),
    Sent("KvGet", {"key": "a", "version": 5}, {"value": "harmless"}),
]
OTHER = [Sent(sent.call, sent.request, {"value": f"other {i}"}) for i, sent in enumerate(SENT)]


@pytest.fixture
def run(tmp_path):
    """Return a function that runs a coroutine function with a sender."""

    async def with_sender(use):
        scripted = Sender([sys.executable, "-S", "-c", SCRIPT], None, tmp_path / "sender.log")
        try:
            await use(scripted)
        finally:
            await scripted.close()

    return lambda use: asyncio.run(with_sender(use))


async def earlier_requests(scripted):
    return (await scripted.ask("1", Ask("KvGet", {})))["count"]


def test_a_reason_abandons_the_program_and_keeps_the_process(run):
    async def use(scripted):
        with pytest.raises(Abandoned, match="a reason"):
            await scripted.ask("1", Ask("refuse", {}))
        answer = await scripted.ask("1", Ask("KvGet", {"version": HIGHEST}, "c"))
        assert answer == {"call": "KvGet", "request": {"version": HIGHEST}, "at": "c", "count": 1}

    run(use)


def test_the_lanes_share_one_process_and_all_learn_of_its_end(run):
    async def use(scripted):
        asks = (scripted.ask(call, Ask(call, {})) for call in ("hang", "KvGet", "die"))
        hung, read, died = await asyncio.gather(*asks, return_exceptions=True)
        assert (type(hung), read["call"], read["count"], type(died)) == (Abandoned, "KvGet", 1, Abandoned)

    run(use)


def test_a_dead_process_is_replaced(run, tmp_path):
    async def use(scripted):
        with pytest.raises(Abandoned, match=r"sender\.log"):
            await scripted.ask("1", Ask("die", {}))
        assert await earlier_requests(scripted) == 0

    run(use)
    assert "last words" in (tmp_path / "sender.log").read_text()


def test_a_silent_process_is_replaced(run, monkeypatch):
    async def use(scripted):
        with monkeypatch.context() as patch:
            patch.setattr(sender, "ANSWER_S", 0.01)
            with pytest.raises(Abandoned, match="in time"):
                await scripted.ask("1", Ask("hang", {}))
        assert await earlier_requests(scripted) == 0

    run(use)


@pytest.mark.parametrize("error", [Abandoned, asyncio.CancelledError])
def test_an_aborted_or_cancelled_request_leaves_no_answer_behind(run, error):
    async def use(scripted):
        await earlier_requests(scripted)
        hanging = asyncio.create_task(scripted.ask("1", Ask("hang", {})))
        await asyncio.sleep(0)
        (scripted.abort if error is Abandoned else hanging.cancel)()
        with pytest.raises(error):
            await hanging
        assert await earlier_requests(scripted) == 0

    run(use)


def test_a_finding_has_only_the_wrong_answers_and_those_of_the_other_build():
    source = standalone_source(SENT, [1], "A read fails.", keyspace="DEFAULT", other=OTHER)
    assert source.startswith("// A read fails.")
    assert all(part in source for part in ('"at": "c"', "quoted", "other 1", '"DEFAULT"', "kvproto@v0."))
    assert not any(part in source for part in ('"harmless"', "other 2", "quorumquake.invalid"))


@pytest.mark.long
@pytest.mark.parametrize("wrong", [[], [1, 2]])
def test_a_finding_passes_gofmt_and_go_vet(tmp_path, wrong):
    def go(*words):
        done = subprocess.run(
            [need_go(), *words], cwd=tmp_path, env=GO_ENVIRONMENT, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    for name in ("go.mod", "go.sum"):
        shutil.copy(GO_SOURCES / name, tmp_path)
    (tmp_path / "main.go").write_text(standalone_source(SENT, wrong, "A read fails.", other=OTHER))
    assert go("fmt", "main.go") == ""
    assert go("vet", "main.go") == ""
