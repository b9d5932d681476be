"""How the servers of PD, TiKV and TiDB start and crash."""

import re
from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.hosts.host import Order, ServerProfile
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.status.meter import StoreMeter
from quorumquake.harness.history.server_exits import FAILPOINT_PANIC_LINE

_LAST_LINES: Final = 50  # other threads go on logging for a moment


class TikvProfile(ServerProfile):
    """How PD, TiKV and TiDB servers start and crash, as far as the harness must know."""

    # TiKV logs a panic as [FATAL] with a backtrace and exits with 1. PD logs it as [FATAL] [panic], or leaves it to Go,
    # which prints "panic: " and exits with 2. [FATAL] alone can be an error such as a wrong configuration.
    # TiDB leaves a panic to Go too. Its [FATAL] is an exit on purpose, as after a start that could not reach PD.
    # A user's own servers may log as JSON, and PD without the caller.
    panic = re.compile(
        r"\[FATAL\].*\[backtrace="
        r'|"level":"FATAL".*"backtrace":'
        r'|\[FATAL\] (?:\[[^]]*\] )?\["?panic"?\]'
        r'|"level":"FATAL".*"message":"panic"'
        f"|{FAILPOINT_PANIC_LINE.pattern}|{ServerProfile.panic.pattern}"
    )

    def __init__(self, api: PdApi, meter: StoreMeter | None = None) -> None:
        self._api = api
        self._meter = meter

    def has_served(self, log: Sequence[str]) -> bool:
        """Return whether the log has the words with which TiKV, PD's etcd or TiDB end their start."""
        return any("ready to serve" in line or "server is running MySQL protocol" in line for line in log)

    def gave_up(self, log: Sequence[str]) -> bool:
        """Return whether the end of the log says that the server's start failed.

        PD can fail even after its etcd serves, because it opens most of its files only then.
        """
        return any("run server failed" in line for line in log[-_LAST_LINES:])

    async def is_up(self, role: str, host_port: str) -> bool:
        """Return whether a server with an open port has completed its start.

        Only PD is asked, because its etcd opens the port earlier. A store always counts as up, and TiDB opens its
        port for SQL only when it has read the schema.
        """
        return role != "pd" or await self._api.is_up(host_port)

    async def may_start(self, role: str) -> bool:
        """Return whether a server may start now: PD always, a store or TiDB only while PD has a leader.

        Otherwise TiKV panics with "failed to get timestamp from PD", and TiDB gives up.
        """
        return role == "pd" or bool(await self._api.leader())

    async def before_order(self, node: str, order: Order) -> None:
        """Record a store's metrics before a ``kill`` or ``stop`` order ends its process, which would lose them."""
        if self._meter is not None:
            await self._meter.before_order(node, order)
