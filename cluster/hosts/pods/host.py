"""A server in a pod. The name stays when the pod is replaced, while its address and its helpers change."""

import asyncio
import contextlib
import math
import re
import time
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.cluster.hosts.host import Order, ServerState
from quorumquake.cluster.hosts.inventory.file import NodeEntry
from quorumquake.cluster.hosts.inventory.lease import LeasedJob
from quorumquake.cluster.hosts.inventory.node import LOG_BYTES, UNKNOWN_EXIT, InventoryHost, ProcessState
from quorumquake.cluster.hosts.pods.api import Pod, Refusal
from quorumquake.cluster.hosts.pods.helpers import Helper, Helpers
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure

PROBE_S: Final = 60.0  # after a fault, the kubelet may still be ending a server whose probe has failed
_SECONDS: Final = len("2026-01-01T00:00:00")
_AFTER_SIGNALS: Final = (0, 137, 143)
# CRI-O's monitor of the container is in crio-conmon-ID, and must not match.
_PROCESSES: Final = """
pids=$(grep -lE '(/|:|containerd-|crio-|docker-){container}' /proc/[0-9]*/cgroup 2>/dev/null | cut -d / -f 3)
states() {{ for pid in $pids; do sed -n 's/^State:.\\(.\\).*/\\1/p' "/proc/$pid/status" 2>/dev/null; done; }}
send() {{
    for pid in $pids; do kill "-$1" "$pid" && sent=1; done
    [ -n "$sent" ] || {{ echo "no process of the container takes the signal" >&2; exit 1; }}
}}
within() {{ for _ in $(seq 100); do eval "$1" && exit 0; sleep 0.1; done; echo "$2"; exit 1; }}
"""
_KILL: Final = "send KILL; within '! states | grep -qv Z' 'the process is still there'"
_PAUSE: Final = "send STOP; within '! states | grep -qv -e T -e Z && states | grep -q T' 'the process does not stop'"
_AWAKE: Final = "states | grep -q T || states | grep -v Z || :"  # a probe may start a process beside a frozen one
_RESUME: Final = """[ -z "$pids" ] || kill -CONT $pids; within '! states | grep -q T' 'the process is still stopped'"""


class PodHost(InventoryHost):
    """Implements ``Host``, but only the kubelet starts its server: see ``PodServers``.

    Attributes:
        pod: as it was last seen.
        probe_restarts: how often a liveness probe has ended the server during one of our faults.
    """

    def __init__(self, pod: Pod, entry: NodeEntry, helpers: Helpers) -> None:
        super().__init__(pod.name, entry)
        self.pod = pod
        self.probe_restarts = 0
        self._helpers = helpers
        self.space = helpers.space
        self._places: dict[str, Helper] = {}  # of the jobs
        self._finding_tools = asyncio.Lock()
        self._disturbed = -math.inf  # when a job of a fault was last known to run
        self._log_time = b""
        self._ended_at = ""  # the time of the exit whose log is read next

    async def _look(self) -> bool:
        """Refresh ``pod`` and ``address``; return False if no pod has this name and these labels."""
        selectors = {"labelSelector": self.pod.selector, "fieldSelector": f"metadata.name={self.name}"}
        pods = await self.space.find("pods", **selectors)
        if not pods:
            return False
        self.pod = Pod(pods[0], self.role, self.pod.selector)
        self.address = pods[0]["status"].get("podIP", self.address)
        return True

    async def _read_state(self) -> ProcessState:
        exists = await self._look()
        last = self._last
        status = self.pod.status
        if not exists or not status.get("containerID"):
            return ProcessState(ServerState("dead", exit_code=UNKNOWN_EXIT), last.began if last else "")
        began = status["containerID"]
        if "running" not in status["state"]:
            return ProcessState(ServerState("dead", exit_code=self._end_of(began).get("exitCode", UNKNOWN_EXIT)), began)
        job = self._lease and self._lease.job
        if job and job.name in self._places and began.rpartition("/")[2] in job.apply:
            shown = await self._places[job.name].script(self._on_processes(_AWAKE))
            return ProcessState(ServerState("running" if shown else "paused"), began)
        return ProcessState(ServerState("running"), began)

    def _end_of(self, container: str) -> dict[str, Any]:
        ends = (self.pod.status[state].get("terminated", {}) for state in ("state", "lastState"))
        return next((end for end in ends if end.get("containerID") == container), {})

    async def _earlier_exit_code(self, log: bytes) -> int:
        del log
        return self._end_of(self._last.began if self._last else "").get("exitCode", UNKNOWN_EXIT)

    async def _note_exit(self, at: int, ended: ProcessState | None) -> None:
        """Record an exit of the server, unless the kubelet ended it because our fault failed its liveness probe.

        ``at`` is the time of the exit. ``ended`` is the state of the ended process; None uses the last known state.
        """
        process = ended or self._last
        end = self._end_of(process.began if process else "")
        is_oom = end.get("reason") == "OOMKilled"
        is_ours = time.monotonic() < self._disturbed + PROBE_S and end.get("exitCode") in _AFTER_SIGNALS
        by_probe = is_ours and not is_oom and await self._failed_probe_since(end["startedAt"])
        self._ended_at = end.get("finishedAt") or ""
        await super()._note_exit(at, ended)
        if by_probe:
            self.events.pop()
            self.probe_restarts += 1
        elif is_oom:
            event = self.events.pop()
            line = b"the kubelet reports OOMKilled: the container ran out of memory\n"
            explained = event._replace(read_log=lambda *period: event.read_log(*period) + line, is_oom=lambda: True)
            self.events.append(explained)

    async def is_being_restarted(self) -> bool:
        """Return whether the kubelet has begun to end the running server because of its liveness probe."""
        running = self.pod.status["state"].get("running")
        return running is not None and await self._failed_probe_since(running["startedAt"])

    async def _failed_probe_since(self, began: str) -> bool:
        if "livenessProbe" not in self.pod.container:
            return False
        events = await self.space.find("events", fieldSelector=f"involvedObject.uid={self.pod.uid},reason=Killing")
        words = f"Container {self.role} failed liveness probe"
        return any(words in each["message"] and (each.get("lastTimestamp") or "") > began for each in events)

    async def _new_log(self, *, skip: bool) -> bytes:
        """Return what the server has logged since the last call; with ``skip``, discard that.

        After an exit, this is the log of the container that has ended. All times are the node's.
        """
        ended = self._ended_at.encode()[:_SECONDS]
        self._ended_at = ""
        if skip:
            self._log_time = self.pod.status["state"].get("running", {}).get("startedAt", "").encode()[:_SECONDS]
        lines = await self._read_log(tailLines=1) if skip else await self._read_log()
        if ended:  # the kubelet may have restarted it, although the API does not say so yet
            lines = [line for line in await self._read_log(previous=True) or lines if line[:_SECONDS] <= ended]
        self._log_time = max([self._log_time, *(line.partition(b" ")[0] for line in lines)])
        return b"" if skip else b"".join(lines)[-LOG_BYTES:]

    async def _read_log(self, **query: Any) -> list[bytes]:
        query |= {"sinceTime": f"{self._log_time[:_SECONDS].decode()}Z"} if self._log_time else {}
        log = b""
        with contextlib.suppress(Refusal):  # the pod or the container is gone
            log = await self.space.call("GET", f"pods/{self.name}/log", container=self.role, timestamps=True, **query)
        timed = re.findall(rb"^((\d{4}-\d\d-\d\dT\S+) .*\n)", log, re.MULTILINE)
        return [line for line, at in timed if at > self._log_time]

    def _on_processes(self, commands: str) -> str:
        container = self.pod.status.get("containerID", "").rpartition("/")[2]
        if not re.fullmatch("[0-9a-f]{64}", container):  # anything shorter could match other processes of the node
            raise EnvironmentFailure(f"{self.name} has no container with a known id")
        return _PROCESSES.format(container=container) + commands

    async def kill(self) -> None:
        """Send SIGKILL, and see on the node that the process has ended."""
        await (await self._helpers.on_node(self.pod)).script(self._on_processes(_KILL))

    async def delete(self, grace_s: int) -> None:
        """Delete this very pod. With a grace period, its replacement starts only after its server has ended."""
        if reason := self.pod.why_no_deletion:
            raise EnvironmentFailure(f"{self.name} is not deleted: {reason}")
        await self._keep_log()
        options = {"gracePeriodSeconds": max(grace_s, 1), "preconditions": {"uid": self.pod.uid}}
        await self.space.call("DELETE", f"pods/{self.name}", options)

    def job_for(self, order: Order) -> LeasedJob:
        """Return the job that pauses and resumes the server. Kubernetes itself undoes a kill and a deletion.

        ``order`` must be ``pause``.
        """
        assert order == "pause"
        if reason := self.pod.why_no_pause:
            raise EnvironmentFailure(f"{self.name} is not paused: {reason}")
        return LeasedJob(self.job_prefix + order, self._on_processes(_PAUSE), self._on_processes(_RESUME), "server")

    async def missing_prerequisites(self) -> dict[str, str]:
        """Return for ``kill`` and ``pause`` why signals cannot be sent; empty texts if they can.

        This starts the helper for signals, which Pod Security may refuse.
        """
        reason = ""
        try:
            await (await self._helpers.on_node(self.pod)).script(self._on_processes("send 0"))
        except EnvironmentFailure as failure:
            reason = f"signals need a pod with hostPID: {failure}"
        return {"kill": reason, "pause": reason}

    async def _tools(self) -> Helper:
        async with self._finding_tools:
            await self._look()
            return await self._helpers.in_network(self.pod)

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program in the pod's ephemeral helper container, for at most 15 s. ``stdin`` must be empty."""
        assert not stdin
        if self.pod.raw["spec"].get("hostNetwork"):
            return CommandResult(1, "", "its pod has hostNetwork, so the rules would be those of the whole node")
        return await (await self._tools()).run(["timeout", "15", *command])

    async def jobs(self) -> list[str]:
        """Return the names of the jobs in the pod's ephemeral container.

        Jobs that send signals are left out: they end with the run that has started them.
        """
        return await (await self._tools()).jobs()

    async def start_job(self, job: LeasedJob) -> None:
        """Start a network job in the pod's ephemeral container, and any other job in the helper on its node."""
        place = await (self._tools() if job.controls == "network" else self._helpers.on_node(self.pod))
        self._places[job.name] = place
        self._disturbed = time.monotonic()
        await place.start_job(job)

    async def job_output(self, name: str) -> str:
        """Return the last lines that a job has printed; empty if its helper is gone."""
        return await self._places[name].job_output(name) if await self._holds(name) else ""

    async def renew_job(self, name: str) -> bool:
        """Renew a job's lease; return False if the job or its helper no longer runs."""
        self._disturbed = time.monotonic()
        return await self._holds(name) and await self._places[name].renew_job(name)

    async def end_job(self, name: str) -> None:
        """Undo a job's fault and remove the job, if its helper still runs."""
        if name not in self._places and name.endswith("network"):  # of an earlier run
            self._places[name] = await self._tools()
        if await self._holds(name):
            await self._places[name].end_job(name)

    async def _holds(self, name: str) -> bool:
        """Whether the helper of a job still runs. An ephemeral container ends with its pod, and so do its rules."""
        if (place := self._places.get(name)) is None:
            return False
        return place.pod != self.name or (
            await self._look() and "running" in self.pod.status_of(place.container)["state"]
        )
