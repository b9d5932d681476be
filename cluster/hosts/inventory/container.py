"""A server in a container that others have started, for instance by Compose.

A job is a helper container. One that changes the network joins the server's; one that controls the server gets the
engine's socket. The engine starts the latter again if it is killed or the machine restarts, and then it only undoes.
"""

import asyncio
import contextlib
import json
import os
import posixpath
import re
import secrets
import shlex
import tarfile
import tempfile
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import docker.errors
from docker.types import LogConfig, Mount

from quorumquake.cluster.hosts.docker.engine import Engine, execute, remove_container
from quorumquake.cluster.hosts.docker.helper import HOST_PATHS
from quorumquake.cluster.hosts.docker.images import PAUSE_IMAGE, VARIABLE, ensure_helper_image, ensure_pause_image
from quorumquake.cluster.hosts.docker.locality import own_socket, shares_machine
from quorumquake.cluster.hosts.host import STOP_S, Order, ServerState, Status
from quorumquake.cluster.hosts.inventory.file import NodeEntry
from quorumquake.cluster.hosts.inventory.lease import APPLY_S, JobExists, Lease, LeasedJob
from quorumquake.cluster.hosts.inventory.node import (
    FOUND_FOR,
    LOG_BYTES,
    UNKNOWN_EXIT,
    InventoryHost,
    ProcessState,
    merge_logs,
)
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure

JOB: Final = "quorumquake.job"  # the label of a helper; its value is the server's container
_LOG_LINES: Final = LOG_BYTES // 100  # the log of a day may not fit into memory
_LOG_FILE: Final = re.compile(r"""--log-file[= ]["']?([^\s"';-][^\s"';]*)""")
_CURL: Final = f"curl -fsS --max-time {APPLY_S:g} --unix-socket /engine.sock"
_PATH: Final = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class ContainerHost(InventoryHost):
    """A node with ``reach = "docker:"``. Its ``address`` follows the container's, which may change at a start."""

    def __init__(self, name: str, entry: NodeEntry) -> None:
        super().__init__(name, entry)
        self._connection: Engine | None = None
        self._container = entry.container
        self._url = f"http://engine/containers/{entry.container}"
        self._inspected: dict[str, Any] = {}
        self._log_time = 0.0
        self._log_sizes: dict[str, int] = {}
        self._tools: tuple[Lease, str] | None = None  # a helper for commands, and the start whose network it has
        self._finding_tools = asyncio.Lock()

    def _engine(self) -> Engine:
        self._connection = self._connection or Engine()
        return self._connection

    async def _call(self, method: str, *arguments: Any, **options: Any) -> Any:
        engine = self._engine()
        return await engine.call(getattr(engine.api, method), *arguments, **options)

    async def _read_state(self) -> ProcessState:
        try:
            self._inspected = found = await self._call("inspect_container", self._container)
        except docker.errors.NotFound:
            raise EnvironmentFailure(f"the engine has no container {self._container} for {self.name}") from None
        addresses = [each["IPAddress"] for each in found["NetworkSettings"]["Networks"].values() if each["IPAddress"]]
        if len(addresses) == 1:
            self.address = addresses[0]
        state = found["State"]
        runs = state["Running"] and not state["Restarting"]
        status: Status = "paused" if state["Paused"] else "running" if runs else "dead"
        return ProcessState(ServerState(status, state["Pid"] if runs else 0, state["ExitCode"]), state["StartedAt"])

    async def _new_log(self, *, skip: bool) -> bytes:
        """Return what the container and its log files have logged since the last call; with ``skip``, discard that.

        All times are the engine's, whose clock may differ from ours.
        """
        until = _seconds((await self._call("info"))["SystemTime"])
        since, self._log_time = self._log_time, until
        files = [await self._engine().call(self._new_text, path) for path in self.log_files()]
        if skip:
            return b""
        log = await self._call("logs", self._container, timestamps=True, since=since, until=until, tail=_LOG_LINES)
        return log[-LOG_BYTES:] + merge_logs(files, until)

    def log_files(self) -> list[str]:
        """Return the file that the server's command line names."""
        named = _LOG_FILE.findall(" ".join(self._inspected["Args"])) if self.role in FOUND_FOR else []
        return [posixpath.join(self._inspected["Config"]["WorkingDir"] or "/", path) for path in named[-1:]]

    def _new_text(self, path: str) -> str:
        """Return what a file has gained. The engine gives only whole files, but also those of a stopped container."""
        with contextlib.suppress(docker.errors.NotFound), tempfile.TemporaryFile() as copy:
            copy.writelines(self._engine().api.get_archive(self._container, path)[0])
            copy.seek(0)
            with tarfile.open(fileobj=copy) as archive:
                if (member := archive.next()) and member.isfile() and (file := archive.extractfile(member)):
                    known = self._log_sizes.get(path, 0)
                    self._log_sizes[path] = member.size
                    file.seek(max(known if known <= member.size else 0, member.size - LOG_BYTES))  # smaller: rotated
                    return file.read().decode(errors="replace")
        return ""

    async def _earlier_exit_code(self, log: bytes) -> int:
        del log
        engine = self._engine()
        state = self._inspected["State"]
        period = (int(_seconds(state["FinishedAt"])) - 1, f"{_seconds(state['StartedAt']):.6f}")
        filters = {"container": self._container, "event": "die"}
        api: Any = engine.api  # its types allow only whole seconds, but the engine accepts fractions
        ends = await engine.call(lambda: list(api.events(*period, filters, decode=True)))
        return int(ends[-1]["Actor"]["Attributes"]["exitCode"]) if ends else UNKNOWN_EXIT

    def job_for(self, order: Order) -> LeasedJob:
        """Return the job that kills, stops or pauses the container, and later undoes that.

        The job acts through the engine, which then does not restart the container.
        """
        post = f"{_CURL} -X POST {self._url}"
        start = f"{post}/start"
        resume = f"{post}/unpause || {_CURL} {self._url}/json | grep -q '\"Paused\":false'"
        apply, undo = {
            "kill": (f"{post}/kill", start),
            "stop": (f"{post}/stop?t={STOP_S}", start),
            "pause": (f"{post}/pause", resume),
        }[order]
        is_gone = f"{_CURL} {self._url}/json 2>&1 | grep -q 'error: 404'"
        return LeasedJob(self.job_prefix + order, apply, f"{undo} || {is_gone}", "server")

    def own_job(self, name: str, start: str, stop: str) -> LeasedJob:
        """Return the job for a user-defined fault, whose commands run in the server's container, as its user."""
        return LeasedJob(f"{self.job_prefix}own-{name}", self._in_server(start), self._in_server(stop), "commands")

    def _in_server(self, command: str) -> str:
        post = f"{_CURL} -H 'Content-Type: application/json' -d"
        order = shlex.quote(json.dumps({"Cmd": ["sh", "-c", command], "AttachStdout": True, "Tty": True}))
        return f"""
run=http://engine/exec/$({post} {order} {self._url}/exec | sed 's/.*"Id":"\\([0-9a-f]*\\)".*/\\1/')
{post} '{{"Tty":true}}' "$run/start" && {_CURL} "$run/json" | grep -q '"ExitCode":0'
"""

    async def run_own(self, command: str) -> CommandResult:
        """Run a shell command of the user in the server's container, as the container's user."""
        return await self._execute(self._container, ["sh", "-c", command])

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program of a helper in the server's network."""
        assert not stdin
        async with self._finding_tools:
            began = self._inspected["State"]["StartedAt"]
            if self._tools is None or self._tools[0].lapse or self._tools[1] != began:
                await self._end_tools()
                job = LeasedJob(f"{self.job_prefix}tools-{secrets.token_hex(3)}", controls="network")
                self._tools = (Lease(self, job), began)
                await self._tools[0].begin()
            helper = self._tools[0].job.name
        return await self._execute(helper, ["timeout", "15", *command])

    async def _end_tools(self) -> None:
        tools, self._tools = self._tools, None
        if tools is not None:
            tools[0].abandon()
            await self._engine().call(remove_container, self._engine(), tools[0].job.name)

    async def _execute(self, container: str, command: Sequence[str]) -> CommandResult:
        try:
            return await asyncio.to_thread(execute, self._engine(), container, command)
        except docker.errors.NotFound:
            raise EnvironmentFailure(f"the container {container} is gone") from None

    async def missing_prerequisites(self) -> dict[str, str]:
        """Return for ``kill``, ``stop`` and ``pause`` why each cannot work; an empty text if it can.

        This starts a trial helper with the engine's socket.
        """
        name = f"{self.job_prefix}tools-{secrets.token_hex(3)}"
        lease = Lease(self, LeasedJob(name, f"{_CURL} {self._url}/json >/dev/null", controls="commands"))
        reason = ""
        try:
            await lease.begin()
        except EnvironmentFailure as failure:
            reason = f"its helper container needs curl and the engine's socket: {failure}"
        finally:
            await lease.end()
        removed = self._inspected["HostConfig"].get("AutoRemove") and "the container would be removed when it ends"
        return {"kill": reason or removed or "", "stop": reason or removed or "", "pause": reason}

    async def jobs(self) -> list[str]:
        """Return the names of this server's job containers, without the helpers that only run commands."""
        found = await self._call("containers", all=True, filters={"label": f"{JOB}={self._container}"})
        names = [each["Names"][0].removeprefix("/") for each in found if each["Names"]]
        return [name for name in names if not name.startswith(f"{self.job_prefix}tools-")]

    async def start_job(self, job: LeasedJob) -> None:
        """Start a job in a new helper container."""
        await self._engine().call(self._start_job, self._engine(), job)

    def _start_job(self, engine: Engine, job: LeasedJob) -> None:
        api = engine.api
        borrows = shares_machine(engine) and not os.environ.get(VARIABLE)
        if borrows:
            ensure_pause_image(engine)
        mounts = [Mount(path, path, "bind", read_only=True) for path in HOST_PATHS if borrows and Path(path).exists()]
        if job.controls in ("server", "commands"):
            mounts.append(Mount("/engine.sock", own_socket(engine), "bind"))
        stays = job.controls == "server"
        script = f'{job.script()}wait "$applying"\n'
        if stays:
            removal = f"{_CURL} -X DELETE http://engine/containers/{job.name}?force=1"
            script = f'if mkdir /begun; then {script}fi\nsh -c "$UNDO" && {removal}'
        host_config = api.create_host_config(
            network_mode=f"container:{self._container}" if job.controls == "network" else "none",
            mounts=mounts,
            tmpfs={"/run": ""},  # for the lock of iptables
            init=False,
            auto_remove=not stays,
            restart_policy={"Name": "always"} if stays else None,
            cap_drop=["ALL"],
            cap_add=["NET_ADMIN", "NET_RAW"] if job.controls == "network" else ["DAC_OVERRIDE"],
            security_opt=["no-new-privileges", "label=disable"],
            log_config=LogConfig(type="json-file"),
        )
        try:
            api.create_container(
                PAUSE_IMAGE if borrows else ensure_helper_image(engine),
                name=job.name,
                entrypoint=["/bin/sh", "-c", script if stays else f'{script}sh -c "$UNDO"'],
                environment=[_PATH, f"UNDO={job.undo}"],
                labels={JOB: self._container},
                stop_signal="SIGTERM",  # else the engine takes each renewal for an order to stop
                host_config=host_config,
            )
        except docker.errors.APIError as error:
            if error.status_code == 409:
                raise JobExists(f"the job {job.name} exists already") from None
            raise
        api.start(job.name)

    async def job_output(self, name: str) -> str:
        """Return the last lines that a job's container has printed; empty if the container is gone."""
        with contextlib.suppress(docker.errors.NotFound):
            return (await self._call("logs", name, tail=20)).decode(errors="replace")
        return ""

    async def renew_job(self, name: str) -> bool:
        """Renew a job's lease by SIGUSR1; return False if its container has ended or was restarted."""
        try:
            found = await self._call("inspect_container", name)
            if not found["State"]["Running"] or found["RestartCount"]:
                return False
            await self._call("kill", name, "SIGUSR1")
        except docker.errors.NotFound:
            return False
        return True

    async def end_job(self, name: str) -> None:
        """Undo a job's fault, and remove its container.

        The harness runs the undo command to see its result. A container that has ended has run the command itself.
        """
        with contextlib.suppress(docker.errors.NotFound):
            found = await self._call("inspect_container", name)
            if found["State"]["Running"] and "UNDO=:" not in found["Config"]["Env"]:
                result = await self._execute(name, ["sh", "-c", 'eval "$UNDO"'])
                if result.status:
                    raise EnvironmentFailure(f"{name} cannot be undone: {result.complaint}")
        await self._engine().call(remove_container, self._engine(), name)

    async def close(self) -> None:
        """Stop renewing leases, remove the helper that runs commands, and close the connection to the engine."""
        await super().close()
        with contextlib.suppress(EnvironmentFailure):  # it ends by itself
            await self._end_tools()
        if self._connection is not None:
            self._connection.close()


def _seconds(time: str) -> float:
    return datetime.fromisoformat(time).timestamp()
