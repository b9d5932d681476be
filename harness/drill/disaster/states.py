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
    """Asks the members of PD in the first site.

    Attributes:
        state: the last one that PD has named; empty before its first answer.
    """

    def __init__(self, api: RecoveryApi, clock: Clock, record: Callable[[Entry], None]) -> None:
        self._api = api
        self._clock = clock
        self._record = record
        self._one_look = asyncio.Lock()
        self._number = self._answered = 0
        self.state = ""

    async def follow(self) -> NoReturn:
        """Look until this is cancelled."""
        while True:
            await self.look()
            await asyncio.sleep(_PAUSE_S)

    async def look(self, *, is_last: bool = False) -> None:
        """Ask once. The last answer is recorded in any case, because it shows how long the state has held."""
        async with self._one_look:
            began = self._clock.now()
            with contextlib.suppress(PdError):
                state, number = await self._api.sync_state()
                if is_last or (state, number) != (self.state, self._number):
                    self._record(State(self._clock.now(), self._answered, state, number))
                self.state, self._number, self._answered = state, number, began

    async def reaches(self, state: str, limit_s: float) -> bool:
        """Wait for a state, and return whether it came in time."""
        return await until_true(lambda: self.state == state, limit_s, _PAUSE_S / 4)
