"""The command line with the images of the stand-in."""

import json
import socket

import pytest

from quorumquake.cluster.tikv.clients.client_go.build import build_program
from tests.support.docker.shell import Shell


@pytest.fixture
def shell(tmp_path, docker_engine, standin_images):
    shell = Shell(tmp_path, standin_images)
    yield shell
    for process in shell.processes:  # left by a failed test
        process.kill()
        process.communicate()
    for name in shell.clusters():
        left = shell.run("cluster", "down", name)
        assert left.returncode == 0, left.stderr


@pytest.fixture
def use_refusing_proxy(tmp_path, monkeypatch):
    """Call it to set a proxy that refuses every connection: in Docker's configuration, and in all variables."""

    def use():
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        proxies = {"default": dict.fromkeys(("httpProxy", "httpsProxy", "allProxy"), url)}
        (tmp_path / "config.json").write_text(json.dumps({"proxies": proxies}))
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        for name in ("no_proxy", "NO_PROXY"):
            monkeypatch.delenv(name, raising=False)
        for name in ("http_proxy", "https_proxy", "all_proxy", "grpc_proxy"):
            monkeypatch.setenv(name, url)
            monkeypatch.setenv(name.upper(), url)

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield use


@pytest.fixture
def refusing_proxy(use_refusing_proxy):
    build_program()  # it may have to download modules
    use_refusing_proxy()
