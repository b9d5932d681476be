"""The connection to the Docker engine: calls run in threads, and every error becomes one clear sentence."""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import Any, Final

import docker
import docker.constants
import docker.errors
import docker.types
import requests

from quorumquake.cluster.connections.tunnels import proxy_variables
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.machine_load import own_containers
from quorumquake.harness.system.slot import current_slot

TIMEOUT_S: Final = 60
CONNECTIONS: Final = 32  # so that slow calls do not block others

# The labels of all our objects. `quorumquake cluster clean` and `down` find them by the first one.
CLUSTER: Final = "quorumquake.cluster"
NODE: Final = "quorumquake.node"
ROLE: Final = "quorumquake.role"
PART: Final = "quorumquake.part"  # one of the three below
OPTIONS: Final = "quorumquake.options"  # of the network: the options of the cluster, as JSON
OWNER: Final = "quorumquake.owner"  # of the network: the process that created it
STAYS: Final = "quorumquake.stays"  # of the network: not empty if the cluster may outlive that process

NETWORK_PART: Final = "network"
SERVER_PART: Final = "server"
HELPER_PART: Final = "helper"  # see helper.py


class Engine:
    """A connection to the engine of ``DOCKER_HOST``, or else of the current context.

    Its containers do not get the proxies of ``~/.docker/config.json``, because they talk only to each other. Builds do.
    They run on the cores of this process's slot.

    Attributes:
        api: the low-level client of the Docker SDK. Its functions block, so run them by ``call``.
        kernel: the release of the kernel on which it runs.
        architecture: its processor, as images name it: ``amd64``.

    Raises:
        EnvironmentFailure: no engine answers, or this user may not use it.
    """

    def __init__(self) -> None:
        try:
            self.api = _connect()
            about = self.api.version()
        except (docker.errors.DockerException, requests.exceptions.RequestException, OSError) as error:
            raise EnvironmentFailure(_no_engine(error)) from None
        self.version = str(about.get("Version", ""))
        self.kernel = str(about.get("KernelVersion", ""))
        self.architecture = str(about.get("Arch", ""))
        in_slot: Any = partial(_create_container, self.api.create_container)
        self.api.create_container = in_slot

    @cached_property
    def info(self) -> dict[str, Any]:
        """What the engine says about itself, as of the first use. Blocks, and raises like ``call_blocking``."""
        return self.call_blocking(self.api.info)

    @property
    def is_rootless(self) -> bool:
        """Whether the engine runs without root, with its networks in a namespace of their own. Blocks like ``info``."""
        return any("name=rootless" in each.split(",") for each in self.info.get("SecurityOptions") or ())

    def close(self) -> None:
        """Close the connections."""
        self.api.close()

    async def call[T](self, function: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call a blocking Docker API function in a thread, and return its result. Raises like ``call_blocking``."""
        return await asyncio.to_thread(self.call_blocking, function, *arguments, **options)

    def call_blocking[T](self, function: Callable[..., T], *arguments: Any, **options: Any) -> T:
        """Call a function of ``api``.

        Raises:
            docker.errors.NotFound: the object does not exist.
            EnvironmentFailure: the engine refuses the call or does not answer.
        """
        try:
            return function(*arguments, **options)
        except docker.errors.NotFound:
            raise
        except docker.errors.APIError as error:
            raise EnvironmentFailure(f"Docker refuses: {explanation(error)}") from None
        except (docker.errors.DockerException, requests.exceptions.RequestException) as error:
            raise EnvironmentFailure(f"the Docker engine does not answer any more: {_cause(error)}") from None


def _create_container(create: Callable[..., dict[str, Any]], *arguments: Any, **options: Any) -> dict[str, Any]:
    if cores := current_slot().cores:
        options["host_config"] = {**(options.get("host_config") or {}), "CpusetCpus": ",".join(map(str, cores))}
    created = create(*arguments, use_config_proxy=False, **options)
    own_containers.add(created["Id"])
    return created


def _connect() -> docker.APIClient:
    """Connect as ``docker`` does. If the user's proxy does not lead to an engine at ``tcp://``, connect directly."""
    client = partial(docker.DockerClient.from_env, timeout=TIMEOUT_S, max_pool_size=CONNECTIONS)
    try:
        return client().api
    except docker.errors.DockerException:
        if not proxy_variables():
            raise

    def direct(version: str) -> docker.APIClient:
        api = client(version=version).api  # with a version, it sends no request yet
        api.trust_env = False
        return api

    with direct(docker.constants.MINIMUM_DOCKER_API_VERSION) as api:
        return direct(api.version(api_version=False)["ApiVersion"])


def fixed_address(engine: Engine, network: str, address: str) -> docker.types.NetworkingConfig:
    """Return the ``networking_config`` that gives a new container this address in a network."""
    config = docker.types.NetworkingConfig()  # its stubs ask for one endpoint, but the engine needs them by network
    config["EndpointsConfig"] = {network: engine.api.create_endpoint_config(ipv4_address=address)}
    return config


def execute(engine: Engine, container: str, command: Sequence[str], user: str = "") -> CommandResult:
    """Run a program in a running container. Blocks, and raises like ``call_blocking``."""
    run = engine.call_blocking(engine.api.exec_create, container, list(command), user=user)["Id"]
    output: Any = engine.call_blocking(engine.api.exec_start, run, demux=True)
    out, err = ((stream or b"").decode(errors="replace") for stream in output)
    return CommandResult(engine.call_blocking(engine.api.exec_inspect, run)["ExitCode"], out, err)


def remove_container(engine: Engine, container: str) -> None:
    """Remove a container in any state, if it exists. Blocks."""
    api = engine.api
    with contextlib.suppress(docker.errors.APIError):
        api.unpause(container)  # a frozen container cannot be removed
    try:
        api.remove_container(container, force=True, v=True)
    except docker.errors.NotFound:
        pass
    except docker.errors.APIError as error:
        if "already in progress" not in str(error):  # another process is removing it
            raise


def explanation(error: docker.errors.APIError) -> str:
    """The engine's explanation on one line."""
    return " ".join(str(error.explanation or error).split())


def _no_engine(error: BaseException) -> str:
    cause = _cause(error)
    if cause == "Permission denied":
        return (
            "this user may not use the Docker engine (permission denied): "
            "add the user to the group docker, or run as root"
        )
    return (
        f"no Docker engine answers ({cause}): install and start it (Debian: apt install docker.io), "
        "or set DOCKER_HOST; the simulated cluster (--cluster sim) needs none"
    )


def _cause(error: BaseException) -> str:
    """The cause of an error that three libraries have wrapped."""
    text = " ".join(str(error).split())
    for known in ("Permission denied", "No such file or directory", "Connection refused", "timed out"):
        if known in text:
            return known
    return text[:200]
