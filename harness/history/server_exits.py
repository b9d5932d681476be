"""Servers that ended although no fault had stopped them, as ``exits.json`` in a run folder lists them."""

import re
from collections.abc import Iterable
from typing import Final, Literal

import msgspec
from msgspec.structs import replace

from quorumquake.harness.core.anomaly import Anomaly
from quorumquake.harness.core.finding import CRASHES
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.known import without_numbers
from quorumquake.harness.core.panics import panic_signature
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.panic_words import FATAL, TRACE, OwnWords, is_further_panic, own_words

# A crash is a failure of the server itself: a panic, or a signal such as SIGSEGV. Anything else may have other reasons.
# "unwatched" is no exit: the harness could not watch the servers from this time on, so a crash may be missing.
# Nor is "full": the node's disk has filled although no fault had filled it.
Cause = Literal["crash", "other", "unwatched", "full"]

START_S: Final = 60  # after this time without success, a server counts as unable to start
KILLED: Final = 137  # the exit code after SIGKILL

# What servers log if they give up because of their disks. TiKV ends itself after a minute without a successful write.
# Raft Engine has words of its own, and so has the SQLite of PD's dashboard; etcd's NOSPACE means its quota.
DISK_FULL: Final = re.compile(
    r"No space left on device|os error 28\b|\bENOSPC\b|database or disk is full|(?-i:\bStorageFull\b|\bnospace\b)",
    re.IGNORECASE,
)
DISK_HANGS: Final = re.compile(r"fail-fast: (?:TiKV self-killed due to disk|disk probe timed out)")
# What they log if they cannot read their own files.
_DAMAGE: Final = re.compile(
    r"corrupt|checksum|crc mismatch|bad magic|truncate required|malformed|invalid database", re.IGNORECASE
)
# A server that lacks resources may panic, too, but that is no defect of the server.
NO_RESOURCES: Final = re.compile(
    r"out of memory|memory allocation of \d+ bytes failed|Cannot allocate memory"
    rf"|Too many open files|os error (?:12|24)\b|{DISK_FULL.pattern}|{DISK_HANGS.pattern}",
    re.IGNORECASE,
)
# Causes of a failed start that lie outside the server's files. "[PD:" only begins the codes of PD's own errors.
_OUTSIDE: Final = re.compile(
    r"(?<![a-z])pd(?![a-z]|:\w+:Err)|timestamp|deadline|timed? ?out|cancel|leader|quorum|etcdserver: |tombstone"
    r"|cluster.?id|compatible|connect|unavailable|unreachable|rpc|address|\bbind|\blisten|\bdial|no such host"
    r"|certificate|\btls\b|security|config|\bflags?\b|\btoml\b|another instance|file descriptors|\bclock|time jumped"
    r"|permission denied|not permitted|read-only file|input/output error|quota exceeded|spawn"
    rf"|{NO_RESOURCES.pattern}",
    re.IGNORECASE,
)
# Exit codes of an orderly stop, of SIGKILL and SIGTERM, and of a program that could not be executed.
_NOT_BY_ITSELF: Final = (0, 125, 126, 127, KILLED, 143)
_SHOWN: Final = 5  # lines of a log that names no cause
_ALIKE: Final = 300  # characters; a longer message goes on with a dump of the server's state
_GO: Final = ("panic: ", "fatal error: ", "SIG")
_GO_PLACE: Final = re.compile(r"\s+(?!(?:\S*/)?runtime/)(\S+\.go:\d+)")  # not in Go's own runtime
_LOCATION: Final = re.compile(r' \[location=[^]]+\]|,"location":"[^"]+"')
_ROUTINE: Final = re.compile(r'(?:\[|"level":")(?:DEBUG|INFO|WARN)', re.IGNORECASE)

FAILPOINT_MARK: Final = "set by quorumquake"
# After a panic TiKV has two loggers, which may tear each other's lines. Only the message is written in one piece.
FAILPOINT_PANIC_LINE: Final = re.compile(rf"panic at the failpoint ([\w-]+) of (\S+), {FAILPOINT_MARK}")


def failpoint_message(action: str, point: str, node: str) -> str:
    """Return what a store logs when a failpoint fires that the harness has set."""
    return f"{action} at the failpoint {point} of {node}, {FAILPOINT_MARK}"


class ServerExit(msgspec.Struct):
    """The end of a server's process that no fault has caused.

    Attributes:
        time: when it ended, in nanoseconds since the start of the run; negative if that was before the first operation.
        node: the name of the server.
        exit_code: the exit code of the process; 128 plus the number of the signal that killed it.
        cause: what its exit code and its log say.
        lines: the first lines of the panic and any further panics, or else the last lines of the log.
        restarted: when the server was started again, like ``time``; None if it was down until the end.
        failed_starts: how often the server gave up in a row while it started, the first time at ``time``. The harness
            then starts it again. 0: it had served before it ended.
        last_attempt: when the last of these starts began, like ``time``; None if that is not known.
        out_of_memory: whether the kernel killed it for lack of memory, without a panic before.
        replaced: whether the harness deleted its files before the start at ``restarted``.
        machine_is_full: with the cause ``full``, whether that is the machine's disk below the node's image.
    """

    time: int
    node: str
    exit_code: int
    cause: Cause
    lines: list[str] = []
    restarted: int | None = None
    failed_starts: int = 0
    last_attempt: int | None = None
    out_of_memory: bool = False
    replaced: bool = False
    machine_is_full: bool = False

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
    def has_panicked(self) -> bool:
        """Whether a panic or a signal such as SIGSEGV has ended it, even if that is no defect of the server."""
        return self._own_words is not None

    @property
    def last_words(self) -> list[str]:
        """The texts that may excuse this exit: a panic's own message, and without a panic the end of the log."""
        words = self._own_words
        return self.lines if words is None else words.texts

    @property
    def _own_words(self) -> OwnWords | None:
        if self.cause not in ("crash", "other"):
            return None
        return own_words(self.exit_code, self.lines, is_crash=self.cause == "crash")

    def judged_again(self) -> ServerExit:
        """Return this exit with the cause that its own words give. A stored cause may rest on other lines."""
        words = self._own_words
        if words is None or not any(map(NO_RESOURCES.search, self.lines)):
            return self
        if words.find(NO_RESOURCES):
            return replace(self, cause="other")
        return replace(self, cause="crash", out_of_memory=False) if words.is_whole else self

    def further_panics(self) -> list[ServerExit]:
        """Return this exit as it would read for each other thread that panicked before the process ended."""
        starts = [at for at, line in enumerate(self.lines) if at and is_further_panic(line)]
        crashed = replace(self, cause="crash", out_of_memory=False)
        return [replace(crashed, lines=self.lines[at:]).judged_again() for at in starts]

    @property
    def reason(self) -> str:
        """The log line that says why the server ended: the panic, the last fatal error, or the last line."""
        fatal = self.lines[:1] if self.cause == "crash" else [line for line in self.lines if FATAL.search(line)]
        return TRACE.split((fatal or self.lines or [""])[-1])[0]

    @property
    def panic(self) -> str:
        """The panic in one line. Go writes its place in the source some lines later, and Rust the message."""
        first, *rest = self.lines or [""]
        if first.startswith(_GO):
            place = next(filter(None, map(_GO_PLACE.match, rest)), None)
            return f"{first} at {place[1]}" if place else first
        return f"{first} {rest[0]}" if first.startswith("thread '") and rest else first

    @property
    def failpoint(self) -> str:
        """The name of the harness's failpoint that made this server panic; empty if none did."""
        match = FAILPOINT_PANIC_LINE.search(self.reason) if self.cause == "crash" else None
        return match[1] if match and match[2] == self.node else ""

    @property
    def cause_line(self) -> str:
        """The line that names the cause, without a backtrace; empty if the log has only routine lines."""
        if self.cause != "crash":
            return TRACE.split(self.disk_error)[0] or ("" if _ROUTINE.search(self.reason) else self.reason)
        message, *trace = TRACE.split(self.panic, maxsplit=1)
        location = _LOCATION.search("".join(trace))
        return message + (location[0] if location else "")

    @property
    def evidence(self) -> list[str]:
        """What to show of the log: the line that names the cause, or else its last lines."""
        return [self.cause_line] if self.cause_line and self.cause != "unwatched" else self.lines[-_SHOWN:]

    @property
    def has_outside_cause(self) -> bool:
        """Whether the exit code or the log blames other servers, the network, the machine or the configuration."""
        if self.cause == "crash" or FATAL.search(self.reason):
            errors = [self.panic if self.reason.startswith("thread '") else self.reason]
        else:
            errors = [line for line in self.lines if not _ROUTINE.search(line)]
        return self.exit_code in _NOT_BY_ITSELF or bool(self.disk_error) or any(map(_OUTSIDE.search, errors))

    @property
    def is_hopeless(self) -> bool:
        """Whether the server fails to start again and again, and nothing outside its own files explains that."""
        return self.failing and self.failed_starts > 1 and (self.names_damage or not self.has_outside_cause)

    @property
    def likeness(self) -> tuple[object, ...]:
        """A key for grouping equal failures. It ignores the node, and times and other numbers in the message."""
        is_crash = self.cause == "crash"
        message = panic_signature(self.cause_line) if is_crash else without_numbers(self.cause_line)[:_ALIKE]
        code = None if is_crash and message else self.exit_code
        return self.cause, code, self.out_of_memory, self.failed_starts > 0, self.recovered, message

    @property
    def names_damage(self) -> bool:
        """Whether the server ended because it found its files damaged."""
        is_error = self.exit_code != KILLED and not _ROUTINE.search(self.reason)
        return is_error and bool(_DAMAGE.search(self.reason)) and not self.disk_error

    @property
    def disk_error(self) -> str:
        """The last words which say that its disk is full or hangs; empty if there are none."""
        return next((line for line in self.last_words if DISK_FULL.search(line) or DISK_HANGS.search(line)), "")

    def is_reported_by(self, anomaly: Anomaly) -> bool:
        """Return whether an anomaly is about this exit."""
        return anomaly.name in CRASHES and (anomaly.about.node, anomaly.end_ns) == (self.node, self.time)

    def describe(self) -> str:
        """Say what happened, in a sentence without a full stop: ``kv2 crashed at 12.3 s (exit code 1)``."""
        when = f"at {self.time / SECOND:.1f} s" if self.time >= 0 else "before the first operation"
        if self.cause == "unwatched":
            return (
                f"the harness could not watch the servers after {self.time / SECOND:.1f} s: it may have missed a crash"
            )
        if self.cause == "full":
            return f"the disk of {self.node} was full {when}, although no fault had filled it"
        return self._describe_exit(when)

    def _describe_exit(self, when: str) -> str:
        if self.out_of_memory:
            phase = " while it started" if self.failed_starts else ""
            return f"{self.node} was killed by the kernel for lack of memory{phase} {when} (exit code {self.exit_code})"
        code = f"exit code {self.exit_code}" + (", killed by SIGKILL" if self.exit_code == KILLED else "")
        if self.failpoint and not self.failed_starts:
            return f"{self.node} panicked at the failpoint {self.failpoint} {when}"
        if self.failed_starts:
            times = f" {self.failed_starts} times" if self.failed_starts > 1 else ""
            return f"{self.node} gave up{times} while it started{', first' if times else ''} {when} ({code})"
        if self.cause != "crash" and self.disk_error:
            state = "was full" if DISK_FULL.search(self.disk_error) else "took no writes"
            return f"{self.node} ended {when} ({code}) because its disk {state}"
        verb = "crashed" if self.cause == "crash" else "ended, although no fault had stopped it,"
        return f"{self.node} {verb} {when} ({code})"

    def describe_end(self) -> str:
        """Return the clause after ``describe`` that says whether the server started again or stayed down."""
        if self.cause in ("unwatched", "full"):
            return ""
        if self.restarted is None:
            return " and was down until the end"
        when = f" at {self.restarted / SECOND:.1f} s" if self.restarted >= 0 else ""
        if self.replaced:
            return f"; an empty server took its place{when}"
        return f"; it started{when}" if self.failed_starts else f"; it was started again{when}"


def equal_failures(exits: Iterable[ServerExit]) -> list[list[ServerExit]]:
    """Group server exits that show the same failure, ignoring nodes and numbers; in the order of first appearance."""
    return list(group_by(exits, lambda each: each.likeness).values())
