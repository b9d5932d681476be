"""Lets tasks that poll a server share their requests."""

import asyncio
from collections.abc import Awaitable, Callable

from quorumquake.harness.system.aio import shield


class SharedQuestion[T]:
    """Calls ``ask`` at most once in ``gap_s``, however many tasks want its answer.

    No task gets the answer to a question that was sent before it asked, so an old state cannot verify a fault.
    """

    def __init__(self, ask: Callable[[], Awaitable[T]], gap_s: float) -> None:
        self._ask = ask
        self._gap_s = gap_s
        self._due_s = 0.0
        self._unsent: asyncio.Task[T] | None = None
        self._waiting: dict[asyncio.Task[T], int] = {}  # the number of tasks that wait for each question

    async def answer(self) -> T:
        """Return the answer to the next question, or raise its error."""
        question = self._unsent = self._unsent or asyncio.create_task(self._ask_when_due())
        self._waiting[question] = self._waiting.get(question, 0) + 1
        try:
            return await shield(question)
        finally:
            self._leave(question)

    async def _ask_when_due(self) -> T:
        now = asyncio.get_running_loop().time
        await asyncio.sleep(self._due_s - now())
        self._unsent = None
        self._due_s = now() + self._gap_s
        return await self._ask()

    def _leave(self, question: asyncio.Task[T]) -> None:
        """Stop waiting for a question. The last task to do so cancels it."""
        self._waiting[question] -= 1
        if not self._waiting[question]:
            del self._waiting[question]
            question.cancel()
            if question is self._unsent:
                self._unsent = None
