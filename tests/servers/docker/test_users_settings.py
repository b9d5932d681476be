"""A run behind a proxy, with the settings of another deployment, starts, has its logs, and records its changes."""

import json
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import SMALLEST

CASES = Path(__file__).parents[2] / "cluster" / "tikv" / "setup" / "users_settings"


@pytest.fixture
def image_with_proxy(docker_engine, standin_images):
    _, kv, version = standin_images
    api, image = docker_engine.api, f"{kv}-behind-proxy"
    container = api.create_container(f"{kv}:{version}", environment={"HTTPS_PROXY": "http://127.0.0.1:1"})
    api.commit(container, image, version)
    api.remove_container(container)
    yield image
    api.remove_image(f"{image}:{version}", force=True)


@pytest.mark.usefixtures("refusing_proxy")
def test_servers_get_no_proxy_and_no_paths_or_addresses_of_another_deployment(image_with_proxy, shell):
    """The proxy is in the configuration of Docker, in the variables of the shell, and in the image."""
    files = ("--kv-config", str(CASES / "all-paths-kv.toml"), "--pd-config", str(CASES / "all-paths-pd.toml"))
    options = ("--cluster", "docker", "--kv", "1", "--replicas", "1", "--nemesis", "none", "--time-limit", "2")
    done = shell.run_with_retries(
        "run", "bank", *options, *files, *SMALLEST, *shell.images, "--kv-image", image_with_proxy
    )
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    assert "raft-engine.dir" in done.stderr
    run = shell.newest()
    assert "[INFO]" in (run.logs / "pd1.log").read_text()
    description = json.loads(run.spec.read_text())["description"]
    assert any(line.startswith("raft-engine.dir ") for line in description["overridden_settings"])
    assert any(line.startswith("join ") for line in description["overridden_pd_settings"])
