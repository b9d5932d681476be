"""Projects of Compose, as users run them."""

import contextlib
import json
import shutil
import subprocess

from tests.support.docker.shell import LANE
from tests.support.needs import need_program
from tests.support.standin.certificates import Authority, security_table

NETWORK = f"198.19.{100 + LANE}"
PD = f"{NETWORK}.200"
STORES = ("tikv1", "tikv2", "tikv3")


def compose_command():
    return [shutil.which("docker-compose")] if shutil.which("docker-compose") else [need_program("docker"), "compose"]


@contextlib.contextmanager
def project(folder, name, services):
    networks = {"default": {"ipam": {"config": [{"subnet": f"{NETWORK}.0/24"}]}}}
    (folder / "compose.json").write_text(json.dumps({"version": "2.4", "services": services, "networks": networks}))
    command = [*compose_command(), "--project-name", name, "--file", folder / "compose.json"]
    try:
        done = subprocess.run([*command, "up", "--detach"], capture_output=True, text=True, check=False)
        assert not done.returncode, done.stderr
        yield
    finally:
        subprocess.run([*command, "down", "--volumes", "--timeout", "0"], capture_output=True, check=False)


def tikv_services(folder, pd_image, kv_image, flags, *, pd_config="", kv_config=""):
    """Return PD and three stores that use TLS and advertise names of their own network, and the options for TLS.

    ``flags`` returns more of them for the store of a name.
    """
    authority = Authority(folder / "tls")
    servers, client = authority.issue("server", PD, "pd", *STORES), authority.issue("client")
    (folder / "pd.toml").write_text(pd_config + security_table("pd", servers))
    (folder / "tikv.toml").write_text(kv_config + security_table("tikv", servers))
    urls = ["--client-urls=https://0.0.0.0:2379", "--advertise-client-urls=https://pd:2379"]
    urls += ["--peer-urls=https://0.0.0.0:2380", "--advertise-peer-urls=https://pd:2380"]
    command = ["--data-dir=/data", f"--config={folder}/pd.toml", *urls]
    services = {"pd": {"image": pd_image, "command": command, "networks": {"default": {"ipv4_address": PD}}}}
    for name in STORES:
        command = ["--data-dir=/data", f"--config={folder}/tikv.toml", "--pd-endpoints=pd:2379", *flags(name)]
        command += ["--addr=0.0.0.0:20160", f"--advertise-addr={name}:20160"]
        services[name] = {"image": kv_image, "command": command}
    common = {"volumes": [f"{folder}:{folder}:ro"], "restart": "unless-stopped"}
    tls = ("--cacert", client.cacert, "--cert", client.cert, "--key", client.key)
    return {name: service | common for name, service in services.items()}, tls
