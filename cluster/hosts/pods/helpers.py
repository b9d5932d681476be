"""Containers in which jobs run: an ephemeral one in a server's network, and a pod that can send signals on a node.

A server is PID 1 of its container, and so ignores signals from inside its pod. A job is a process with a folder.
"""

import asyncio
import itertools
import shlex
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from quorumquake.cluster.hosts.inventory.lease import JobExists, LeasedJob
from quorumquake.cluster.hosts.pods.api import Namespace, Pod
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import until

NAME: Final = "quorumquake"  # of our containers, and of our service account
START_S: Final = 300.0  # for a container, whose node may have to pull the image
_JOBS: Final = "/run/quorumquake"
_EXISTS: Final = 73
# It undoes what is left when it starts again and when it ends. It must end at SIGTERM, or it would delay a deletion.
_MAIN: Final = f"""
undo() {{ for job in {_JOBS}/*/undo; do [ ! -f "$job" ] || sh "$job"; done; }}
trap 'undo; exit 0' TERM
undo
while :; do sleep 3600 & wait "$!"; done
"""


class Helper(NamedTuple):
    """A running container of ours, with the methods of ``RunsJobs``."""

    space: Namespace
    pod: str
    container: str

    async def run(self, command: Sequence[str]) -> CommandResult:
        """Run a program."""
        return await self.space.execute(self.pod, self.container, command)

    async def script(self, script: str, *words: str) -> str:
        """Run ``sh -c script`` with ``words`` as ``$0``, ``$1``...; return its output or raise EnvironmentFailure."""
        result = await self.run(["sh", "-c", script, *words])
        if result.status:
            failure = JobExists if result.status == _EXISTS else EnvironmentFailure
            raise failure(f"a command fails in the pod {self.pod}: {result.complaint}")
        return result.out

    async def jobs(self) -> list[str]:
        """Return the names of the jobs in this container."""
        return (await self.script(f"ls {_JOBS} 2>/dev/null || :")).split()

    async def start_job(self, job: LeasedJob) -> None:
        """Start a job in this container, in a session of its own, so that it outlives the starting command."""
        script = f"""
mkdir -p {_JOBS} && cd {_JOBS} || exit
mkdir "$0" || exit {_EXISTS}
printf '%s\\n' "$2" >"$0/undo"
setsid sh -c "$1" >"$0/out" 2>&1 </dev/null &
echo "$!" >"$0/pid"
"""
        folder = f"{_JOBS}/{job.name}"
        undo = f"sh -c {shlex.quote(job.undo)} && rm -rf {folder}"
        await self.script(script, job.name, f'{job.script()}rm {folder}/pid; wait "$applying"; sh {folder}/undo', undo)

    async def job_output(self, name: str) -> str:
        """Return the last lines that a job has printed."""
        return (await self.run(["tail", "-n", "20", f"{_JOBS}/{name}/out"])).out

    async def renew_job(self, name: str) -> bool:
        """Renew a job's lease by SIGUSR1; return False if the job has ended or is undoing its fault.

        A job removes its file ``pid`` before it undoes the fault.
        """
        return not (await self.run(["sh", "-c", f'kill -USR1 "$(cat {_JOBS}/$0/pid)"', name])).status

    async def end_job(self, name: str) -> None:
        """Terminate a job, and wait until it has undone its fault. If it does not, run its undo script directly."""
        script = f"""
job={_JOBS}/$0
if kill "$(cat "$job/pid")"; then for _ in $(seq 100); do [ -d "$job" ] || break; sleep 0.05; done; fi 2>/dev/null
[ ! -f "$job/undo" ] || sh "$job/undo" || [ ! -d "$job" ]
"""
        await self.script(script, name)


class Helpers:
    """Starts the helpers of one run, with ``image``. The pod ``owner`` takes the other pods with it when it goes."""

    def __init__(self, space: Namespace, image: str, owner: tuple[str, str]) -> None:
        self.space = space
        self._image = image
        self._owner = dict(zip(("name", "uid"), owner, strict=True))
        self._on_nodes: dict[str, str] = {}
        self._one_at_a_time = asyncio.Lock()

    def _container(self, name: str, *capabilities: str) -> dict[str, Any]:
        rights = {"runAsUser": 0, "runAsNonRoot": False, "allowPrivilegeEscalation": False}
        rights["capabilities"] = {"drop": ["ALL"], "add": capabilities}  # pyright: ignore[reportArgumentType]
        return {"name": name, "image": self._image, "command": ["sh", "-c", _MAIN], "securityContext": rights}

    async def in_network(self, pod: Pod) -> Helper:
        """Return a helper in the pod's network: our ephemeral container, which is started first if none runs.

        Kubernetes cannot remove such a container, so a new one only follows one that has ended.
        """
        names = (f"{NAME}-{number}" for number in itertools.count(1))
        name = next(each for each in names if "terminated" not in pod.status_of(each)["state"])
        if name not in own_containers(pod):
            containers = [self._container(name, "NET_ADMIN", "NET_RAW")]
            change = {"metadata": {"uid": pod.uid}, "spec": {"ephemeralContainers": containers}}
            await self.space.call("PATCH", f"pods/{pod.name}/ephemeralcontainers", change)
        if "running" not in pod.status_of(name)["state"]:
            await wait_until_started(self.space, name, fieldSelector=f"metadata.name={pod.name}")
        return Helper(self.space, pod.name, name)

    async def on_node(self, pod: Pod) -> Helper:
        """Return the helper that can signal processes on the node of ``pod``. Start it at the first use."""
        node = pod.raw["spec"]["nodeName"]
        async with self._one_at_a_time:
            if node not in self._on_nodes:
                mounts = {"volumeMounts": [{"name": "jobs", "mountPath": _JOBS}]}
                share = {"resources": {"requests": {"cpu": "50m", "memory": "32Mi"}}}  # to undo faults on a busy node
                spec = {
                    "nodeName": node,
                    "hostPID": True,
                    "containers": [self._container(NAME, "KILL") | mounts | share],
                    "volumes": [{"name": "jobs", "emptyDir": {}}],
                    "tolerations": [{"operator": "Exists"}],
                    "serviceAccountName": NAME,  # for its imagePullSecrets
                    "automountServiceAccountToken": False,
                }
                owners = [{"apiVersion": "v1", "kind": "Pod", **self._owner}]
                metadata = {"generateName": f"{NAME}-signals-", "ownerReferences": owners}
                made = await self.space.call("POST", "pods", {"metadata": metadata, "spec": spec})
                self._on_nodes[node] = made["metadata"]["name"]
        await wait_until_started(self.space, NAME, fieldSelector=f"metadata.name={self._on_nodes[node]}")
        return Helper(self.space, self._on_nodes[node], NAME)


def own_containers(pod: Pod) -> list[str]:
    """Return the names of our ephemeral containers in a pod."""
    names = (each["name"] for each in pod.raw["spec"].get("ephemeralContainers", ()))
    return [name for name in names if name.startswith(f"{NAME}-")]


async def wait_until_started(space: Namespace, container: str, **selectors: str) -> None:
    """Wait until a container of the selected pod runs; raise an EnvironmentFailure if it does not."""
    failure = f"the container {container} does not start"

    async def runs() -> bool:
        pods = [Pod(each, container) for each in await space.find("pods", **selectors)]
        if pods and "running" in pods[0].status["state"]:
            return True
        reason = pods[0].why_stuck(container) if pods else "its pod is gone"
        if not reason and "terminated" in pods[0].status["state"]:
            reason = "it has ended at once: check --image"
        if reason:
            raise EnvironmentFailure(f"{failure}: {reason}")
        return False

    if not await until(runs, bool, START_S, 0.3):
        raise EnvironmentFailure(f"{failure}: not in {START_S:g} s")
