"""How PD and TiKV start and crash."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.hosts.host import Order
from quorumquake.cluster.hosts.profile import ServerProfile
from quorumquake.cluster.tikv.meter import StoreMeter
from quorumquake.cluster.tikv.pd_api import PdApi

_LAST_LINES: Final = 50  # other threads go on logging for a moment


class TikvProfile(ServerProfile):
    """The profile of both servers."""

    # TiKV logs a panic as [FATAL] with a backtrace and exits with 1. PD logs it as [FATAL] [panic], or leaves it to Go,
    # which prints "panic: " and exits with 2. [FATAL] alone can be an error such as a wrong configuration.
    panic = re.compile(
        r"\[FATAL\].*\[backtrace="
        r'|"level":"FATAL".*"backtrace":'
        r'|\[FATAL\] \[[^]]*\] \["?panic"?\]'
        f"|{ServerProfile.panic.pattern}"
    )

    def __init__(self, api: PdApi, meter: StoreMeter | None = None) -> None:
        self._api = api
        self._meter = meter

    def has_served(self, log: Sequence[str]) -> bool:
        """TiKV logs these words, and so does PD's etcd."""
        return any("ready to serve" in line for line in log)

    def gave_up(self, log: Sequence[str]) -> bool:
        """PD opens most of its files only after its etcd serves."""
        return any("run server failed" in line for line in log[-_LAST_LINES:])

    async def is_up(self, role: str, host_port: str) -> bool:
        """PD's port is that of its etcd."""
        return role != "pd" or await self._api.is_up(host_port)

    async def may_start(self, role: str) -> bool:
        """TiKV panics if it starts while PD has no leader ("failed to get timestamp from PD")."""
        return role == "pd" or bool(await self._api.leader())

    async def before_order(self, node: str, order: Order) -> None:
        """The metrics of a store end with its process."""
        if self._meter is not None:
            await self._meter.before_order(node, order)
