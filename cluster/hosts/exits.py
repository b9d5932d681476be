"""Finds servers that end by themselves: their hosts report each exit, and their logs give the reason.

A server that ends before it has served has given up its start. ``servers.py`` starts it again, and after a crash.
"""

import asyncio
import math
import re
import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.cluster.hosts.exit_logs import explain_exit
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.server_exits import KILLED, ServerExit

_ORDERED: Final = frozenset({0, 137, 143})  # how servers end after SIGTERM and SIGKILL
RESTART_AFTER_NS: Final = SECOND  # between the failed start of a server and the next one
BACK_OFF_NS: Final = 8 * SECOND  # the same after so many equal failures that another attempt will hardly help
_PATIENCE: Final = 5
# In how many of the last lines of a log to search for a panic, and in how many if there is none. After a panic, Go
# prints some 20 lines for each goroutine, and a busy server has many thousands of them.
_READ: Final = (10_000, 1_000_000)
_TORN: Final = re.compile(r"\[FATAL\] ?(?:\[[^]]*\]? ?)?$")  # a line that ends before its message


class ServerEvent(NamedTuple):
    """A start of a server, or an exit. All times are in ns since 1970.

    Attributes:
        code: the exit code; None for a start.
        read_log: returns what the server has logged between two times, at most so many of the last lines.
        is_oom: returns whether a SIGKILL came from the kernel, for lack of memory. It may block.
    """

    at: int
    node: str
    code: int | None
    read_log: Callable[[int, int, int], bytes]
    is_oom: Callable[[], bool] = bool


Events = Callable[[int, int], list[ServerEvent]]  # returns those between two times, in order; it may block


class OrderedStops:
    """When the harness itself has stopped or killed servers."""

    def __init__(self) -> None:
        self._periods: dict[str, list[tuple[int, float]]] = {}  # by node, in ns since 1970

    def begin(self, node: str) -> None:
        """Record that the harness is about to stop the server, so that its exit is expected."""
        periods = self._periods.setdefault(node, [])
        if not periods or periods[-1][1] < math.inf:
            periods.append((time.time_ns(), math.inf))

    def end(self, node: str) -> None:
        """Record that the harness is about to start the server, so that later exits are unexpected."""
        periods = self._periods.get(node)
        if periods and periods[-1][1] == math.inf:
            periods[-1] = (periods[-1][0], time.time_ns())

    def is_down(self, node: str) -> bool:
        """Whether the server is ordered to be down now."""
        return self.include(node, time.time_ns())

    def include(self, node: str, at: int) -> bool:
        """Whether the server was ordered to be down at this time, in ns since 1970."""
        return any(begin <= at <= end for begin, end in self._periods.get(node, ()))


class ExitFinder:
    """Finds the exits of the servers of one cluster, from ``begin`` on.

    Attributes:
        sees: whether the hosts report starts and exits.
        failing: the servers that gave up while they started and have not served since, with times since 1970.
    """

    def __init__(self, events: Events | None, stops: OrderedStops, profile: ServerProfile) -> None:
        self.sees = events is not None
        self._events = events
        self._profile = profile
        self._stops = stops
        self._exits: list[ServerExit] = []  # with times since 1970
        self.failing: dict[str, ServerExit] = {}
        self._last_start: dict[str, int] = {}  # these three by node, in ns since 1970
        self._last_exit: dict[str, int] = {}
        self._last_service: dict[str, int] = {}
        self._one_at_a_time = threading.Lock()  # the thread of a cancelled call goes on
        self.begin()

    def begin(self) -> None:
        """Start the observation period: report only the server processes that exit from now on."""
        self._since = self._begin = time.time_ns()

    async def look(self) -> None:
        """Ask the hosts which server processes have exited since the last call, and record them for ``found``.

        Raises:
            EnvironmentFailure: the hosts do not answer. The next call finds the same exits.
        """
        if self._events is None:
            self._last_service.clear()  # any server may have started anew
        else:
            await asyncio.to_thread(self._update, self._events)

    def found(self, origin_ns: int) -> list[ServerExit]:
        """Return the exits of server processes that the harness did not cause, with times since ``origin_ns``."""
        return [
            replace(
                each,
                time=each.time - origin_ns,
                restarted=None if each.restarted is None else each.restarted - origin_ns,
                last_attempt=None if each.last_attempt is None else each.last_attempt - origin_ns,
            )
            for each in self._exits
        ]

    def has_served(self, node: str) -> bool:
        """Whether the server was seen to serve since its last start."""
        return self._last_service.get(node, -1) >= self._last_start.get(node, self._begin)

    def note_service(self, node: str) -> None:
        """Take note that the server accepts connections."""
        self._last_service[node] = time.time_ns()
        if failing := self.failing.pop(node, None):
            failing.restarted = self._last_start.get(node, failing.time)

    def note_replacement(self, node: str) -> None:
        """Take note that a dead server has lost its files, so that its next start does not pass for a recovery."""
        for each in self._exits:
            each.replaced |= each.node == node and each.restarted is None

    def given_up(self) -> set[str]:
        """Return the names of the servers that are due for a restart after a panic, a failed start or a disk error.

        A server is due shortly after its exit, or after a longer back-off if restarts have not helped.
        """
        exits = list(self._exits)
        now = time.time_ns()
        due = set[str]()
        for each in exits:
            if each.restarted is None and (each.failing or each.has_panicked or each.disk_error):
                crashes = sum(one.node == each.node and one.cause == "crash" and not one.failpoint for one in exits)
                in_vain = each.failed_starts if each.is_hopeless else 0 if each.failing else crashes
                latest = now - (BACK_OFF_NS if in_vain > _PATIENCE else RESTART_AFTER_NS)
                if self._last_start.get(each.node, 0) < self._last_exit.get(each.node, latest) < latest:
                    due.add(each.node)
        return due

    def _update(self, events: Events) -> None:
        with self._one_at_a_time:
            for event in events(self._since, time.time_ns()):
                self._take(event)
                self._since = event.at + 1

    def _take(self, event: ServerEvent) -> None:
        at, node, code, *_ = event
        if code is None:
            self._last_start[node] = at
            for each in self._exits:
                if each.node == node and each.restarted is None and not each.failed_starts:
                    each.restarted = at
            return
        ordered = self._stops.include(node, at)
        if not ordered or code not in _ORDERED:
            log = self._log(event)
            cause, lines = explain_exit(code, log, self._profile)
            is_oom = code == KILLED and cause != "crash" and event.is_oom()  # a panic before the kill still counts
            ended = ServerExit(at, node, code, cause, lines, out_of_memory=is_oom)
            had_served = self.has_served(node) and self._last_service[node] <= at  # a later one is of its next start
            if (had_served or self._profile.has_served(log)) and not self._profile.gave_up(log):
                if not ordered or cause == "crash":
                    self._exits.append(ended)
            elif not ordered:
                self._count_failed_start(replace(ended, failed_starts=1))
        self._last_exit[node] = at

    def _count_failed_start(self, latest: ServerExit) -> None:
        """Merge a failed start into the one exit record that counts the node's consecutive failed starts.

        The record keeps the most useful log: the latest that reports damaged files, or else any cause.
        """
        entry = self.failing.setdefault(latest.node, latest)
        entry.last_attempt = self._last_start.get(latest.node)
        if entry is latest:
            self._exits.append(latest)
        else:
            entry.failed_starts += 1
            if entry.names_damage and not latest.names_damage:
                return  # this start has ended before it came to the damage, for instance for lack of a quorum
            is_mute = not latest.out_of_memory and (not latest.cause_line or _TORN.search(latest.cause_line))
            if entry.cause_line and is_mute:
                return  # TiKV often exits before its log has the last line, or all of it
            entry.exit_code = latest.exit_code
            entry.cause = latest.cause
            entry.lines = latest.lines
            entry.out_of_memory = latest.out_of_memory

    def _log(self, event: ServerEvent) -> list[str]:
        """What a server has logged since its exit before this one: the last lines, back to a panic."""
        log: list[str] = []
        for tail in _READ:
            text = event.read_log(self._last_exit.get(event.node, self._begin), event.at, tail)
            log = text.decode(errors="replace").splitlines()
            # Fewer lines than asked for may not be all: Docker counts those that a restarted server has logged since.
            if any(map(self._profile.panic.search, log)):
                break
        return log
