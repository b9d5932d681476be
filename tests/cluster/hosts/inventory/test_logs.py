"""The log files of a unit. Its server is a process of this machine, and scripts stand in for SSH and systemd."""

import asyncio
import contextlib
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.inventory.file import read_hosts
from quorumquake.cluster.hosts.inventory.nodes import Inventory
from quorumquake.cluster.hosts.inventory.ssh import Ssh
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.cli.hosts_commands import examine_nodes
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.support.ports import free_port

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the scripts are for hosts with Linux")

PROGRAMS = {
    "id": "echo 0",
    "journalctl": ":",
    "iptables": "exit 1",
    "systemctl": """
case $* in
--version) echo "systemd $(cat version) (and more)" ;;
"show -p MainPID"*) echo "MainPID=$(cat pid)" ;;
*) printf '%s\\n' LoadState=loaded "MainPID=$(cat pid)" ExecMainCode=1 ExecMainStatus=1 WatchdogUSec=0
   echo ExecMainStartTimestampMonotonic=5 ;;
esac""",
}


@pytest.fixture
def host(tmp_path, monkeypatch):
    """The folder of a server that logs as under TiUP, beside a log of its database."""
    for name, script in PROGRAMS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    async def run(_, command, stdin="", _limit_s=0):
        environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
        options = {"cwd": tmp_path, "env": environment, "input": stdin, "capture_output": True, "text": True}
        done = await asyncio.to_thread(subprocess.run, command, **options)
        return CommandResult(done.returncode, done.stdout, done.stderr)

    monkeypatch.setattr(Ssh, "run", run)
    monkeypatch.setattr(Inventory, "reserve", lambda _: asyncio.sleep(0))
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context((tmp_path / name).open("a")) for name in ("err", "the tikv.log", "000012.log")]
        numbers = [file.fileno() for file in files]
        server = stack.enter_context(
            subprocess.Popen(
                ["cat"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=files[0], pass_fds=numbers
            )
        )
        (tmp_path / "pid").write_text(str(server.pid))
        (tmp_path / "version").write_text("252")
        yield tmp_path


def file_with(folder, logs):
    node = f'role = "tikv"\naddress = "127.0.0.1"\nports = [{free_port()}]\nreach = "ssh://host"\nunit = "tikv"'
    (folder / "hosts.toml").write_text(f"[nodes.kv1]\n{node}\nlogs = {[str(folder / log) for log in logs]}")
    return folder / "hosts.toml"


async def exits_after(file, happens):
    nodes = Inventory(read_hosts(file), file)
    try:
        await nodes.prepare(())
        happens()
        await nodes.servers.watch()
        return nodes.servers.exits.found(0)
    finally:
        await nodes.close()


@pytest.mark.parametrize(("log", "listed"), [("err", []), ("the tikv.log", []), ("the tikv.log", ["link"])])
def test_a_panic_is_found_once_in_a_file_that_the_server_has_open(host, log, listed):
    def crash():
        Path(host, log).write_text("panic: planted\n")
        Path(host, "000012.log").write_text("data\n")
        Path(host, "pid").write_text("0")

    (host / "link").symlink_to("the tikv.log")
    (found,) = asyncio.run(exits_after(file_with(host, listed), crash))
    assert (found.cause, found.lines) == ("crash", ["panic: planted"])


@pytest.mark.parametrize(
    ("version", "logs", "words"),
    [("252", ["log/tikv.log"], "has no file {}/log/tikv.log"), ("219", [], "has systemd 219, and faults need 236")],
)
def test_doctor_and_a_run_refuse(host, version, logs, words):
    (host / "version").write_text(version)
    file, words = file_with(host, logs), words.format(host)
    with pytest.raises(EnvironmentFailure, match=words):
        asyncio.run(exits_after(file, lambda: None))
    assert [(state, words in text) for _, state, text in examine_nodes(file)] == [("wrong", True)]
