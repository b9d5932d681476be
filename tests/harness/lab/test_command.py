"""A simulated lab from its command to its verdict, with orders from other terminals."""

import contextlib
import json
import os
import pty
import re
import signal
import subprocess
import sys

import pytest

from quorumquake import EnvironmentFailure, ExitCode, OrderFailed, UsageError
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.cli import invoke
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.lab import client, terminal
from quorumquake.harness.records.orders import Inject
from tests.support.labs import COMMAND, PATIENCE_S, SMALL_LAB, serving, until

LAB = (*SMALL_LAB, "--speed", "20")
NO_PROXY_HERE = "http://127.0.0.1:1"


@pytest.fixture
def order(own_labs, capsys, monkeypatch):
    """Carry out ``quorumquake lab WORDS``, and return its output. It must succeed, or raise."""
    monkeypatch.setenv("http_proxy", NO_PROXY_HERE)
    monkeypatch.setenv("no_proxy", "")

    def give(words):
        assert invoke(["lab", *words.split()]) == ExitCode.VALID
        return capsys.readouterr().out

    return give


def snapshot(address, condition=lambda _: True):
    return until(lambda: next(filter(condition, client.view_of(address).running), None))


def in_force(run):
    return [fault.nodes for fault in run.faults if fault.state == "in force"]


@contextlib.contextmanager
def at_a_terminal(typed):
    ours, theirs = pty.openpty()
    os.write(ours, typed)
    with open(ours), open(theirs) as keyboard, pytest.MonkeyPatch.context() as patch:  # noqa: PTH123
        patch.setattr(sys, "stdin", keyboard)
        patch.setattr(sys.stderr, "isatty", lambda: True)
        yield


@pytest.mark.long
def test_orders_from_other_terminals_lead_to_a_valid_run(order, own_labs, tmp_path):
    with serving(*LAB) as (process, address):
        for words in ("wait", "inject kill --on kv1", "wait leaders-left --on kv1", "note <b>kv1 is down", "rate 6"):
            order(words)
        snapshot(address, lambda run: in_force(run) == [["kv1"]] and run.rate == 6)
        fault_id = re.search(r"^fault (\d+): .*kv1", order("status"), re.MULTILINE)[1]
        assert json.loads(order("status --format json"))["takes_orders"]
        order(f"heal {fault_id}")
        order("inject delay --on kv2 --to kv3 --for 2s delay_ms=20")
        snapshot(address, lambda run: not in_force(run) and not run.too_little)
        ended = order("end")
        out, _ = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == ExitCode.VALID, out
    assert not any(own_labs.iterdir())
    assert not [file for file in tmp_path.rglob("*") if file.is_file() and address.token.encode() in file.read_bytes()]
    assert 'kind = "kill"' in (tmp_path / re.search(r"^scenario: (.*)", ended, re.MULTILINE)[1]).read_text()


@pytest.mark.long
def test_an_early_fault_gets_a_warning_and_the_last_view_has_the_final_costs(order, capsys):
    with serving(*LAB) as (process, address):
        order("wait")
        order("rate 6")
        snapshot(address, lambda run: run.rate == 6 and run.cost_warnings)
        terminal.give(Inject({"kind": "pause", "on": "pd1", "for": "1s"}), address.port)
        assert "baseline" in capsys.readouterr().err
        snapshot(address, lambda run: run.costs and not run.cost_warnings)
        order("inject kill --on kv1")
        last = client.end(address).last
        process.communicate(timeout=PATIENCE_S)
    assert [cost.is_final for cost in last.costs] == [True, True]
    assert dict(last.costs[1].figures)["Lost"] == "0"


WRONG = {
    "inject kil --on kv1": "kill",
    "inject kill --on kv1 --for soon": "soon",
    "heal 99": "99",
    "rate nan": "rate",
    f"note {'x' * 100_000}": "too long",
}


@pytest.mark.long
def test_wrong_and_risky_orders_get_an_answer_and_none_goes_to_the_port_of_a_killed_lab(order):
    with serving(*LAB) as (_, address):
        client.wait_until_open(address)
        for words, said in WRONG.items():
            with pytest.raises(UsageError, match=said):
                order(words)
        with pytest.raises(OrderFailed):
            order("wait leaders-left --on kv1,kv2,kv3 --limit 1s")
        order("inject kill --on kv1")
        second = "inject kill --on kv2"
        with pytest.raises(UsageError, match="--yes"):
            order(second)
        with at_a_terminal(b"\n"), pytest.raises(UsageError, match="did not agree"):
            order(second)
        with at_a_terminal(b"y\n"):
            order(second)
        order("inject kill --on kv3 --yes")
        snapshot(address, lambda run: len(in_force(run)) == 3)
        order("heal")
        snapshot(address, lambda run: not in_force(run))
    with pytest.raises(EnvironmentFailure, match="no lab is running"):
        order("heal")


@pytest.mark.long
def test_a_planted_bug_shows_while_the_lab_runs_and_a_closed_terminal_heals_and_gives_the_verdict(order, tmp_path):
    with serving(*LAB, "--bug", "drop-secondary") as (process, address):
        snapshot(address, lambda run: run.findings)
        assert all(words in order("status") for words in ("anomaly at", "live check has ended"))
        order("inject kill --on kv1")
        process.send_signal(signal.SIGHUP)
        out, err = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == ExitCode.ANOMALY, out + err
    folder = RunFolder.open(tmp_path / "runs/latest")
    assert (read_results(folder).interrupted, "stop-kill" in folder.history.read_text()) == (False, True)


def test_a_script_waits_half_a_minute_for_a_lab_to_appear(order, virtual_clock):
    with pytest.raises(EnvironmentFailure, match="no lab has started"):
        order("wait")
    assert 30 <= virtual_clock.now_s < 31


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("injct kill --on kv1", "inject"),
        ("--port 8000 status", "behind"),
        ("--metrics 9464", "--metrics"),
        ("--drill all", "--drill"),
        ("inject kill kv1", "NAME=VALUE"),
        ("inject kill --on kv1 on=kv2", "only once"),
        ("wait --on kv1", "STATE"),
    ],
)
def test_a_wrong_command_line_is_refused_before_anything_starts(own_labs, words, said):
    with pytest.raises(UsageError, match=said):
        invoke(["lab", *words.split()])


def test_an_order_imports_nothing_heavy(own_labs):
    command = [sys.executable, "-X", "importtime", *COMMAND[1:], "lab", "heal"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    found = set(re.findall(r"^import time:.*\| +([\w.]+)", done.stderr, re.MULTILINE))
    assert done.returncode == ExitCode.ENVIRONMENT
    assert "http.client" in found
    assert not found & {"asyncio", "httpx", "jinja2", "numpy", "rich", "starlette", "uvicorn"}
