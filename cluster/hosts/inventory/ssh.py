"""Commands by SSH, with the user's configuration, agent, jump hosts and known hosts."""

import asyncio
import contextlib
import re
import shlex
from collections.abc import Sequence
from typing import Any, Final

lazy import asyncssh  # an extra; ``_open`` reports if it is missing

from quorumquake.cluster.hosts.inventory.file import SSH_URL
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.install_hint import install_hint

CONNECT_S: Final = 15.0
COMMAND_S: Final = 15.0
_SESSIONS: Final = 8  # at a time; sshd allows 10 on a connection


class Ssh:
    """One connection to ``ssh://[USER@]HOST[:PORT]``. It is made when it is needed, and again after a failure."""

    def __init__(self, url: str) -> None:
        self.url = url
        self._connection: asyncssh.SSHClientConnection | None = None
        self._connecting = asyncio.Lock()
        self._sessions = asyncio.Semaphore(_SESSIONS)

    async def run(self, command: Sequence[str], stdin: str = "", limit_s: float = COMMAND_S) -> CommandResult:
        """Run a program as the user who logs in. Each word is quoted.

        Raises:
            EnvironmentFailure: there is no connection, or the program does not end in time.
        """
        connection = await self._connect()
        try:
            async with self._sessions, asyncio.timeout(limit_s):
                given: dict[str, Any] = {"input": stdin} if stdin else {"stdin": asyncssh.DEVNULL}
                done = await connection.run(shlex.join(command), errors="replace", request_pty=False, **given)
        except TimeoutError:
            why = f"no answer within {limit_s:g} s"
        except (asyncssh.Error, OSError) as error:
            why = str(error)
        else:
            if done.returncode is not None:
                return CommandResult(done.returncode, str(done.stdout or ""), str(done.stderr or ""))
            why = "the connection has ended"
        self._drop(connection)
        raise EnvironmentFailure(f"a command on {self.url} fails: {why}")

    async def _connect(self) -> asyncssh.SSHClientConnection:
        async with self._connecting:
            if self._connection is None or self._connection.is_closed():
                self._connection = await _open(self.url)
            return self._connection

    def _drop(self, connection: asyncssh.SSHClientConnection) -> None:
        connection.abort()
        if self._connection is connection:
            self._connection = None

    async def close(self) -> None:
        """Close the connection, if there is one."""
        if (connection := self._connection) is not None:
            connection.close()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(connection.wait_closed(), 1)
            self._drop(connection)


def _place(parts: re.Match[str]) -> dict[str, Any]:
    """Convert a parsed SSH URL to options of asyncssh. What the URL leaves out comes from the user's configuration."""
    return {"host": parts["host"], "port": int(parts["port"] or 0) or (), "username": parts["user"] or (), "config": ()}


def _accepts_any_key(url: str, jumps: int = 5) -> bool:
    """Whether the configuration lets asyncssh trust this host, or one of its jump hosts, whatever key it shows.

    ``jumps`` limits the depth of the search through jump hosts.
    """
    if not jumps or (parts := SSH_URL.fullmatch(url)) is None:
        return False
    options = asyncssh.SSHClientConnectionOptions(**_place(parts))
    hops = options.tunnel.split(",") if isinstance(options.tunnel, str) else ()
    return options.known_hosts is None or any(_accepts_any_key(f"ssh://{hop}", jumps - 1) for hop in hops)


async def _open(url: str) -> asyncssh.SSHClientConnection:
    try:
        import asyncssh  # noqa: PLC0415 (optional)
    except ImportError:
        raise EnvironmentFailure(f"{url} needs asyncssh: {install_hint(extra='ssh')}") from None
    parts = SSH_URL.fullmatch(url)
    assert parts is not None
    place = _place(parts)
    try:
        async with asyncio.timeout(CONNECT_S):
            if await asyncio.to_thread(_accepts_any_key, url):
                raise EnvironmentFailure(f"{url} is refused: with UserKnownHostsFile none, its key cannot be known")
            # Dead connections end after 6 s, so that a new one can still renew the leases.
            return await asyncssh.connect(**place, keepalive_interval=2, keepalive_count_max=3)
    except asyncssh.HostKeyNotVerifiable:
        why = "its host key, or that of a jump host, is unknown or has changed; log in once with ssh to check it"
    except asyncssh.PermissionDenied:
        why = "it accepts none of your keys; add the right one to the agent, or as IdentityFile to ~/.ssh/config"
    except TimeoutError:
        why = f"no answer within {CONNECT_S:g} s"
    except (asyncssh.Error, OSError, ValueError) as error:
        why = str(error)
    raise EnvironmentFailure(f"cannot log in at {url}: {why}")
