"""Sends a probe to a region's leader, and finds that leader as client-go does.

A request to a follower wakes it from hibernation, and so may cure a stall. client-go stays with a leader that answers
health checks and does not deny its role, until one call has waited 50 s for it.
"""

import asyncio
from collections.abc import Callable, Collection, Coroutine
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, NamedTuple

from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.harness.records.stalls.probes import Subject
from quorumquake.harness.system.aio import cancel_all

DEADLINE_S: Final = 2.0
LEADER_PATIENCE_S: Final = 50.0  # client-go's maxReplicaAttemptTime

Request = Coroutine[Any, Any, Answer]


class Deadlines:
    """Waits only briefly for a request, but lets it go on: a server that answers late is slow, and has not stalled."""

    def __init__(self) -> None:
        self._pending: dict[asyncio.Task[Answer], None] = {}  # in order, for the simulation
        self._served_late: set[Subject] = set()

    async def ask(self, subject: Subject, request: Request) -> Answer:
        """Return the answer, or a timeout after ``DEADLINE_S``."""
        task = asyncio.create_task(request)
        self._pending[task] = None
        await asyncio.wait([task], timeout=DEADLINE_S)
        if not task.done():
            task.add_done_callback(partial(self._ended_late, subject))
            return Answer("timeout", f"no answer within {DEADLINE_S:g} s")
        del self._pending[task]
        return task.result()

    def _ended_late(self, subject: Subject, task: asyncio.Task[Answer]) -> None:
        del self._pending[task]
        if not task.cancelled() and not task.exception() and task.result().outcome in ("served", "locked"):
            self._served_late.add(subject)

    def was_served_late(self, subject: Subject) -> bool:
        """Return whether a late answer has come since the last call."""
        was_served = subject in self._served_late
        self._served_late.discard(subject)
        return was_served

    async def forget(self) -> None:
        """Cancel the requests that still wait, and discard late answers."""
        await cancel_all(self._pending)
        self._served_late.clear()


class Reply(NamedTuple):
    """The answer that ended a probe, its server, and the servers that may lead."""

    node: str
    answer: Answer
    leaders: tuple[str, ...]


@dataclass
class _Belief:
    of_pd: str
    leader: str
    fails_since: float | None = None


class Router:
    """Remembers the leader of each region.

    Attributes:
        silent: the servers that did not answer their last ping.
    """

    def __init__(self) -> None:
        self._beliefs: dict[int, _Belief] = {}
        self.silent: Collection[str] = ()

    async def send(self, route: Route, ask: Callable[[str], Request], *, tries_all: bool) -> Reply:
        """Ask the leader. Go on to other replicas if client-go would, or if ``tries_all``."""
        belief = self._beliefs.get(route.id)
        if belief is None or belief.of_pd != route.leader:
            belief = self._beliefs[route.id] = _Belief(route.leader, route.leader)
        now = asyncio.get_running_loop().time()
        if belief.fails_since is None:
            belief.fails_since = now
        elif now - belief.fails_since >= LEADER_PATIENCE_S:
            belief.fails_since = now
            tries_all = True

        stores = sorted(route.peers, key=lambda store: store != belief.leader)
        untried = [store for store in stores if store not in self.silent] or stores[:1]
        leaders = {belief.leader}
        answers: list[tuple[str, Answer]] = []
        while untried:
            store = untried.pop(0)
            answer = await ask(store)
            if answer.outcome == "served":
                belief.leader = store
                belief.fails_since = None
                return Reply(store, answer, (store,))
            answers.append((store, answer))
            if _sends_elsewhere(answer):
                leaders.add(answer.leader)
                untried.sort(key=answer.leader.__ne__)
            else:
                leaders.add(store)
                if not tries_all:
                    break
        store, answer = min(answers, key=lambda pair: _sends_elsewhere(pair[1]))
        return Reply(store, answer, tuple(sorted(leaders - {""})))


def _sends_elsewhere(answer: Answer) -> bool:
    return answer.outcome in ("not-leader", "unreachable")
