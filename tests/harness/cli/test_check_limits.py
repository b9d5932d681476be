"""``check`` under limits: of time and of memory, interrupted, killed. What was established until then is not lost."""

import json
import os
import random
import signal
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import psutil
import pytest

from quorumquake.harness.cli import history_commands, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.system import subprocess_limits
from quorumquake.harness.system.subprocess_limits import Limits, run_limited
from tests.support.processes import ends_within


def entries_of(rng, key, operations, processes, values, *, first=0):
    """Reads, writes and cas of one key with few values, all at once, each taking effect when it completes."""
    state, running, begun = values[0], {}, 0
    yield "invoke", first, "write", [key, state]
    yield "ok", first, "write", [key, state]
    while begun < operations or running:
        process = first + rng.randrange(processes)
        if process in running:
            f, value = running.pop(process)
            done = True
            if f == "read":
                value = state
            elif f == "write":
                state = value
            elif done := state == value[0]:
                state = value[1]
            yield "ok" if done else "fail", process, f, [key, value]
        elif begun < operations:
            begun += 1
            f = rng.choice(("read", "write", "cas"))
            value = {"read": None, "write": rng.choice(values), "cas": [rng.choice(values), rng.choice(values)]}[f]
            running[process] = f, value
            yield "invoke", process, f, [key, value]


def write(path, entries):
    with path.open("w") as file:
        for index, (type_, process, f, value) in enumerate(entries):
            op = {"index": index, "time": index, "type": type_, "process": process, "f": f, "value": value}
            file.write(json.dumps(op) + "\n")
    return path


def endless_key():
    """A search that was not over after a minute."""
    return entries_of(random.Random(1), 0, 5000, 100, range(20))


@pytest.fixture(scope="module")
def endless(tmp_path_factory):
    return write(tmp_path_factory.mktemp("endless") / "history.jsonl", endless_key())


@pytest.fixture(scope="module")
def broken_behind(tmp_path_factory):
    """The same, and then another key, with repeated values too, of which a stale value was read."""
    entries = list(endless_key())
    for f, value in (("write", 1), ("write", 1), ("write", 2), ("read", 1)):
        entries += [("invoke", 0, f, [1, None if f == "read" else value]), ("ok", 0, f, [1, value])]
    return write(tmp_path_factory.mktemp("broken") / "history.jsonl", entries)


@pytest.fixture(autouse=True)
def patience(monkeypatch):
    """Only the CPU time counts here, however busy the machine is."""
    monkeypatch.setattr(subprocess_limits, "PATIENCE", 10_000)


@pytest.fixture
def stop_after_an_anomaly(monkeypatch):
    """Call it with a reason: the child process ends for that as soon as it has reported an anomaly."""

    def run(ended, limits, work):
        def send_and_stop(send, report):
            send(report)
            if (json.loads(report)["results"] or {}).get("valid") is False:
                signal.raise_signal(signal.SIGPROF)

        child = run_limited(limits, lambda send: work(partial(send_and_stop, send)))
        assert child.ended == "cpu time"
        return child._replace(ended=ended)

    return lambda ended: monkeypatch.setattr(history_commands, "run_limited", partial(run, ended))


def check(capsys, *arguments):
    code = invoke(["check", "--format", "json", *map(str, arguments)])
    return code, json.loads(capsys.readouterr().out)


def start(*arguments):
    program = [sys.executable, "-m", "quorumquake", "check", *map(str, arguments)]
    environment = {**os.environ, "NO_COLOR": "1"}
    return subprocess.Popen(
        program, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environment, start_new_session=True
    )


def child_of(process):
    """The process that judges, once it has begun and its parent waits for it."""
    end = time.monotonic() + 300
    while time.monotonic() < end:
        found = Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split()
        if found and ignores_ctrl_c(found[0]) and psutil.Process(process.pid).status() == psutil.STATUS_SLEEPING:
            return int(found[0])
        time.sleep(0.02)
    raise AssertionError("there is none")


def ignores_ctrl_c(pid):
    """The judge does, from its first moment on."""
    try:
        status = Path(f"/proc/{pid}/status").read_text()
    except FileNotFoundError:
        return False
    ignored = next(line for line in status.splitlines() if line.startswith("SigIgn:"))
    return bool(int(ignored.split()[1], 16) >> (signal.SIGINT - 1) & 1)


# Time.


@pytest.mark.long
def test_after_the_time_limit_the_verdict_is_unknown(capsys, endless):
    code, result = check(capsys, "--check-timeout", "1s", endless)
    assert (code, result["valid"], result["kind"]) == (ExitCode.UNKNOWN, "unknown", "register")
    assert result["models"]["linearizable"] == "unknown"
    said = [*result["warnings"], *(verdict["note"] for verdict in result["verdicts"])]
    assert any("in time" in each or "stopped after 1 s of CPU time" in each for each in said)
    assert "error" not in result


@pytest.mark.long
def test_a_long_search_does_not_hide_anomalies_of_other_keys(capsys, broken_behind):
    code, result = check(capsys, "--check-timeout", "2s", broken_behind)
    assert (code, result["valid"]) == (ExitCode.ANOMALY, False)
    assert result["models"]["linearizable"] is False
    assert result["counts"]["non-linearizable"] == 1
    assert any("operations on key 1" in anomaly["explanation"] for anomaly in result["anomalies"])


@pytest.mark.long
def test_intermediate_results_survive_the_time_limit(capsys, stop_after_an_anomaly, broken_behind):
    stop_after_an_anomaly("cpu time")
    code, result = check(capsys, "--check-timeout", "40s", broken_behind)
    assert (code, result["valid"]) == (ExitCode.ANOMALY, False)
    assert result["kind"] == "register"
    assert result["asked"] == ["linearizable"]
    assert result["models"]["linearizable"] is False
    assert result["models"]["causal"] == "unknown"
    assert any("stopped after 40 s of CPU time" in warning for warning in result["warnings"])
    assert result["took_s"] > 0


@pytest.mark.long
def test_an_anomaly_takes_precedence_over_an_interruption(capsys, stop_after_an_anomaly, broken_behind, endless):
    stop_after_an_anomaly("interrupted")
    assert invoke(["check", str(broken_behind), str(endless)]) == ExitCode.ANOMALY
    text = " ".join(capsys.readouterr().out.split())
    assert "register history, not linearizable" in text
    assert text.count("interrupted after") == 1


def busy(send):
    send(b"begun")
    while True:
        pass


@pytest.mark.long
def test_the_limit_is_cpu_time():
    """A process that waits for the processor, or for anything else, uses up nothing of it."""

    def patient(send):
        time.sleep(0.4)
        send(b"done")

    assert run_limited(Limits(seconds=0.2), patient) == ("done", [b"done"])
    assert run_limited(Limits(seconds=0.2), busy) == ("cpu time", [b"begun"])


@pytest.mark.long
def test_a_process_that_uses_no_cpu_is_stopped_too(monkeypatch):
    monkeypatch.setattr(subprocess_limits, "PATIENCE", 5)

    def stuck(_send):
        signal.pause()

    assert run_limited(Limits(seconds=0.1), stuck).ended == "wall time"


# Memory.


def test_above_the_memory_limit_the_verdict_is_unknown(capsys, monkeypatch, endless):
    monkeypatch.setattr(subprocess_limits, "resident", lambda _: 101 << 20)
    code, result = check(capsys, "--check-memory", "100M", endless)
    assert code == ExitCode.UNKNOWN
    assert any("stopped at 100 MiB, the limit of --check-memory" in warning for warning in result["warnings"])


# The end from outside.


@pytest.mark.long
@pytest.mark.parametrize(("kill", "number"), [(os.killpg, signal.SIGINT), (os.kill, signal.SIGTERM)])
def test_an_interruption_stops_both_processes(endless, kill, number):
    """Ctrl-C reaches both of them."""
    process = start(endless, endless)
    child = child_of(process)
    kill(process.pid, number)
    out, err = process.communicate(timeout=300)
    assert (process.returncode, err) == (ExitCode.INTERRUPTED, ""), out
    assert out.count("interrupted after") == 1, "the second file is not begun"
    assert ends_within(30, child)


@pytest.mark.long
def test_a_killed_checker_process_is_reported(endless):
    process = start("--format", "json", endless, endless.parent / "nowhere")
    os.kill(child_of(process), signal.SIGKILL)
    out, err = process.communicate(timeout=300)
    assert process.returncode == ExitCode.USAGE, "the next file was judged all the same"
    first, second = (json.loads(each) for each in out.splitlines())
    assert first["valid"] == "unknown"
    assert first["exit_code"] == ExitCode.UNKNOWN
    assert any("killed from outside" in warning for warning in first["warnings"])
    assert "error" in second
    assert "Traceback" not in err


@pytest.mark.long
def test_the_checker_process_ends_with_its_parent(endless):
    process = start(endless)
    child = child_of(process)
    process.kill()
    process.communicate(timeout=300)
    assert ends_within(30, child)
