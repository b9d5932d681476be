"""A simulated lab from its command to its verdict, with orders from other terminals."""

import json
import os
import pty
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumquake import ExitCode, UsageError
from quorumquake.harness.cli import invoke
from quorumquake.harness.lab import client
from tests.support.forked import quorumquake
from tests.support.labs import COMMAND, PATIENCE_S, http_client, serving, until

LAB = ("lab", "--seed", "1", "--nodes", "3", "--speed", "10")
NO_PROXY_HERE = "http://127.0.0.1:1"


def order(words):
    return quorumquake("lab", *words.split(), http_proxy=NO_PROXY_HERE, no_proxy="")


def snapshot(address, condition=lambda _: True):
    return until(lambda: next(filter(condition, client.view_of(address).running), None))


def in_force(run):
    return [fault.nodes for fault in run.faults if fault.state == "in force"]


def at_a_terminal(words, typed):
    ours, theirs = pty.openpty()
    os.write(ours, typed)
    try:
        return subprocess.call([*COMMAND, *words.split()], stdin=theirs, stdout=theirs, stderr=theirs)
    finally:
        os.close(ours)
        os.close(theirs)


@pytest.mark.long
def test_orders_from_other_terminals_lead_to_a_valid_run_that_can_be_repeated(own_labs, tmp_path):
    with serving(*LAB) as (process, address):
        assert order("wait").returncode == ExitCode.VALID
        snapshot(address, lambda run: run.now > 20)
        for words in ("inject kill --on kv1", "wait leaders-left --on kv1", "note <b>kv1 is down", "rate 30"):
            done = order(words)
            assert done.returncode == ExitCode.VALID, done.stderr
        snapshot(address, lambda run: in_force(run) == [["kv1"]] and run.rate == 30)
        fault_id = re.search(r"^fault (\d+): .*kv1", order("status").stdout, re.MULTILINE)[1]
        assert json.loads(order("status --format json").stdout)["takes_orders"]
        assert order(f"heal {fault_id}").returncode == ExitCode.VALID
        assert order("inject delay --on kv2 --to kv3 --for 2s delay_ms=20").returncode == ExitCode.VALID
        snapshot(address, lambda run: not in_force(run) and not run.too_little)
        ended = order("end")
        out, _ = process.communicate(timeout=PATIENCE_S)
    assert (ended.returncode, process.returncode) == (ExitCode.VALID, ExitCode.VALID), out
    assert not any(own_labs.iterdir())
    assert not [file for file in tmp_path.rglob("*") if file.is_file() and address.token.encode() in file.read_bytes()]
    again = quorumquake("run", "--scenario", re.search(r"^scenario: (.*)", ended.stdout, re.MULTILINE)[1])
    assert "The history is the same" in again.stderr


@pytest.mark.long
def test_wrong_repeated_and_simultaneous_orders_get_an_answer_and_leave_no_fault(own_labs):
    wrong = {
        "inject kil --on kv1": "kill",
        "inject kill --on kv9": "kv9",
        "inject kill --on kv1 --for soon": "soon",
        "inject kill --on kv1 colour=red": "colour",
        "heal 99": "99",
        "rate 900": "40",
        "rate nan": "rate",
        "wait nothing": "nothing",
        f"note {'x' * 100_000}": "too long",
    }
    with serving(*LAB) as (process, address), ThreadPoolExecutor() as pool:
        client.wait_until_open(address)
        for words, said in wrong.items():
            done = order(words)
            assert (done.returncode, said in done.stderr, done.stdout) == (ExitCode.USAGE, True, ""), done.stderr
        assert order("wait leaders-left --on kv1,kv2,kv3 --limit 1s").returncode == ExitCode.UNKNOWN
        codes = [done.returncode for done in pool.map(order, ["inject kill --on kv1"] * 3)]
        assert sorted(codes) == [ExitCode.VALID, ExitCode.USAGE, ExitCode.USAGE]

        second = "inject kill --on kv2"
        assert "--yes" in order(second).stderr
        assert at_a_terminal(f"lab {second}", b"\n") == ExitCode.USAGE
        snapshot(address, lambda run: in_force(run) == [["kv1"]])
        assert at_a_terminal(f"lab {second}", b"y\n") == ExitCode.VALID
        assert order("inject kill --on kv3 --yes").returncode == ExitCode.VALID
        snapshot(address, lambda run: len(in_force(run)) == 3)
        assert [order("heal").returncode for _ in range(2)] == [ExitCode.VALID] * 2
        snapshot(address, lambda run: not in_force(run))
        assert process.poll() is None


@pytest.mark.long
def test_a_planted_bug_shows_while_the_lab_runs_and_an_open_page_gets_the_verdict(own_labs):
    with serving(*LAB, "--bug", "drop-secondary") as (process, address), http_client(address) as page:
        snapshot(address, lambda run: run.findings)
        assert "anomaly" in order("status").stdout
        assert page.post("/api/order", json={"order": "end"}).json()["outcome"] == "done"
        result = until(lambda: page.get("/api/view").json()["result"])
        assert result["verdict"] == "invalid"
        assert page.get(result["report"]).status_code == 200
        process.communicate(timeout=PATIENCE_S)
    assert process.returncode == ExitCode.ANOMALY


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_ctrl_c_or_a_closed_terminal_heals_and_gives_a_verdict(own_labs, number):
    with serving(*LAB) as (process, address):
        snapshot(address, lambda run: run.now > 20 and not run.too_little)
        assert order("inject kill --on kv1").returncode == ExitCode.VALID
        process.send_signal(number)
        out, err = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == ExitCode.VALID, out + err
    assert "--scenario" in out + err


@pytest.mark.long
def test_after_kill_9_no_order_goes_to_the_old_port_and_the_folder_still_checks(own_labs):
    with serving(*LAB) as (process, address):
        snapshot(address, lambda run: run.now > 20)
        assert order("inject kill --on kv1").returncode == ExitCode.VALID
        process.kill()
    done = order("heal")
    assert (done.returncode, "no lab is running" in done.stderr) == (ExitCode.ENVIRONMENT, True)
    assert quorumquake("check", "runs/latest").returncode == ExitCode.UNKNOWN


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
