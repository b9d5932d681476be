"""A command of the user as real processes: how it ends, who runs it, and what stays of its output."""

import asyncio
import signal
import subprocess
import sys

import pytest

from quorumquake.harness.program import process
from quorumquake.harness.program.process import run_command
from quorumquake.harness.program.supervisor import HEAD_BYTES, TAIL_LINES
from quorumquake.harness.system.aio import until_true
from tests.support.needs import need_root
from tests.support.processes import ends_within

pytestmark = pytest.mark.long

# It ignores SIGTERM, and so does its child.
STUBBORN = "trap '' TERM; sleep 600 & echo $! $$; wait"


@pytest.fixture
def log(tmp_path):
    return tmp_path / "program" / "load.log"


def ran(command, log, why_end=lambda: None, **variables):
    return asyncio.run(run_command(command, variables, log, why_end))


def printed(log):
    return log.read_text().splitlines()[1:] if log.exists() else []


def have_ended(log):
    return all(ends_within(30, int(pid)) for pid in printed(log)[0].split())


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("exit 3", ("exit", 3)),
        ("./no-such-program", ("exit", 127)),
        ("kill -KILL $$", ("signal", signal.SIGKILL)),
        ("kill -KILL 0", ("signal", signal.SIGKILL)),  # the supervisor, too
        ("trap '' TERM; kill 0; cat", ("exit", 0)),  # many scripts clean up like this; there is no input to wait for
    ],
)
def test_the_end_is_reported(command, expected, log):
    assert ran(command, log) == expected


def test_what_a_command_leaves_behind_ends_with_it(log):
    assert ran("sleep 600 & echo $!", log) == ("exit", 0)
    assert have_ended(log)


def test_a_stopped_command_can_print_its_summary(log):
    command = "trap 'echo summary; exit' TERM; echo ready; while :; do sleep 0.05; done"
    assert ran(command, log, lambda: "stopped" if printed(log) else None) == ("stopped", 0)
    assert printed(log)[-1] == "summary"


def test_a_command_that_ignores_its_timeout_is_killed(log, monkeypatch):
    monkeypatch.setattr(process, "GRACE_S", 0.2)
    assert ran(STUBBORN, log, lambda: "timeout" if printed(log) else None) == ("timeout", 0)
    assert have_ended(log)


def test_a_cancelled_caller_leaves_no_process(log):
    async def cancel():
        task = asyncio.create_task(run_command("sleep 600 & echo $! $$; wait", {}, log, lambda: None))
        await until_true(lambda: bool(printed(log)), 60, 0.02)
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(cancel())
    assert have_ended(log)


def test_a_killed_harness_leaves_no_process(log):
    harness = f"""
import asyncio, os, pathlib
from quorumquake.harness.program import process
process.GRACE_S = 0.2
log = pathlib.Path({str(log)!r})
def die():
    if log.exists() and log.read_text().count("\\n") > 1:
        os.kill(os.getpid(), 9)
asyncio.run(process.run_command({STUBBORN!r}, {{}}, log, die))
"""
    assert subprocess.run([sys.executable, "-c", harness], check=False).returncode == -signal.SIGKILL
    assert have_ended(log)


def test_under_sudo_the_caller_runs_the_command(log):
    need_root()
    command = 'echo $(id -u) $(id -G) "$USER" "${SUDO_UID:-none}"'
    assert ran(command, log, SUDO_UID="65534", SUDO_GID="65534") == ("exit", 0)
    assert printed(log) == ["65534 65534 nobody none"]


def test_the_output_has_a_bound_and_keeps_both_ends(log):
    for last in (300_000, 300_001):  # an attempt must not raise the bound
        ran(f"seq {last}; head -c 100000 /dev/zero | tr '\\0' x", log)
    lines = printed(log)
    assert (lines[0], lines[-2], set(lines[-1])) == ("1", "300001", {"x"})
    assert "left out" in lines[-TAIL_LINES - 1]
    assert log.stat().st_size < HEAD_BYTES + 10 * TAIL_LINES + 1000


def test_the_output_has_no_known_credential(log, tmp_path):
    (tmp_path / ".my.cnf").write_text('[client]\nuser = app\npassword = "eighth8"\n')
    command = (
        'PGPASSWORD=first1 echo first1 --token second2 -pthird3 "$MY_API_KEY" fifth5 /where/it/runs root:sixth6@tcp; '
        "echo second2 third3 eighth$((4 + 4)); printf 'secret=%s\\n' $((7000 + 777))"
    )
    variables = {"MY_API_KEY": "fourth4", "DATABASE": "mysql://app:fifth5@db/pay", "PWD": "/where/it/runs"}
    assert ran(command, log, HOME=str(tmp_path), **variables) == ("exit", 0)
    text = log.read_text()
    assert [
        word
        for word in ("first1", "second2", "third3", "fourth4", "fifth5", "sixth6", "7777", "eighth8")
        if word in text
    ] == []
    assert "/where/it/runs" in text
