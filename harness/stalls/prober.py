"""Carries out sweeps of probes, and records them with the evidence that the machine was not slow meanwhile."""

import asyncio
import itertools
import zlib
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.stalls.sweeps import StallFinder
from quorumquake.cluster.api.stalls import Answer, Probes, Route
from quorumquake.cluster.api.store import LOGICAL_BITS
from quorumquake.harness.core.record import Writer
from quorumquake.harness.core.time import MILLISECOND, SECOND, Clock
from quorumquake.harness.records.stalls.probes import Attempt, Begin, Conditions, Entry, ReplicaState, Subject, Sweep
from quorumquake.harness.stalls.routing import DEADLINE_S, Deadlines, Request, Router
from quorumquake.harness.system.aio import all_of, cancel_all

SWEEP_NS: Final = SECOND
_BEAT_NS: Final = 250 * MILLISECOND  # how often the harness measures its own lag
_STALE_MS: Final = 10_000  # the longest ``tso-update-physical-interval`` that PD allows
_TIMESTAMPS: Final[Subject] = ("timestamps", 0, "")

ProbeRegion = Callable[[Route], Awaitable[list[Attempt]]]
ProbeMembers = Callable[[], Awaitable[list[Attempt]]]


class Prober:
    """Probes PD and the regions. One sweep runs at a time, and the methods for single probes are for use within it.

    Args:
        conditions: returns what the faults have done since its last call.
        prefix: the probes write only keys with this prefix.

    Attributes:
        stalls: what the record proves so far.
        routes: the regions, as PD last reported them.
        ts: the last timestamp of PD.
        hurries: whether a sweep ends at once if it passes after one that failed. Others last for ``SWEEP_NS``.
    """

    def __init__(
        self, probes: Probes, record: ProbeRecord, clock: Clock, conditions: Callable[[], Conditions], prefix: bytes
    ) -> None:
        self.probes = probes
        self.record = record
        self.clock = clock
        self.bound_ns = record.begin.bound_ms * MILLISECOND
        self.stalls = StallFinder(self.bound_ns)
        self.routes: list[Route] = []
        self._conditions = conditions
        self._prefix = prefix
        self._limit_s = self.bound_ns / SECOND
        self._deadlines = Deadlines()
        self._router = Router()
        self._numbers = itertools.count()
        self._pd = ""  # the member that gave the last timestamp
        self.ts = 0
        self.hurries = False
        self._has_failed = False
        self._lag_ns = 0
        self._hanging: set[str] = set()  # the servers whose disk hangs, and which still answer
        self._resolved: dict[int, tuple[str, int]] = {}  # each region's last resolved timestamp, with its store

    async def forget_requests(self) -> None:
        """Cancel the requests that still wait, and discard late answers."""
        await self._deadlines.forget()

    # A sweep.

    async def sweep(self, probe_region: ProbeRegion, probe_members: ProbeMembers | None = None) -> list[Attempt]:
        """Ask PD for a timestamp, and if it gives one, probe each region and PD's members. Return the attempts."""
        start = self.clock.now()
        self._lag_ns = 0
        members = await self.probes.members()
        nodes = sorted({*members, *(store for route in self.routes for store in route.peers)})
        pings = asyncio.create_task(all_of(map(self._ping, nodes)))
        beats = asyncio.create_task(self._measure_lag())
        try:
            attempts = [await self._probe_pd(members)]
            if not attempts[0].error:
                await self.load_routes()
                attempts += itertools.chain(*await all_of(self._probe(route, probe_region) for route in self.routes))
                attempts += await probe_members() if probe_members else []
            answers_ms = {node: ms for node, ms in zip(nodes, await pings, strict=True) if ms is not None}
            before_sync = self.clock.now()
            await self.record.sync()
            sync_ns = self.clock.now() - before_sync
            had_failed, self._has_failed = self._has_failed, any(attempt.error for attempt in attempts)
            if not (self.hurries and had_failed and not self._has_failed):
                await self.clock.sleep_until(start + SWEEP_NS)
        finally:
            await cancel_all([pings, beats])
        self._router.silent = {*nodes} - answers_ms.keys()
        lag_ms = max(self._lag_ns, sync_ns) // MILLISECOND
        sweep = Sweep(start, self.clock.now(), lag_ms, answers_ms, self._conditions(), attempts)
        self._hanging = set() if sweep.conditions.excuses else answers_ms.keys() & sweep.conditions.gone
        self.record.add(sweep)
        self.stalls.add(sweep)
        return attempts

    async def load_routes(self) -> None:
        """Ask PD for the regions. If it does not answer, the last ones stay."""
        routes = await self.probes.routes(self._pd)
        if not isinstance(routes, str):
            self.routes = [route for route in routes if route.peers]

    async def _ping(self, node: str) -> int | None:
        start = self.clock.now()
        return (self.clock.now() - start) // MILLISECOND if await self.probes.ping(node, DEADLINE_S) else None

    async def _measure_lag(self) -> None:
        while True:
            due = self.clock.now() + _BEAT_NS
            try:
                await self.clock.sleep_until(due)
            finally:
                self._lag_ns = max(self._lag_ns, self.clock.now() - due)

    async def _probe_pd(self, members: Sequence[str]) -> Attempt:
        """Ask the last leader, and then all other members."""
        errors: dict[str, str] = {}
        served: set[str] = set()
        for group in (
            [member for member in members if member == self._pd],
            [member for member in members if member != self._pd],
        ):
            asked = (self._deadlines.ask(_TIMESTAMPS, self.probes.timestamp(member, self._limit_s)) for member in group)
            for member, answer in zip(group, await all_of(asked), strict=True):
                errors[member] = await self._why_not_current(member, answer)
                if answer.outcome == "served":  # then an error means that its time stands still
                    served.add(member)
                if not errors[member]:
                    self._pd = member
                    self.ts = answer.ts
                    return Attempt("timestamps", node=member)
        states = dict(zip(members, await all_of(map(self.probes.member_state, members)), strict=True))
        node = min(errors, key=lambda member: (member not in served, not _leads(states[member])))
        return Attempt(
            "timestamps",
            node=node,
            error=errors[node],
            is_late=self._deadlines.was_served_late(_TIMESTAMPS),
            leaders=(self._pd,) if self._pd else tuple(members),
            voters=(tuple(members),),
            replicas=states,
        )

    async def _why_not_current(self, member: str, answer: Answer) -> str:
        """Return why an answer has no current timestamp; empty if it has.

        While PD's time stands still, no lock expires. That is right only if its clock has stepped back.
        """
        if answer.outcome != "served":
            return answer.error or answer.outcome
        physical_ms = answer.ts >> LOGICAL_BITS
        if physical_ms != self.ts >> LOGICAL_BITS or (wall_ms := await self.probes.wall_ms(member)) is None:
            return ""
        behind_ms = wall_ms - physical_ms
        if behind_ms <= _STALE_MS:
            return ""
        return f"the time in its timestamps stands still, {behind_ms // 1000} s behind its own clock"

    async def _probe(self, route: Route, probe_region: ProbeRegion) -> list[Attempt]:
        """Probe a region, and add the states of its replicas to the failures whose bound has passed."""
        if route.leader in self._hanging:
            attempts = await self._probe_with_leader_state(route, probe_region)
        else:
            attempts = await probe_region(route)
        overdue = {attempt.subject for attempt in attempts if attempt.error and self.stalls.is_overdue(attempt.subject)}
        if not overdue:
            return attempts
        states = await self.replicas(route)
        replicas = {store: state.error if isinstance(state, Answer) else state for store, state in states.items()}
        evidence = {"replicas": replicas, "has_vanished": await self._has_vanished(route, states.values())}
        return [replace(attempt, **evidence) if attempt.subject in overdue else attempt for attempt in attempts]

    async def _has_vanished(self, route: Route, states: Iterable[ReplicaState | Answer]) -> bool:
        """Return whether no store has a region that PD still lists. Our last routes may be from before its merge."""
        if not all(isinstance(state, Answer) and state.outcome == "not-leader" for state in states):
            return False
        routes = await self.probes.routes(self._pd)
        return not isinstance(routes, str) and route in routes

    async def _probe_with_leader_state(self, route: Route, probe_region: ProbeRegion) -> list[Attempt]:
        """Add the leader's state to each failure, because the bound starts only when that leader falls silent."""
        asked = asyncio.create_task(self.probes.replica(route, route.leader))
        try:
            attempts = await probe_region(route)
            if any(attempt.error for attempt in attempts) and isinstance(state := await asked, ReplicaState):
                return [
                    replace(attempt, replicas={route.leader: state}) if attempt.error else attempt
                    for attempt in attempts
                ]
            return attempts
        finally:
            await cancel_all([asked])

    # Single probes.

    async def replicas(self, route: Route) -> dict[str, ReplicaState | Answer]:
        """Return the state that each replica of a region reports."""
        states = await all_of(self.probes.replica(route, store) for store in route.peers)
        return dict(zip(route.peers, states, strict=True))

    async def write(self, route: Route) -> Attempt | None:
        """Read and write a key of our own in a region; return None if it has room for none."""
        if (key := self._new_key(route)) is None:
            return None
        subject: Subject = ("region", route.id, "")
        stall = self.stalls.current.get(subject)
        ts = (await self.probes.timestamp(self._pd, DEADLINE_S)).ts or self.ts  # TiKV warns if a start_ts returns

        def ask(store: str) -> Request:
            return self._deadlines.ask(subject, self.probes.write(route, store, key, ts, self._limit_s))

        reply = await self._router.send(route, ask, tries_all=stall is not None and stall.last.replicas is not None)
        return self.attempt(subject, route, *reply)

    def _new_key(self, route: Route) -> bytes | None:
        """Return a new key in the region, or None. A failed attempt can leave a lock, so no key is used twice."""
        key = max(route.start, self._prefix) + b"\0probe-%d" % next(self._numbers)
        return key if route.contains(key) and key.startswith(self._prefix) else None

    async def read(self, subject: Subject, route: Route) -> Answer:
        """Read a key of our own on the store that the subject names. A read that is impossible counts as served."""
        if (key := self._new_key(route)) is None:
            return Answer("served")
        request = self.probes.read(route, subject[2], key, self.ts, self._limit_s)
        answer = await self._deadlines.ask(subject, request)
        if answer.outcome in ("served", "unsupported"):
            return Answer("served")
        return Answer(answer.outcome, f"it has caught up, but serves no read: {answer.error}")

    async def lock(self, route: Route, leader: str, key: bytes) -> Attempt | None:
        """Read and lock a key of the workload, and resolve a lock that is in the way. Return None for raw keys."""
        subject: Subject = ("key", route.id, key_name(key))
        answer = await self._deadlines.ask(subject, self.probes.lock(route, leader, key, self.ts, self._limit_s))
        if answer.outcome == "unsupported":
            return None
        attempt = self.attempt(subject, route, leader, answer)
        if answer.lock is None:
            return attempt
        return replace(attempt, mark=answer.lock.start_ts, lock=await self.probes.resolve(answer.lock))

    async def resolved_ts(self, route: Route, leader: str, *, resolves: bool) -> Attempt | None:
        """Probe whether a region's resolved timestamp has advanced since the last call; None if it has none."""
        begin = self.record.begin
        if not begin.timers.resolved_ms or not begin.knows_faults:
            return None
        answer = await self.probes.resolved_ts(route, leader)
        if answer.outcome == "unsupported":
            return None
        subject: Subject = ("resolved-ts", route.id, "")
        if answer.outcome != "served":
            return Attempt(*subject, leader, f"it cannot be read: {answer.error}")
        store, before = self._resolved.get(route.id, ("", 0))
        self._resolved[route.id] = leader, answer.ts
        if store == leader and answer.ts > before:
            return Attempt(*subject, leader)
        return await self._explain_standstill(route, leader, answer.ts, resolves=resolves)

    async def _explain_standstill(self, route: Route, leader: str, ts: int, *, resolves: bool) -> Attempt:
        """Return the failed attempt of a resolved timestamp, with the lock that holds it back."""
        subject: Subject = ("resolved-ts", route.id, "")
        # A scan counts as a read, so it must not be ahead of PD.
        scan = await self.probes.oldest_lock(route, leader, max(ts, min(ts + 1, self.ts)) if ts else self.ts)
        if scan.outcome not in ("served", "locked"):
            return Attempt(*subject, leader, f"the locks cannot be scanned: {scan.error}")
        why = f"behind the lock of transaction {scan.lock.start_ts}" if scan.lock else "and no lock is that old"
        attempt = self.attempt(subject, route, leader, Answer("refused", f"it is {ts}, {why}"))
        if scan.lock is None:
            return replace(attempt, mark=ts)
        state = await self.probes.resolve(scan.lock) if resolves else "untried"
        return replace(attempt, mark=zlib.crc32(scan.lock.details), lock=state)  # each removed lock is progress

    def attempt(
        self, subject: Subject, route: Route, node: str, answer: Answer, leaders: tuple[str, ...] | None = None
    ) -> Attempt:
        """Return the record of a probe. It has no voters if the request was at fault, and so promises nothing.

        ``leaders`` are the servers that may lead; by default, only ``node``.
        """
        is_late = self._deadlines.was_served_late(subject)
        outcome = answer.outcome
        if outcome == "served":
            return Attempt(*subject, node)
        return Attempt(
            *subject,
            node=node,
            error=answer.error or outcome,
            is_late=is_late,
            mark=sum(route.epoch) if outcome == "stale-route" else 0,
            leaders=(node,) if leaders is None else leaders,
            voters=() if outcome == "unsupported" else route.voters,
            epoch=route.epoch,
        )


def key_name(key: bytes) -> str:
    """Return a key as the text that the record uses."""
    return repr(key)[2:-1]


def _leads(state: ReplicaState | str) -> bool:
    return isinstance(state, ReplicaState) and state.role == "leader"


class ProbeRecord:
    """Writes ``probes.jsonl``, from ``begin`` on. ``syncs`` is true on a real cluster. All methods raise OSError."""

    def __init__(self, begin: Begin, writer: Writer[Entry], *, syncs: bool) -> None:
        self.begin = begin
        self.add = writer.add
        self._writer = writer
        self._syncs = syncs
        self.add(begin)

    async def sync(self) -> None:
        """Wait for the disk. If this machine's disk hangs, the stores answer pings but cannot commit."""
        if self._syncs:
            await asyncio.to_thread(self._writer.sync)
