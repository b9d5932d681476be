"""Follows PD's state of DR Auto-Sync, and records each change."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final, NoReturn

from quorumquake.cluster.tikv.pd.api import PdError
from quorumquake.cluster.tikv.pd.recovery import RecoveryApi
from quorumquake.harness.core.time import Clock
from quorumquake.harness.records.drill.disaster_entries import State
from quorumquake.harness.records.drill.entries import Entry
from quorumquake.harness.system.aio import until_true

_PAUSE_S: Final = 0.2


class StateWatch:
    """Polls the members of PD in the first site for their state.

    Attributes:
        state: the last state that PD has reported; empty before its first answer.
    """

    def __init__(self, api: RecoveryApi, clock: Clock, record: Callable[[Entry], None]) -> None:
        self._api = api
        self._clock = clock
        self._record = record
        self._lock = asyncio.Lock()
        self._number = self._answered = 0
        self.state = ""

    async def follow(self) -> NoReturn:
        """Poll until the task is cancelled."""
        while True:
            await self.poll()
            await asyncio.sleep(_PAUSE_S)

    async def poll(self, *, is_last: bool = False) -> None:
        """Ask PD once, and record a change. With ``is_last``, record any answer, to show how long the state held."""
        async with self._lock:
            began = self._clock.now()
            with contextlib.suppress(PdError):
                state, number = await self._api.sync_state()
                if is_last or (state, number) != (self.state, self._number):
                    self._record(State(self._clock.now(), self._answered, state, number))
                self.state, self._number, self._answered = state, number, began

    async def reaches(self, state: str, limit_s: float) -> bool:
        """Wait for a state, and return whether it came in time."""
        return await until_true(lambda: self.state == state, limit_s, _PAUSE_S / 4)
