"""Decides when each of the programs on one cluster may send, so that none changes the answers of another.

A store has one ``max_ts`` for all keys, from which it computes the timestamps of async and one-phase commits. So each
stretch has timestamps of its own, and holds the *turn* while it may still need ``max_ts``. It then goes on beside the
next stretch, whose timestamps are higher. A stretch is the part of a program between two pauses.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import Abandoned
from quorumquake.harness.fuzz.requests.clients.world import World
from quorumquake.harness.records.fuzz.request_steps import ALONE, COMPUTED, flags_of
from quorumquake.harness.records.fuzz.requests import MILLISECOND_TS, Ask, Message, after_pause
from quorumquake.harness.records.fuzz.steps import Program, Step

_SENDING: Final = 5  # stretches at a time; with more, each would be so slow that PD's time reaches it
_LEAD_MS: Final = 25  # a program begins this much further ahead of PD for each of its steps
_STEP_MS: Final = 6  # the most by which a step moves its program's time: the lifetime of a lock, plus 1 ms
_REMEMBERED: Final = 12  # turns; they cover the seconds until a crash is noticed


class Turns:
    """What the programs on one cluster share.

    Attributes:
        admission: held by a program whose events would disturb later programs, so that none of them begins.
        slots: limits the concurrent stretches; each holds one slot.
        floor_ms: a physical time above all timestamps that programs have used or reserved.
        settings: the current settings of the stores.
        latest: the programs that have had the turn last, in order.
        is_closed: whether the programs that wait for their turn must end.
    """

    def __init__(self, is_closed: Callable[[], bool]) -> None:
        self.admission = asyncio.Semaphore()
        self.slots = asyncio.Semaphore(_SENDING)
        self.turn = asyncio.Semaphore()
        self.floor_ms = 0
        self.settings: Message = {}
        self.latest: deque[Program] = deque(maxlen=_REMEMBERED)
        self.is_closed = is_closed


class Visit:
    """One program on the cluster. ``place`` says where its keys lie. Always call ``leave``."""

    def __init__(
        self, turns: Turns, send: Callable[[Ask], Awaitable[Message]], program: Program, world: World, place: Message
    ) -> None:
        self._turns = turns
        self._send = send
        self._program = program
        self._world = world
        self._place = place
        self._settings: Message = {}
        self._held: set[asyncio.Semaphore] = set()
        self._disturbances = [step.call for step in program.steps if step.call in ALONE]
        self._with_turn = steps_with_turn(program.steps)
        self._offset_ms = 0  # from the program's milliseconds to the real ones
        self._first_ms = 0  # of the next stretch
        self._end_ms = 0  # the end of the timestamps that the stretch has reserved

    async def ask(self, ask: Ask) -> Message:
        """Send a request, and return the answer as the program sees it. Raises Abandoned."""
        turns, world = self._turns, self._world
        if ask.call == "set":
            self._settings = ask.request
            return {}
        if ask.call in ("begin", "resume"):
            await self._begin_stretch(ask)
            return {}
        if ask.call == "pause":
            self._first_ms = after_pause(ask.request["clock"]) // MILLISECOND_TS
            self._pass_turn()
            self._release(turns.slots)
            if world.safe_point and self._disturbances == ["safe-point"]:
                # Later programs lie above the safe point, so they can run until it is in force.
                self._release(turns.admission)
        elif turns.turn in self._held:
            if world.taken >= self._with_turn:
                self._pass_turn(self._program.steps[world.taken :])
        elif turns.slots in self._held and world.clock // MILLISECOND_TS >= self._end_ms:
            raise Abandoned("the program needed more timestamps than it had reserved")
        return await self._send(ask)

    def leave(self) -> None:
        """Let the other programs go on."""
        self._pass_turn()
        self._release(self._turns.slots, self._turns.admission)

    async def _begin_stretch(self, ask: Ask) -> None:
        turns = self._turns
        if ask.call == "begin":
            await self._acquire(turns.admission)
            if not self._disturbances:
                self._release(turns.admission)
        await self._acquire(turns.turn)
        await self._acquire(turns.slots)
        if turns.is_closed():
            raise Abandoned("the program was aborted")
        turns.latest.append(self._program)
        if changed := {name: value for name, value in self._settings.items() if turns.settings.get(name) != value}:
            known, turns.settings = turns.settings, {}  # after a failure, the stores' settings are unknown
            await self._send(Ask("set", changed))
            turns.settings = known | changed
        request = {
            "floor_ms": turns.floor_ms,
            "extra_lead_ms": _LEAD_MS * len(self._program.steps[self._world.taken :]),
        }
        answer = await self._send(Ask(ask.call, request | (self._place if ask.call == "begin" else {})))
        self._offset_ms = answer["base_ms"] - self._first_ms

    def _pass_turn(self, rest: Sequence[Step] = ()) -> None:
        """Reserve the timestamps that the remaining steps may take, and give the turn up."""
        turns = self._turns
        if turns.turn in self._held:
            moves = sum(not step.kinds.isdisjoint(("expired", "millisecond", "versions")) for step in rest)
            self._end_ms = after_pause(self._world.clock + 1) // MILLISECOND_TS + _STEP_MS * moves
            turns.floor_ms = max(turns.floor_ms, self._offset_ms + self._end_ms)
            self._release(turns.turn)

    async def _acquire(self, semaphore: asyncio.Semaphore) -> None:
        await semaphore.acquire()
        self._held.add(semaphore)

    def _release(self, *semaphores: asyncio.Semaphore) -> None:
        for semaphore in semaphores:
            if semaphore in self._held:
                self._held.remove(semaphore)
                semaphore.release()


def steps_with_turn(steps: Sequence[Step]) -> int:
    """Return the number of steps up to the last one that may send the prewrite of an async or one-phase commit."""
    computing = {step.txn for step in steps if not step.kinds.isdisjoint(COMPUTED)}

    def may_compute(step: Step) -> bool:
        flags = flags_of(step)
        if step.call == "versions":
            return "rolled-back" not in flags
        is_prewrite = step.call == "prewrite" or (step.call == "late" and (not flags or "of-prewrite" in flags))
        return is_prewrite and step.txn in computing

    return max((number for number, step in enumerate(steps, start=1) if may_compute(step)), default=0)
