"""A cluster that quorumquake did not create: Compose, TLS, API version 2, and names that only its servers know."""

import contextlib
import os
import shutil
import subprocess
import time

from quorumquake.cluster.tikv.setup.layout import config_of
from tests.real.servers import USUAL
from tests.support.hosts.compose import PD, compose_command, project, tikv_services

READY_S = 120


def compose(_servers):
    if not shutil.which("openssl"):
        return "needs openssl"
    if not shutil.which("docker-compose") and not shutil.which("docker"):
        return "needs Compose"
    tried = subprocess.run([*compose_command(), "version"], capture_output=True, check=False)
    return "needs Compose" if tried.returncode else ""


@contextlib.contextmanager
def own_cluster(trial, servers):
    """Start it, draft its hosts file and ask ``doctor``; yield the options of a run, and the last code and output."""
    folder, name, url = servers.folder / trial, f"testreal{os.getpid()}", f"pd://{PD}:2379"
    pd_config, kv_config = (config_of(USUAL, role).decode() for role in ("pd", "tikv"))
    services, tls = tikv_services(
        folder,
        f"{servers.pd_image}:{servers.version}",
        f"{servers.kv_image}:{servers.version}",
        lambda store: ["--status-addr=0.0.0.0:20180", f"--advertise-status-addr={store}:20180"],
        pd_config=pd_config,
        kv_config=kv_config.replace("[storage]\n", "[storage]\napi-version = 2\nenable-ttl = true\n"),
    )
    options = ("--cluster", url, "--hosts", "hosts.toml", *tls)
    with project(folder, name, services):
        deadline = time.monotonic() + READY_S
        while True:
            time.sleep(5)
            code, output = servers.call(trial, "hosts", url, "--compose", name, *tls)
            if "[nodes.kv3]" in output:
                (folder / "hosts.toml").write_text(output)
                code, output = servers.call(trial, "doctor", *options, "--keyspace", "DEFAULT")
                if not code:
                    break
            if time.monotonic() > deadline:
                code = code or 4
                break
        yield options, code, output
