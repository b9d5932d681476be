"""The base of all hosts of an inventory: orders are jobs with a lease, and polling the state detects exits.

The log files count too: PD and TiKV write a panic there, and neither to the journal nor to the engine.
"""

import contextlib
import re
import shutil
import tempfile
import time
from abc import abstractmethod
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Final, NamedTuple

from quorumquake.cluster.hosts.exits import ServerEvent
from quorumquake.cluster.hosts.host import Order, ServerState
from quorumquake.cluster.hosts.inventory.file import NodeEntry
from quorumquake.cluster.hosts.inventory.lease import Lease, LeasedJob, RunsJobs
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure

UNKNOWN_EXIT: Final = -1  # the server has started again, and nothing says how it had ended
LOG_BYTES: Final = 50_000_000  # of each log, at one time
_TIME: Final = re.compile(rb"^\d{4}-\d\d-\d\dT\S+ ", re.MULTILINE)

FOUND_FOR: Final = ("pd", "tikv")  # the roles whose log files the harness finds by itself

_IN_JOURNAL: Final = re.compile(r"(\d+\.\d+) \S+ \S+: (.*)")
_OF_TIKV: Final = re.compile(r'(?:\[|\{(?:.*?,)??"time":")(\d{4})/(\d\d)/(\d\d) ([\d:.]+) ([+-]\d\d:\d\d)')


class ProcessState(NamedTuple):
    """The state of a server. ``began`` is different for each of its starts."""

    state: ServerState
    began: str

    @property
    def runs(self) -> bool:
        """Whether the server has a process."""
        return self.state.status in ("running", "paused")


class InventoryHost(RunsJobs):
    """Implements ``Host``. A subclass says how to reach the node.

    Attributes:
        events: the starts and exits that ``state`` has found; their reader removes them.
        job_prefix: begins the names of the jobs of this server on its machine.
    """

    def __init__(self, name: str, entry: NodeEntry) -> None:
        self.name = name
        self.role = entry.role
        self.address = entry.address
        self.port = entry.ports[0]
        self.entry = entry
        self.events: deque[ServerEvent] = deque()
        server = entry.container or entry.unit.removesuffix(".service")
        self.job_prefix = f"quorumquake.{re.sub(r'[^A-Za-z0-9_-]', '_', server)}."
        self._lease: Lease | None = None
        self._lapse = ""
        self._last: ProcessState | None = None
        self._log: IO[bytes] | None = None

    async def state(self) -> ServerState:
        """Ask for the state of the server, and note whether it has ended or started since the last call."""
        process = await self._read_state()
        at = time.time_ns()
        last = self._last or process
        is_new = process.began != last.began
        if self._last is None:
            await self._new_log(skip=True)
        if last.runs and (is_new or not process.runs):
            await self._note_exit(at, process if not is_new else None)
        if is_new and (process.runs or process.began):
            self.events.append(ServerEvent(at + 1, self.name, None, lambda *_: b""))
            if not process.runs:
                await self._note_exit(at + 2, process)
        self._last = process
        return process.state

    @property
    def serves(self) -> bool:
        """Whether the server was running at the last call of ``state``."""
        return self._last is not None and self._last.state.status == "running"

    def require_usable(self) -> None:
        """Raise an EnvironmentFailure if the first call of ``state`` has found that no run can use this node."""

    def log_files(self) -> list[str]:
        """Return the paths of the server's log files, which are read besides its systemd or Docker log.

        There are none by default. Call ``state`` first.
        """
        return []

    async def _note_exit(self, at: int, ended: ProcessState | None) -> None:
        log = await self._keep_log()
        code = ended.state.exit_code if ended else await self._earlier_exit_code(log)
        text = _TIME.sub(b"", log)
        self.events.append(ServerEvent(at, self.name, code, lambda *_: text))

    async def _keep_log(self) -> bytes:
        log = await self._new_log(skip=False)
        self._log = self._log or tempfile.TemporaryFile()  # noqa: SIM115 (``close`` closes it)
        self._log.write(log)
        return log

    async def save_log(self, path: Path) -> None:
        """Write what the server has logged since the first call of ``state``, as far as it can be had."""
        try:
            if self._last is not None:
                await self._keep_log()
        finally:
            if self._log is not None:
                self._log.seek(0)
                with path.open("wb") as file:
                    shutil.copyfileobj(self._log, file)

    async def order(self, order: Order) -> None:
        """Start a leased job that kills, stops or pauses the server; for ``start`` and ``resume``, end that job.

        This does not restart a server that ended by itself.
        """
        if order in ("start", "resume"):
            await self._end_order()
            return
        if self._lease is not None:
            raise EnvironmentFailure(f"another fault holds {self.name} down")
        self._lease = Lease(self, self.job_for(order))
        self._lapse = ""
        await self._lease.begin()

    async def _end_order(self) -> None:
        if self._lease is not None:
            self._lapse = await self._lease.end()
            self._lease = None

    async def release(self) -> str:
        """Undo the server's last kill, stop or pause, if it is still in force.

        Return a warning if that fault may have ended early because its lease expired; else an empty string.
        """
        await self._end_order()
        lapse, self._lapse = self._lapse, ""
        return lapse

    async def close(self) -> None:
        """Close the connection. Jobs that are left end by themselves."""
        if self._lease is not None:
            self._lease.abandon()
        if self._log is not None:
            self._log.close()

    @abstractmethod
    async def _read_state(self) -> ProcessState:
        """Ask for the state of the server."""

    @abstractmethod
    async def _new_log(self, *, skip: bool) -> bytes:
        """Return the lines logged since the last call, each prefixed by its time; with ``skip``, discard them."""

    @abstractmethod
    async def _earlier_exit_code(self, log: bytes) -> int:
        """Return the exit code of the server's previous process. ``log`` is the result of ``_new_log``."""

    @abstractmethod
    def job_for(self, order: Order) -> LeasedJob:
        """Return the job for ``kill``, ``stop`` or ``pause``."""

    def own_job(self, name: str, start: str, stop: str) -> LeasedJob:
        """Return the job that applies a user-defined fault by the command ``start``, and undoes it by ``stop``.

        Only nodes from a hosts file support this. The base class raises NotImplementedError.
        """
        raise NotImplementedError

    async def run_own(self, command: str) -> CommandResult:
        """Run a command of the user where the server runs."""
        raise NotImplementedError

    @abstractmethod
    async def run(self, command: Sequence[str], stdin: str = "") -> CommandResult:
        """Run a program in the node's network, as root."""

    @abstractmethod
    async def missing_prerequisites(self) -> dict[str, str]:
        """Return for ``kill``, ``stop`` and ``pause`` what is missing; empty texts if they work."""

    @abstractmethod
    async def jobs(self) -> list[str]:
        """Return the names of the jobs of this server, also those of other runs."""


def merge_logs(logs: Iterable[str], now: float) -> bytes:
    """Return the lines of journals and files in the order of their times, each after its time."""
    lines = sorted((line for log in logs for line in _timed(log, now)), key=lambda line: line[0])
    return "".join(f"{at.isoformat()} {text}\n" for at, text in lines).encode()


def _timed(log: str, now: float) -> Iterator[tuple[datetime, str]]:
    """Give each line its time; one without gets that of the line before, or else ``now``."""
    at = datetime.fromtimestamp(now, UTC)
    for line in log.splitlines():
        text = line
        if found := _IN_JOURNAL.match(line):
            at = datetime.fromtimestamp(float(found[1]), UTC)
            text = found[2]
        elif found := _OF_TIKV.match(line):
            with contextlib.suppress(ValueError):
                at = datetime.fromisoformat(found.expand(r"\1-\2-\3T\4\5"))
        yield at, text
