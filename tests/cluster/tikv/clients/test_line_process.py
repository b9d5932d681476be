"""What the callers of ``LineProcess`` make of a scripted process that fails. The sender has ``test_sender.py``."""

import asyncio
import os
import sys

import pytest

from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.clients.client_go import mvcc, numbered_calls
from quorumquake.cluster.tikv.clients.client_go.fuzz import interpreter
from quorumquake.cluster.tikv.clients.client_go.line_process import NoReply
from quorumquake.cluster.tikv.clients.client_go.stalls import ProbeReply
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until_true
from tests.support.programs import program_of

HANG = "time.sleep(600)"
PROGRAM = program_of("1 put a")


@pytest.fixture
def script(tmp_path):
    """Return a function that writes a program, which reads a line and then runs some code. None may outlive a test."""
    path = tmp_path / "client"

    def write(code):
        path.write_text(f"#!{sys.executable} -S\nimport sys, time\ninput()\n{code}\n")
        path.chmod(0o755)
        return path

    async def start(*words, real=asyncio.create_subprocess_exec, **options):
        started.append(await real(*words, **options))
        return started[-1]

    started = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "create_subprocess_exec", start)
        yield write
    assert started
    for child in started:
        with pytest.raises(ProcessLookupError):
            os.kill(child.pid, 0)


def with_interpreters(path, use):
    async def main():
        try:
            await use(lanes)
        finally:
            await lanes.close()

    lanes = interpreter.Interpreters(path, "qq/", 1, own_cluster=False)
    lanes.connect(["127.0.0.1:1"], PLAIN, path.with_name("log"))
    asyncio.run(main())
    return lanes


def run_programs(path, count=1):
    return with_interpreters(path, lambda lanes: lanes.run([PROGRAM] * count, lambda: False))


@pytest.mark.parametrize(
    ("code", "has_crashed"), [("", False), ("sys.exit(2)", True), ("print('[{', end=''); sys.exit(2)", True)]
)
def test_only_an_exit_code_makes_the_end_of_an_interpreter_a_crash(script, tmp_path, code, has_crashed):
    lanes = run_programs(script(code), 2)
    assert (lanes.has_crashed, lanes.errors) == (has_crashed, {"client-go has ended; see log": 2})
    assert (tmp_path / "log").read_text().count('"put"') == 2


def test_a_hanging_interpreter_is_replaced_and_has_not_crashed(script, monkeypatch):
    monkeypatch.setattr(interpreter, "PROGRAM_S", 0.01)
    lanes = run_programs(script(HANG), 2)
    assert (lanes.has_crashed, lanes.errors) == (False, {"the program did not end in time": 2})


def test_an_aborted_interpreter_has_not_crashed(script):
    async def use(lanes):
        running = asyncio.create_task(lanes.run([PROGRAM], lambda: False))
        while not running.done():
            await asyncio.sleep(0.01)
            lanes.abort()

    lanes = with_interpreters(script(HANG), use)
    assert (lanes.has_crashed, lanes.errors) == (False, {"the program was aborted": 1})


def test_a_malformed_reply_is_no_crash_of_the_library(script):
    with pytest.raises(NoReply, match="malformed"):
        run_programs(script(f"print('nonsense', flush=True); {HANG}"))


@pytest.fixture
def read(script, monkeypatch):
    def begin(code, **limits):
        monkeypatch.setattr(mvcc, "build_program", lambda: script(code))
        return mvcc.read_records(["127.0.0.1:1"], PLAIN, mvcc.RecordsQuery([], **limits))

    return begin


def test_records_may_be_a_long_line(read):
    code = """print('{"safe_point": 7' + ' ' * 20_000_000 + '}')"""
    assert asyncio.run(read(code)).safe_point == 7


@pytest.mark.parametrize(
    ("code", "step_ms", "message"),
    [("sys.exit('noise\\nno PD')", 8000, "^no PD$"), ("sys.exit(3)", 8000, "code 3"), (HANG, 5, "within 0.02 s")],
)
def test_missing_records_have_a_reason(read, code, step_ms, message):
    with pytest.raises(EnvironmentFailure, match=message):
        asyncio.run(read(code, step_ms=step_ms))


def test_a_cancelled_reading_ends_its_process(read, tmp_path):
    async def main():
        reading = asyncio.create_task(read(f"open('{tmp_path}/asked', 'w'); {HANG}"))
        assert await until_true((tmp_path / "asked").exists, 60, 0.005)
        reading.cancel()
        with pytest.raises(asyncio.CancelledError):
            await reading

    asyncio.run(main())


def test_numbered_calls_go_on_after_a_timeout(script, monkeypatch):
    async def main(path):
        monkeypatch.setattr(numbered_calls, "build_program", lambda: path)
        async with numbered_calls.numbered_calls("it", "--stalls", ProbeReply, ["127.0.0.1:1"], PLAIN, None) as calls:
            with monkeypatch.context() as patch:
                patch.setattr(numbered_calls, "_GRACE_S", 0)
                with pytest.raises(EnvironmentFailure, match="not answered"):
                    await calls.ask("ping", 0.01)
            assert (await calls.ask("ping", 60)).id == 2

    code = """input()\nfor n in 1, 2: print('{"outcome": "served", "id": %d}' % n, flush=True)\n"""
    asyncio.run(main(script(code + HANG)))
