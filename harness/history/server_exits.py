"""Servers that ended although no fault had stopped them, as ``exits.json`` in a run folder lists them."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import read_regular

# A crash is a failure of the server itself: a panic, or a signal such as SIGSEGV. Anything else may have other reasons.
# "unwatched" is no exit: the harness could not watch the servers from this time on, so a crash may be missing.
# Nor is "full": the node's disk has filled although no fault had filled it.
Cause = Literal["crash", "other", "unwatched", "full"]

START_S: Final = 60  # after this time without success, a server counts as unable to start
KILLED: Final = 137  # the exit code after SIGKILL

# What servers log if they give up because of their disks. TiKV ends itself after a minute without a successful write.
DISK_FULL: Final = re.compile(r"No space left on device|os error 28\b|\bENOSPC\b", re.IGNORECASE)
DISK_HANGS: Final = re.compile(r"fail-fast: (?:TiKV self-killed due to disk|disk probe timed out)")
# What they log if they cannot read their own files.
_DAMAGE: Final = re.compile(
    r"corrupt|checksum|crc mismatch|bad magic|truncate required|malformed|invalid database", re.IGNORECASE
)
_FATAL: Final = re.compile(r'\[FATAL\]|"level":"(?:FATAL|fatal)"')
_ROUTINE: Final = re.compile(r'(?:\[|"level":")(?:DEBUG|INFO|WARN)', re.IGNORECASE)
_TRACE: Final = re.compile(r' \[(?:backtrace|stack)=|,"(?:backtrace|stack)":')


class ServerExit(msgspec.Struct):
    """The end of a server's process that no fault has caused.

    Attributes:
        time: when it ended, in nanoseconds since the start of the run; negative if that was before the first operation.
        node: the name of the server.
        exit_code: the exit code of the process; 128 plus the number of the signal that killed it.
        cause: what its exit code and its log say.
        lines: the first lines of the panic, or else the last lines of the log.
        restarted: when the server was started again, like ``time``; None if it was down until the end.
        failed_starts: how often the server gave up in a row while it started, the first time at ``time``. The harness
            then starts it again. 0: it had served before it ended.
    """

    time: int
    node: str
    exit_code: int
    cause: Cause
    lines: list[str] = []
    restarted: int | None = None
    failed_starts: int = 0

    @staticmethod
    def unwatched(time: int, lines: list[str]) -> ServerExit:
        """The entry for servers that could not be watched from ``time`` on; ``lines`` say why."""
        return ServerExit(time, "", 0, "unwatched", lines)

    @property
    def failing(self) -> bool:
        """Whether the server gave up while it started, and has not started since."""
        return self.failed_starts > 0 and self.restarted is None

    @property
    def recovered(self) -> bool:
        """Whether the server gave up while it started, and started in the end."""
        return self.failed_starts > 0 and self.restarted is not None

    @property
    def reason(self) -> str:
        """The line of the log that says why it ended: the panic, or the last fatal error, or the last line."""
        fatal = self.lines[:1] if self.cause == "crash" else [line for line in self.lines if _FATAL.search(line)]
        return _TRACE.split((fatal or self.lines or [""])[-1])[0]

    @property
    def names_damage(self) -> bool:
        """Whether the server ended because it found its files damaged."""
        is_error = self.exit_code != KILLED and not _ROUTINE.search(self.reason)
        return is_error and bool(_DAMAGE.search(self.reason)) and not self.disk_error

    @property
    def disk_error(self) -> str:
        """The line of its log which says that its disk is full or hangs; empty if there is none."""
        return next((line for line in self.lines if DISK_FULL.search(line) or DISK_HANGS.search(line)), "")

    def describe(self) -> str:
        """Say what happened, in a sentence without a full stop: ``kv2 crashed at 12.3 s (exit code 1)``."""
        when = f"at {self.time / SECOND:.1f} s" if self.time >= 0 else "before the first operation"
        if self.cause == "unwatched":
            return (
                f"the harness could not watch the servers after {self.time / SECOND:.1f} s: it may have missed a crash"
            )
        if self.cause == "full":
            return f"the disk of {self.node} was full {when}, although no fault had filled it"
        code = f"exit code {self.exit_code}" + (", killed by SIGKILL" if self.exit_code == KILLED else "")
        if self.failed_starts:
            times = f" {self.failed_starts} times" if self.failed_starts > 1 else ""
            return f"{self.node} gave up{times} while it started{', first' if times else ''} {when} ({code})"
        verb = "crashed" if self.cause == "crash" else "ended, although no fault had stopped it,"
        return f"{self.node} {verb} {when} ({code})"

    def describe_end(self) -> str:
        """Say how it went on, as the end of that sentence: `` and was down until the end``."""
        if self.cause in ("unwatched", "full"):
            return ""
        if self.restarted is None:
            return " and was down until the end"
        when = f" at {self.restarted / SECOND:.1f} s" if self.restarted >= 0 else ""
        return f"; it started{when}" if self.failed_starts else f"; it was started again{when}"


def read_exits(path: Path) -> list[ServerExit] | None:
    """Return the exits; None if there is no such file, because the harness could not watch the servers.

    Raises:
        UsageError: the file is damaged. Ignoring it could hide a crash.
    """
    try:
        return msgspec.json.decode(read_regular(path), type=list[ServerExit])
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{path} is not a list of server exits: {error}") from None
