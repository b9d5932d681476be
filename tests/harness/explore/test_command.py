"""The command ``explore``, with its processes and with a dask cluster."""

import json
import os
import signal
import socket
import subprocess
import sys
import time

import pytest

from tests.support.beds import DASK
from tests.support.dask_cluster import dask_cluster
from tests.support.forked import quorumquake

EXPLORE = [sys.executable, "-m", "quorumquake", "explore", "append", "--format", "json"]


def explore(folder, *options):
    done = quorumquake(*EXPLORE[3:], *options, cwd=folder)
    return done.returncode, done.stdout and json.loads(done.stdout), done.stderr


@pytest.mark.long
def test_a_scheduler_that_does_not_answer(tmp_path):
    with socket.socket() as deaf:  # it keeps the port, and does not listen
        deaf.bind(("127.0.0.1", 0))
        code, _, text = explore(tmp_path, "--scheduler", f"tcp://127.0.0.1:{deaf.getsockname()[1]}")
    assert code == 4
    assert "does not answer" in text.splitlines()[-1]
    assert "Traceback" not in text


@pytest.mark.long
def test_ctrl_c_keeps_what_was_found(tmp_path):
    command = [*EXPLORE, "--bug", "skip-write-conflict", "--seed", "1", "--nemesis", "none"]
    running = subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True, start_new_session=True)
    while not list(tmp_path.glob("runs/append/*/report.html")):
        assert running.poll() is None
        time.sleep(0.2)
    os.killpg(running.pid, signal.SIGINT)
    output, _ = running.communicate()
    assert running.returncode == 1
    summary = json.loads(output)
    assert summary["findings"]
    assert json.loads((tmp_path / summary["folder"] / "tally.json").read_text())["drawn"] == summary["runs"]


@pytest.fixture
def scheduler(tmp_path):
    """A dask scheduler with two workers: its address, and the processes."""
    with dask_cluster(tmp_path) as cluster:
        yield cluster


def start(folder, *options):
    return subprocess.Popen(
        [*EXPLORE, *options],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def begin(folder, *options):
    """Start a search, and return when it has carried out some runs."""
    running = start(folder, *options)
    while "runs a second" not in running.stderr.readline():
        assert running.poll() is None
    return running


@DASK
def test_a_dask_cluster_finds_the_same_although_a_worker_dies(tmp_path, scheduler):
    address, (_, worker, *_) = scheduler
    options = ["--seed", "2", "--runs", "12"]
    from distributed import Client

    with Client(address, set_as_default=False) as client:
        client.wait_for_workers(2)
        running = start(tmp_path, *options, "--scheduler", address)
        while not all(client.processing().values()):  # until each worker has a run
            assert running.poll() is None
            time.sleep(0.1)
    worker.kill()
    output, _ = running.communicate()
    code, here, _ = explore(tmp_path, *options)
    assert (running.returncode, json.loads(output) | {"folder": ""}) == (code, here | {"folder": ""})


@DASK
def test_a_scheduler_that_disappears(tmp_path, scheduler):
    address, (process, *_) = scheduler
    running = begin(tmp_path, "--scheduler", address)
    process.kill()
    output, text = running.communicate()
    assert running.returncode == 4
    assert "has disappeared" in text.splitlines()[-1]
    assert "Traceback" not in text
    assert json.loads(output)["runs"]


@DASK
def test_ctrl_c_ends_a_search_on_a_dask_cluster(tmp_path, scheduler):
    address, _ = scheduler
    running = begin(tmp_path, "--scheduler", address)
    for _ in range(3):
        os.killpg(running.pid, signal.SIGINT)
        time.sleep(0.1)
    output, text = running.communicate(timeout=120)
    assert running.returncode == 130
    assert text.splitlines()[-1] == "interrupted"
    found = json.loads(output)
    assert found["interrupted"]
    assert found["runs"]
