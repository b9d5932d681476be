"""Runs programs of single requests on one cluster, through the Go process that sends them."""

import itertools
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.fuzz.lanes import Lanes
from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import Abandoned, Sender
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.fuzz.requests.clients.world import World
from quorumquake.harness.fuzz.requests.play import cut_off, play, settings_of
from quorumquake.harness.fuzz.requests.turns import Turns, Visit
from quorumquake.harness.records.fuzz.request_steps import ALONE
from quorumquake.harness.records.fuzz.requests import UNANSWERED, Ask, Message
from quorumquake.harness.records.fuzz.steps import Program, StepOutcome, Trace

_FAILURES_IN_A_ROW: Final = 8  # while a region is unavailable, programs fail one by one, each within 30 s
_IN_A_REGION: Final = 200  # programs per region; some requests scan the whole region, and would get ever slower


class RequestLanes(Lanes):
    """Plays programs of single requests, and lets one Go process send them.

    Attributes:
        last_trace: the requests of the program that ended last, also if it was cut short.
        hung: the trace of the first program with a request that the store did not answer. A hang ends all programs.
    """

    def __init__(self, executable: Path, cluster: Cluster, prefix: str, lanes: int) -> None:
        super().__init__(prefix, lanes)
        self.borders = [border.encode() for border in (*self._prefixes, f"{prefix}~")]
        self._executable = executable
        self._cluster = cluster
        self._sender: Sender | None = None
        self._numbers = {lane: itertools.count(1) for lane in self._prefixes}
        self._unclean: set[str] = set()  # the lanes whose last program may have left locks
        self._store = Turns(lambda: self._is_aborted or bool(self.failure))
        self.last_trace: Trace | None = None
        self.hung: Trace | None = None

    def connect(self, addresses: Sequence[str], access: Access, log: Path) -> None:
        """Prepare the sender."""
        super().connect(addresses, access, log)
        command = [str(self._executable), "--single", *self._arguments]
        self._sender = Sender(command, self._environment, log)

    async def run(self, programs: Sequence[Program], must_stop: Callable[[], bool]) -> list[Trace | None]:
        """Run the programs in order. A program that changes the whole store waits until the earlier ones have ended."""
        starts = [at for at, program in enumerate(programs) if not at or _must_wait(programs[at - 1], program)]
        traces: list[Trace | None] = []
        for start, end in itertools.pairwise([*starts, len(programs)]):
            traces += await super().run(programs[start:end], must_stop)
        return traces

    def _most_failures(self) -> int:
        return _FAILURES_IN_A_ROW

    def latest_programs(self) -> list[Program]:
        """Return the programs that have had the turn last, the latest first. A hung program comes before all."""
        hung = [self.hung.program] if self.hung else []
        return list(dict.fromkeys([*hung, *reversed(self._store.latest), *super().latest_programs()]))

    async def _ask(self, lane: str, program: Program) -> tuple[StepOutcome, ...] | str:
        number = next(self._numbers[lane])
        place = {"prefix": f"{lane}{number:08x}/", "fresh": lane in self._unclean or number % _IN_A_REGION == 0}
        self._unclean.add(lane)
        world = World(settings_of(program))
        visit = Visit(self._store, partial(self._send, lane), program, world, place)
        playing = play(program, world)
        ask = next(playing)
        try:
            while True:
                answer = await visit.ask(ask)
                ask = playing.send(await self._restart(answer["store"]) if ask.call == "restart" else answer)
        except StopIteration as ended:
            if ended.value[-1].status == "ok":
                self._unclean.remove(lane)
            self._keep(Trace(program, ended.value))
            return ended.value
        except (Abandoned, EnvironmentFailure) as error:
            why = "the program was aborted" if self._is_aborted else str(error)
            self._keep(trace := Trace(program, cut_off(playing, world, ask, why if why == UNANSWERED else "no answer")))
            if why == UNANSWERED:
                self.hung = trace
                self.abort()  # the request may occupy a thread of the store for good
            return why
        finally:
            visit.leave()

    async def _send(self, lane: str, ask: Ask) -> Message:
        if self._is_aborted or self._sender is None:
            raise Abandoned("the program was aborted")
        return await self._sender.ask(lane, ask)

    def _keep(self, trace: Trace) -> None:
        """Store a trace as ``last_trace``, unless an earlier run of the same program got at least as far.

        The run that got furthest contains the request that brought the store down.
        """
        earlier = [self.last_trace] if self.last_trace and self.last_trace.program == trace.program else []
        self.last_trace = max([*earlier, trace], key=lambda run: sum(len(outcome.sent) for outcome in run.outcomes))

    async def _restart(self, address: str) -> Message:
        node = facilities_of(self._cluster).name_at(address)
        await self._cluster.faults.kill(node)
        await self._cluster.faults.start(node)
        self._store.settings = {}  # the restarted store may have lost its settings
        return {}

    def abort(self) -> None:
        """Kill the sender in the middle of its programs, and start no further program."""
        self._is_aborted = True
        if self._sender:
            self._sender.abort()

    async def close(self) -> None:
        """End the sender."""
        if self._sender:
            await self._sender.close()


def _must_wait(earlier: Program, program: Program) -> bool:
    return not program.kinds.isdisjoint(ALONE) or settings_of(program) != settings_of(earlier)
