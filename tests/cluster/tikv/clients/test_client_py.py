"""tikv-client in its child process: what is missing, and what happens when either process ends."""

import asyncio
import os
import signal
import socket
import subprocess
import sys

import psutil
import pytest

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.cluster.tikv.clients.client_py import install
from quorumquake.cluster.tikv.clients.client_py.remote import HOST_ENDED, transaction_client
from quorumquake.cluster.tikv.clients.client_py.store import TikvStore
from quorumquake.harness.core.errors import EnvironmentFailure


@pytest.fixture
def frozen_pd():
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        yield server


@pytest.fixture
def path_with(tmp_path, monkeypatch):
    """Make a PATH with one python3.11 for each given script."""

    def make(*scripts):
        folders = [tmp_path / str(number) for number in range(len(scripts))]
        for folder, script in zip(folders, scripts, strict=True):
            folder.mkdir()
            (folder / "python3.11").write_text(f"#!/bin/sh\n{script}\n")
            (folder / "python3.11").chmod(0o755)
        monkeypatch.setenv("PATH", os.pathsep.join(map(str, folders)))
        install.find_python.cache_clear()

    yield make
    install.find_python.cache_clear()


def host_of(parent):
    [host] = [child for child in parent.children() if child.cmdline()[-1:] and child.cmdline()[-1].endswith("host.py")]
    return host


def test_a_python_that_does_not_run_is_passed_over(path_with):
    path_with("exit 127", "echo /the/python")
    assert install.find_python() == "/the/python"


def test_without_its_python_one_sentence_says_what_to_do(path_with):
    path_with("exit 127")
    with pytest.raises(EnvironmentFailure, match=r"python3\.11 .*client-go"):
        install.install_library()


@pytest.mark.long
def test_a_failed_download_names_the_folder_and_leaves_nothing(path_with, tmp_path, monkeypatch):
    path_with("echo /the/python")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    with pytest.raises(EnvironmentFailure, match=rf"^pip cannot install .* into {install.library_folder()}$"):
        install.install_library()
    assert [each.name for each in install.library_folder().parent.iterdir()] == ["lock"]


@pytest.mark.long
@pytest.mark.tikv_client
def test_a_wrong_argument_is_the_mistake_of_the_caller():
    async def main():
        await TikvStore([]).call(transaction_client().connect(7, 2.0))

    with pytest.raises(TypeError, match="pd_endpoints"):
        asyncio.run(main())


@pytest.mark.long
@pytest.mark.tikv_client
def test_a_crash_of_the_library_fails_its_calls_and_the_next_call_starts_it_again(frozen_pd):
    async def main():
        store = TikvStore([f"127.0.0.1:{frozen_pd.getsockname()[1]}"])
        for _ in range(2):
            asking = asyncio.create_task(store.current_timestamp())
            connection, _ = await asyncio.to_thread(frozen_pd.accept)
            with connection:
                host_of(psutil.Process()).kill()
                with pytest.raises(UnavailableBeforeCommit, match=HOST_ENDED):
                    await asking

    asyncio.run(main())


@pytest.mark.long
@pytest.mark.tikv_client
def test_the_library_ends_with_a_killed_client(frozen_pd):
    url = f"pd://127.0.0.1:{frozen_pd.getsockname()[1]}"
    program = (
        f"import asyncio, quorumquake; asyncio.run(quorumquake.connect({url!r}, 'tikv-client').current_timestamp())"
    )
    with subprocess.Popen([sys.executable, "-c", program]) as client, frozen_pd.accept()[0] as connection:
        client.send_signal(signal.SIGKILL)
        connection.settimeout(60)
        while connection.recv(4096):
            pass
    assert client.returncode == -signal.SIGKILL
