"""A way to reach nodes, as in tests/recipes/cluster.md: each server is a child process in a network namespace."""

import asyncio
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from quorumquake.cluster.hosts.host import STOP_S, Order, ServerState
from quorumquake.cluster.linux.machine import COMMAND_S, CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure


class ProcessHost:
    """Implements ``Host``.

    Args:
        name: the name of the node.
        role: what its server is.
        address: its address.
        port: the port of its server.
        namespace: the path of its network namespace, such as ``/run/netns/n1``.
        server: the command line of its server.
    """

    def __init__(self, name: str, role: str, address: str, port: int, *, namespace: str, server: Sequence[str]) -> None:
        self.name = name
        self.role = role
        self.address = address
        self.port = port
        self._enter = ["nsenter", f"--net={namespace}"]
        self._server = server
        self._process: subprocess.Popen[bytes] | None = None

    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a command in the namespace."""
        try:
            done = await asyncio.to_thread(
                subprocess.run, [*self._enter, *command], input=stdin, capture_output=True, text=True, timeout=COMMAND_S
            )
        except subprocess.TimeoutExpired:
            raise EnvironmentFailure(f"{command[0]} did not end within {COMMAND_S:g} s on {self.name}") from None
        return CommandResult(done.returncode, done.stdout, done.stderr)

    async def state(self) -> ServerState:
        """Ask the kernel."""
        if self._process is None:
            return ServerState("dead")
        if (code := self._process.poll()) is not None:
            return ServerState("dead", exit_code=128 - code if code < 0 else code)
        return ServerState("paused" if _is_stopped(self._process.pid) else "running", self._process.pid)

    async def order(self, order: Order) -> None:
        """Start the server, or send it a signal."""
        if order == "start":
            self._process = await asyncio.to_thread(subprocess.Popen, [*self._enter, *self._server])
            return
        assert self._process is not None
        match order:
            case "pause":
                self._process.send_signal(signal.SIGSTOP)
            case "resume":
                self._process.send_signal(signal.SIGCONT)
            case "kill":
                self._process.kill()
            case "stop":
                self._process.terminate()
                self._process.send_signal(signal.SIGCONT)  # a frozen server could not react
                try:
                    await asyncio.to_thread(self._process.wait, STOP_S)
                except subprocess.TimeoutExpired:
                    self._process.kill()


def _is_stopped(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"
