"""A namespace of Kubernetes and its pods. kr8s reads the kubeconfig, or in a pod the service account, and connects."""

import asyncio
import contextlib
import json
import time
import warnings
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure, QuorumquakeError
from quorumquake.harness.system.install_hint import install_hint

REQUEST_S: Final = 20.0
_VERSIONS: Final = frozendict({"jobs": "batch/v1", "selfsubjectaccessreviews": "authorization.k8s.io/v1"})

# The kubelet waits 0, 10, 20, 40 ... 300 s before it restarts a container, and begins anew after 10 minutes.
QUICK_RESTARTS: Final = 3
_FORGOTTEN_S: Final = 11 * 60
_NO_IMAGE: Final = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")


class Refusal(EnvironmentFailure):
    """The API has answered with an error; ``status`` is that of HTTP."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


class Namespace:
    """A client for one namespace of Kubernetes.

    It connects at its first use. Each method raises an EnvironmentFailure if it fails.

    Attributes:
        context: that of the kubeconfig; if it is empty, connecting sets it to the current one.
    """

    def __init__(self, name: str, context: str = "") -> None:
        self.name = name
        self.context = context
        self._api: Any = None
        self._connecting = asyncio.Lock()

    @contextlib.asynccontextmanager
    async def _connection(self, limit_s: float = REQUEST_S) -> AsyncIterator[Any]:
        try:
            import kr8s.asyncio  # noqa: PLC0415 (an extra)
        except ImportError:
            raise EnvironmentFailure(f"k8s:// needs kr8s: {install_hint(extra='k8s')}") from None
        try:
            async with self._connecting:
                if self._api is None:
                    with warnings.catch_warnings(action="ignore"):  # about versions that kr8s has not seen
                        api = kr8s.asyncio.Api(context=self.context or None, bypass_factory=True)
                        api.timeout = REQUEST_S
                        self._api = await api
                    self.context = api.auth.active_context
            async with asyncio.timeout(limit_s):
                yield self._api
        except QuorumquakeError:
            raise
        except Exception as error:  # noqa: BLE001 (kr8s passes on those of httpx, anyio, ssl and YAML)
            while isinstance(error, ExceptionGroup):
                error = error.exceptions[0]
            hint = "" if self._api else "; check KUBECONFIG and --context"
            raise EnvironmentFailure(f"cannot use Kubernetes: {str(error) or type(error).__name__}{hint}") from None

    async def call(self, method: str, path: str, body: Any = None, **query: Any) -> Any:
        """Send a request to the Kubernetes API, at a path such as ``pods/NAME``.

        Return the decoded answer, or the bytes of a log. Raise ``Refusal`` if the API answers with an error.
        """
        kind = path.partition("/")[0]
        request = {
            "version": _VERSIONS.get(kind, "v1"),
            "namespace": None if kind.startswith("self") else self.name,
            "url": path,
            "params": query,
            "json": body,
            "headers": {"Content-Type": "application/strategic-merge-patch+json"} if method == "PATCH" else {},
        }
        async with self._connection() as api:
            async with api.call_api(method, raise_for_status=False, **request) as response:
                pass  # after a 403, kr8s would close the connections of all other requests
            if response.status_code == 401:
                async with api.call_api(method, **request) as response:  # renews the token
                    pass
            if response.is_error:
                raise Refusal(f"Kubernetes refuses: {response.json()['message']}", response.status_code)
            return response.content if path.endswith("/log") else response.json()

    async def find(self, kind: str, **selectors: str) -> list[dict[str, Any]]:
        """List the objects of a kind, such as ``pods``, that match the selectors."""
        return (await self.call("GET", kind, **selectors))["items"]

    async def may(self, verb: str, resource: str) -> bool:
        """Return whether we have a right, such as ``create`` and ``pods/exec``."""
        kind, _, part = resource.partition("/")
        group = _VERSIONS.get(kind, "").partition("/")[0]
        asked = {"namespace": self.name, "verb": verb, "group": group, "resource": kind, "subresource": part}
        review = await self.call("POST", "selfsubjectaccessreviews", {"spec": {"resourceAttributes": asked}})
        return review["status"]["allowed"]

    async def execute(self, pod: str, container: str, command: Sequence[str]) -> CommandResult:
        """Run a program in a container."""
        status, out, err = await self.execute_binary(pod, container, command)
        return CommandResult(status, out.decode(errors="replace"), err.decode(errors="replace"))

    async def execute_binary(
        self, pod: str, container: str, command: Sequence[str], limit_s: float = REQUEST_S
    ) -> tuple[int, bytes, bytes]:
        """Return the exit code, the output and the errors. kr8s itself gives a program that never ran the code 1."""
        query = {"command": list(command), "container": container, "stdout": "true", "stderr": "true"}
        place = {"namespace": self.name, "url": f"pods/{pod}/exec", "subprotocols": ("v4.channel.k8s.io",)}
        channels = {number: bytearray() for number in (1, 2, 3)}
        async with self._connection(limit_s) as api, api.open_websocket(params=query, **place) as socket:
            while not channels[3]:
                message = await socket.receive_bytes()
                channels[message[0]] += message[1:]
        end = json.loads(channels[3])
        if end["status"] != "Success" and end.get("reason") != "NonZeroExitCode":
            raise EnvironmentFailure(f"cannot run a command in the pod {pod}: {end.get('message')}")
        code = 0 if end["status"] == "Success" else int(end["details"]["causes"][0]["message"])
        return code, bytes(channels[1]), bytes(channels[2])

    async def close(self) -> None:
        """Close the connection. The next use opens a new one, also in another event loop."""
        api = self._api
        self._api = None
        self._connecting = asyncio.Lock()
        if api is not None:
            await api._session.aclose()  # noqa: SLF001 (kr8s has no method for it)


@dataclass(frozen=True)
class Pod:
    """A pod with the labels ``selector``, and what is safe for its data. Its server is in the container ``role``."""

    raw: dict[str, Any]
    role: str
    selector: str = ""

    @property
    def name(self) -> str:
        """The pod's name, which its replacement has too."""
        return self.raw["metadata"]["name"]

    @property
    def uid(self) -> str:
        """The pod's unique id, which no replacement has."""
        return self.raw["metadata"]["uid"]

    @property
    def container(self) -> dict[str, Any]:
        """The specification of the server's container."""
        return next((each for each in self.raw["spec"]["containers"] if each["name"] == self.role), {})

    @property
    def status(self) -> dict[str, Any]:
        """The status of the server's container."""
        return self.status_of(self.role)

    def status_of(self, container: str) -> dict[str, Any]:
        """Return the status of a container; ``state`` and ``lastState`` are always there."""
        status = self.raw["status"]
        found = (*status.get("containerStatuses", ()), *status.get("ephemeralContainerStatuses", ()))
        return {"state": {}, "lastState": {}} | next((each for each in found if each["name"] == container), {})

    def why_stuck(self, container: str) -> str:
        """Return why a container will not start; empty if it may."""
        if self.raw["status"].get("phase") == "Failed":
            return self.raw["status"].get("message", "its pod has failed")
        waiting = self.status_of(container)["state"].get("waiting", {})
        if waiting.get("reason") in _NO_IMAGE:
            return f"{waiting.get('message') or waiting['reason']}: check --image"
        return waiting.get("message", "") if waiting.get("reason", "").endswith("Error") else ""

    def volume_at(self, path: str) -> dict[str, Any]:
        """Return the volume that the server has at this path; empty if it has none."""
        names = [each["name"] for each in self.container.get("volumeMounts", ()) if each["mountPath"] == path]
        return next((each for each in self.raw["spec"].get("volumes", ()) if each["name"] in names), {})

    @property
    def backs_off_long(self) -> bool:
        """Whether the kubelet may wait more than 20 s before the next restart."""
        began = self.status["state"].get("running", {}).get("startedAt")
        is_old = began and time.time() - datetime.fromisoformat(began).timestamp() > _FORGOTTEN_S
        return self.status.get("restartCount", 0) >= QUICK_RESTARTS and not is_old

    @property
    def why_no_deletion(self) -> str:
        """Why the pod must not be deleted; empty if it may."""
        if "persistentVolumeClaim" not in self.volume_at(f"/var/lib/{self.role}"):
            return f"its pod has no persistent volume at /var/lib/{self.role}, so a deletion could lose data"
        owners = self.raw["metadata"].get("ownerReferences", ())
        return "" if any(each.get("controller") for each in owners) else "no controller would replace its pod"

    @property
    def why_no_restart(self) -> str:
        """Why the pod's server must not end; empty if it may."""
        if not self.volume_at(f"/var/lib/{self.role}"):
            return f"it has no volume at /var/lib/{self.role}, so a restart could lose data"
        if self.raw["spec"].get("restartPolicy") != "Always":
            return "the kubelet would not restart it"
        return "the kubelet would wait more than 20 s before it restarts it" if self.backs_off_long else ""

    @property
    def why_no_pause(self) -> str:
        """Why the pod's server must not be frozen; empty if it may."""
        reason = self.why_no_restart if "livenessProbe" in self.container else ""
        return reason and f"its liveness probe may end it, and {reason}"
