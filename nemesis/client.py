"""The nemesis's client: carries out the operations of the nemesis, and heals everything at the end.

It raises no errors. If a fault cannot be injected, the completion of its operation says why. If a fault cannot be
undone, it stays among the active faults, and ``heal_all`` tries again.
"""

import asyncio
import contextlib
import functools
import math
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any, Final

import msgspec

from quorumquake.cluster.api import Cluster, Evidence
from quorumquake.cluster.api.drill import Watch
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.requests import ClientRequests
from quorumquake.cluster.facilities import ClientProcesses, facilities_of
from quorumquake.harness.core.generators import at_times
from quorumquake.harness.core.interfaces import Generator
from quorumquake.harness.core.op import HEAL_ALL, INFO, NEMESIS, REQUESTS, UPGRADE, WAIT_FOR, Op
from quorumquake.harness.core.planned import STEP, Wait
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.links import LINKS
from quorumquake.harness.history.run_folder import Journal
from quorumquake.harness.system.aio import all_of, until
from quorumquake.nemesis.active_faults import ActiveFault, ActiveFaults
from quorumquake.nemesis.blast_radius import admit, forbidden_nodes
from quorumquake.nemesis.effects import Dead, Effect
from quorumquake.nemesis.effects.base import merge_evidence
from quorumquake.nemesis.executor.drawn import Drawn
from quorumquake.nemesis.executor.executor import Executor, Listener
from quorumquake.nemesis.executor.late_splits import LateSplits
from quorumquake.nemesis.executor.outage_turn import OutageTurn
from quorumquake.nemesis.executor.policy import Policy
from quorumquake.nemesis.executor.written import Written
from quorumquake.nemesis.fault import Fault, InstantFault, LastingFault
from quorumquake.nemesis.found_targets import find_side
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.replica_steps import perform_replica_step
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.situation import PD, TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.waits import Waits

HEAL_ATTEMPTS: Final = 3
PD_ELECTION_S: Final = 10.0
ADDED_THREADS: Final = 16  # for the steps that are added during a run, and are under way at one time
POLL_S: Final = 0.2
REAL_TIMEOUT_FACTOR: Final = 5.0  # how much longer than in the simulation everything may take on a real cluster

Performed = tuple[list[str], Evidence]  # the targets of a fault, and what was measured


class HealResult(msgspec.Struct):
    """The ids of the faults that ``heal_all`` has undone, and a sentence for each that it could not undo."""

    healed: list[int]
    failures: list[str]
    evidence: Evidence


class NemesisClient:
    """The client that injects and undoes faults for the nemesis. It can carry out several operations at a time.

    Args:
        cluster: the cluster whose faults it injects.
        schedule: the faults of the main phase.
        keys: the workload's keys, which plans refer to by number.
        split_keys: the keys at which regions start from the beginning.
        journal: records every fault before it is injected; None if no fault can outlive this process.
        clients: the processes of the clients; None if the clients run in this process.
        requests: controls the faults of the clients' single requests.
        others: the handlers of further operations, by the name of the operation.
        keeps_times: whether a person has written the faults, so that they wait for no recovery.
        watch: shows the states for which steps wait.

    Attributes:
        verified: how many instant faults of each kind were verified.
        waits: the waits of steps.
        main_executor: that of the scheduled faults, once ``executor`` has made it.
    """

    def __init__(
        self,
        cluster: Cluster,
        schedule: Schedule,
        keys: Sequence[bytes],
        split_keys: Sequence[bytes],
        journal: Journal | None = None,
        *,
        clients: ClientProcesses | None = None,
        requests: ClientRequests | None = None,
        others: Mapping[str, Callable[[Op], Awaitable[Op]]] | None = None,
        keeps_times: bool = False,
        watch: Watch | None = None,
    ) -> None:
        self._keeps_times = keeps_times
        self._faults = cluster.faults
        self._schedule = schedule
        self._longer_ns = 0  # how much longer the main phase may take than the schedule
        self._topology = Topology.of(cluster.nodes, keys, split_keys)
        self._keys = keys
        self._boundaries = set(self._topology.boundaries)
        self._journal = journal
        self._clients = clients
        self._requests = requests
        facilities = facilities_of(cluster)
        self._proxy = facilities.proxy
        self._hosts = facilities.hosts
        self._upgrades = facilities.upgrades
        self.verified: Counter[str] = Counter()
        self._real = not cluster.deterministic
        self._timeout_factor = REAL_TIMEOUT_FACTOR if self._real else 1.0
        self._active = ActiveFaults(cluster.faults)
        self._entries: dict[int, int] = {}  # the journal entries of the active faults
        self._to_undo_again: dict[int, ActiveFault] = {}  # undone, but that was not verified; by journal entry, or id
        self._others = others or {}
        self.main_executor: Executor | None = None
        self._turn = OutageTurn.of(schedule, cluster)
        self.waits = Waits(watch, cluster.faults, real=self._real)
        self._steps: dict[str, Sequence[str]] = {}  # the latest targets of each named step

    @property
    def is_in_outage(self) -> bool:
        """Whether an outage, or the calm before it, is under way. Idle regions should then stay asleep."""
        return self._turn.fault_id is not None

    @property
    def overtime_ns(self) -> int:
        """How long the faults may go on after the time limit, so that a late outage has its full length."""
        return self._turn.overtime_ns

    @property
    def threads(self) -> int:
        """The number of nemesis operations that may run at a time: one for each kind, or written fault, and handler."""
        faults = self._schedule.faults
        lanes = {fault.id if self._keeps_times else fault.kind for fault in faults if not fault.order}
        steps = {fault.order.step for fault in faults if fault.order}  # the rounds of a step never overlap
        adds_steps = self._schedule.drill or self._schedule.topology_for_added
        return max(ADDED_THREADS if adds_steps else 1, len(lanes) + len(steps)) + len(self._others)

    def executor(self, *, awaits_clients: bool = True, skips_held: bool = False) -> Executor:
        """Return the executor of the scheduled faults. The arguments are those of ``Drawn``.

        Its ``update`` must also receive the clients' operations.
        """
        schedule = self._schedule
        policy = (
            Written(schedule, real=self._real)
            if self._keeps_times
            else Drawn(
                schedule,
                real=self._real,
                awaits_clients=awaits_clients,
                skips_held=skips_held,
                tidbs=self._topology.tidbs,
            )
        )
        splits = LateSplits(schedule, self._topology)
        is_on_hosts = self._hosts is not None
        self.main_executor = Executor(schedule, policy, one_at_a_time=is_on_hosts, turn=self._turn, late_splits=splits)
        return self.main_executor

    def executor_of(self, schedule: Schedule, policy: type[Policy], listener: Listener | None = None) -> Executor:
        """Return an executor of other steps than the scheduled ones. An outage among them gets no calm."""
        one_at_a_time = self._hosts is not None
        return Executor(schedule, policy(schedule, real=self._real), one_at_a_time=one_at_a_time, listener=listener)

    def further(self, schedule: Schedule) -> Generator:
        """Extend the main phase by another schedule with the same kinds of faults; return its executor."""
        self._longer_ns += round(schedule.limit_ns)
        return self.executor_of(schedule, Drawn)

    def healing(self) -> Generator:
        """Return a generator of the single operation that ends all faults."""
        return at_times([(0, Op(-1, 0, NEMESIS, INFO, HEAL_ALL, {}))])

    def in_force(self) -> list[ActiveFault]:
        """The faults in force, the oldest first."""
        return list(self._active.by_id.values())

    def maybe_in_force(self) -> list[ActiveFault]:
        """The faults whose removal could not be verified."""
        return list(self._to_undo_again.values())

    async def invoke(self, op: Op) -> Op:
        """Carry out an operation; return the completion, with ``targets`` and ``evidence`` in its value."""
        if op.f == HEAL_ALL:
            result = await self.heal_all()
            value = {"healed": result.healed, "targets": [], "evidence": msgspec.to_builtins(result.evidence)}
            return _completion(op, value, "; ".join(result.failures))
        if op.f in self._others:
            return await self._others[op.f](op)
        done = await carry_out(op, self._dispatch(op), lambda _: "it did not come about" if op.f in FAULTS else "")
        if STEP in done.value:
            self._steps[done.value[STEP]] = done.value["targets"]
        return done

    async def _dispatch(self, op: Op) -> Performed:
        left_s = (self._schedule.limit_ns + self._longer_ns - op.time) / SECOND
        if op.f == WAIT_FOR:
            return await self.wait(op.value["id"], msgspec.convert(op.value, Wait), left_s)
        if op.f in REQUESTS:
            return [], await perform_replica_step(op.f, op.value, self._faults)
        verb, _, kind = op.f.partition("-")
        if verb == "start" and isinstance(fault := FAULTS.get(kind), LastingFault):
            return await self._start(fault, dict(op.value))
        if verb == "stop" and kind in FAULTS:
            return await self._stop(FAULTS[kind], op.value["id"])
        if isinstance(fault := FAULTS.get(op.f), InstantFault):
            return await self._perform(fault, dict(op.value), asyncio.get_running_loop().time() + left_s)
        raise NotApplicable(f"no such fault: {op.f}")

    async def wait(self, fault_id: int, wait: Wait, left_s: float) -> Performed:
        """Wait for the state that a fault needs; return the stores that have it, and the evidence."""
        nodes = find_side(wait.on, await self._situation(ActiveFault(fault_id, WAIT_FOR, []))) if wait.on else []
        stores = [node for node in nodes if node in self._topology.stores]
        return stores, await self.waits.wait(fault_id, wait, stores, left_s)

    def _require_majority(self, fault: Fault) -> None:
        """Raise NotApplicable if the fault would have to wait for servers that other faults hold down or cut off."""
        for role, nodes in self._topology.below_tidb().roles.items():
            if fault.needs_majority and not self._active.has_majority(nodes):
                name = {PD: "PD members", TIKV: "stores"}.get(role, f"nodes with the role {role}")
                raise NotApplicable(f"no majority of the {name} is connected just now")

    async def heal_all(self) -> HealResult:
        """Undo everything that is still in force. Raises nothing but a cancellation.

        Faults that need a majority to end are undone after the others. Call this only while no operation of the nemesis
        is under way.
        """
        self._turn.end()
        healed: list[int] = []
        evidence: dict[str, Evidence] = {}  # of the last attempt for each fault
        failures: dict[int, str] = {}

        async def attempt(fault: ActiveFault, undo: Awaitable[Evidence]) -> Evidence | None:
            name = f"{fault.kind} {fault.id}"
            try:
                evidence[name] = found = await undo
            except Exception as error:  # noqa: BLE001 (the other faults must be undone all the same)
                failures[fault.id] = f"{name}: {type(error).__name__}: {error}"
                return None
            return found

        async def heal(fault: ActiveFault) -> None:
            if await attempt(fault, self._undo(fault)):
                healed.append(fault.id)
                failures.pop(fault.id, None)

        for _ in range(HEAL_ATTEMPTS):
            faults = self.in_force()[::-1]
            await all_of(heal(fault) for fault in faults if not FAULTS[fault.kind].needs_majority)
            if rest := [fault for fault in faults if FAULTS[fault.kind].needs_majority]:
                await self._wait_for_pd()
                await all_of(heal(fault) for fault in rest)
        for entry, fault in reversed(list(self._to_undo_again.items())):
            found = await attempt(fault, self._undo_again(entry, fault))
            if found and not found.verified:
                failures[fault.id] = f"{fault.kind} {fault.id} could not be shown to be undone"
        if self._upgrades and (problem := await self._upgrades.heal()):
            failures[-1] = f"{UPGRADE}: {problem}"
        merged = merge_evidence(list(evidence.items())) if evidence else Evidence(verified=True)
        merged.verified = merged.verified and not failures
        merged.measured = {**merged.measured, **await self._settle()}
        return HealResult(healed, list(failures.values()), merged)

    async def _settle(self) -> dict[str, Any]:
        """Wait for delayed client requests, and resolve the transaction locks that disturbed requests have left.

        Return ``{"locks": ...}`` with the number ``resolved`` or an ``error``; empty if no locks can be left.
        """
        if self._requests is None or not self._requests.may_have_left_locks:
            return {}
        try:
            return {"locks": {"resolved": await self._requests.settle()}}
        except StoreError as error:  # no fault stays: the next client that meets such a lock resolves it
            return {"locks": {"error": str(error)}}

    async def _wait_for_pd(self) -> None:
        """Wait until PD has a leader, or for the longest that an election takes."""

        async def has_leader() -> bool:
            await self._faults.look()
            return not self._topology.pds or self._faults.pd_leader() is not None

        await until(has_leader, bool, PD_ELECTION_S, POLL_S)

    async def close(self) -> None:
        """Heal what is still in force after an interrupted run: no fault may outlive the test."""
        await self.heal_all()

    async def _begin(self, fault: Fault, fault_id: int) -> ActiveFault:
        """Prepare an attempt at a fault, and return an empty record for tracking what it injects.

        First undo what the last attempt has left. Raise NotApplicable if the fault needs a majority and there is none.
        """
        if fault_id in self._active.by_id:
            await self._undo(self._active.by_id[fault_id])
        self._require_majority(fault)
        return ActiveFault(fault_id, fault.kind, [])

    async def _start(self, fault: LastingFault, plan: dict[str, Any]) -> Performed:
        """Write a lasting fault to the journal and inject it; return its target nodes and the evidence."""
        active = await self._begin(fault, plan["id"])
        injection = fault.resolve(plan, await self._situation(active))
        if self._hosts is not None:
            for leftover in self.in_force():  # of an attempt that failed
                await self._undo(leftover)
            await admit(fault.kind, injection, self._hosts)
        active.targets, active.links = injection.targets, injection.links
        self._write_to_journal(active, [*injection.effects, *injection.then])
        try:
            inject = functools.partial(self._active.inject, active, injection.effects)
            evidence = await fault.around_injection(self._faults, active.targets, inject)
            if injection.then:
                then = await self._active.inject(active, injection.then)
                evidence = merge_evidence([("first", evidence), ("then", then)])
        except Exception:
            # The history does not count a failed start, and its next attempt may wait for the clients to recover.
            with contextlib.suppress(Exception):  # the effects then stay registered, for the stop or heal_all
                await self._undo(active)
            raise
        if injection.links:
            evidence = Evidence(
                evidence.verified, {LINKS: [f"{a}>{b}" for a, b in injection.links]} | evidence.measured
            )
        return injection.targets, await self.waits.confirm(active.id, injection.targets, evidence)

    async def _stop(self, fault: Fault, fault_id: int) -> Performed:
        """Undo a lasting fault; return its target nodes, none if it is not in force, and the evidence."""
        active = self._active.by_id.get(fault_id)
        if active is None:
            return [], Evidence(verified=True, measured={"in_force": False})
        self._require_majority(fault)
        return active.targets, await self._undo(active)

    async def _perform(self, fault: InstantFault, plan: dict[str, Any], ends_at: float) -> Performed:
        """Carry out an instant fault; return its target nodes and the evidence. If it fails, undo what it has left.

        ``ends_at`` is the end of the main phase, on the clock of the event loop.
        """
        active = await self._begin(fault, plan["id"])
        situation = await self._situation(active, ends_at)
        try:
            async with asyncio.timeout(fault.timeout_s(self._topology) * self._timeout_factor + fault.waits_s(plan)):
                targets, evidence = await fault.perform(plan, situation)
        except Exception:
            await self._undo_leftovers(active)  # after a cancellation, heal_all does this
            raise
        if not evidence.verified:
            await self._undo_leftovers(active)
        self.verified[fault.kind] += int(evidence.verified)
        return targets, evidence

    async def _restart(self, active: ActiveFault, node: str, *, graceful: bool = False) -> Evidence:
        """Kill a node for an instant fault, or stop it if ``graceful``; restart it and return the evidence.

        The node's effects of an enclosing ``_under`` end after its start.
        """
        effects = [Dead(node, graceful=graceful)]
        self._write_to_journal(active, effects)
        stopped = await self._active.inject(active, effects)
        return merge_evidence([("stopped", stopped), ("started", await self._undo(active))])

    @contextlib.asynccontextmanager
    async def _under(self, active: ActiveFault, effects: Sequence[Effect]) -> AsyncIterator[Evidence]:
        """Keep ``effects`` in force while the block runs, and yield the evidence of their injection.

        After an error, ``_perform`` undoes them. In a nested block, they replace the outer effects without a gap.
        """
        if not effects:
            yield Evidence(verified=True)
            return
        outer_effects = list(active.effects)
        self._write_to_journal(active, effects)
        evidence = await self._active.inject(active, effects)
        for effect in outer_effects:
            await self._active.remove(active, effect)
        yield evidence
        await self._undo(active)

    async def _undo_leftovers(self, fault: ActiveFault) -> None:
        """Undo what an instant fault has left in force, or what it has undone without evidence."""
        if fault.effects:
            await self._undo(fault)
        for entry, leftover in list(self._to_undo_again.items()):
            if leftover.id == fault.id:
                await self._undo_again(entry, leftover)

    async def _undo(self, fault: ActiveFault) -> Evidence:
        effects = list(fault.effects)
        undo = functools.partial(self._active.undo, fault)
        evidence = await FAULTS[fault.kind].around_undo(self._faults, fault.targets, undo)
        entry = self._entries.pop(fault.id, None)
        if evidence.verified:
            self._mark_undone(entry)
        elif entry is not None or (self._real and self._journal is None):
            self._to_undo_again[fault.id if entry is None else entry] = msgspec.structs.replace(fault, effects=effects)
        return evidence

    async def _undo_again(self, entry: int, fault: ActiveFault) -> Evidence:
        """Undo a fault once more, because its first removal was not verified."""
        evidence = await self._active.undo_again(fault.effects)
        if evidence.verified:
            del self._to_undo_again[entry]
            self._mark_undone(entry)
        return evidence

    def _write_to_journal(self, fault: ActiveFault, effects: Sequence[Effect]) -> None:
        """Replace the fault's entry by one with its effects in force and these further ones."""
        if self._journal is not None:
            earlier = self._entries.get(fault.id)
            undo = {"effects": msgspec.to_builtins([*fault.effects, *effects])}
            self._entries[fault.id] = self._journal.begin(fault.kind, undo)
            self._mark_undone(earlier)

    def _mark_undone(self, entry: int | None) -> None:
        if self._journal is not None and entry is not None:
            self._journal.undone(entry)

    async def _situation(self, active: ActiveFault, ends_at: float = math.inf) -> Situation:
        if not self.waits.is_hurried(active.id):
            await self._faults.look()
        return self.last_situation(active, ends_at)

    def last_situation(self, active: ActiveFault, ends_at: float = math.inf) -> Situation:
        """Return what a fault would find, with the leaders of the last look at the cluster."""
        return Situation(
            faults=self._faults,
            topology=self._topology,
            keys=self._keys,
            restart=functools.partial(self._restart, active),
            down=self._active.down(),
            isolated=[node for fault in self.in_force()[::-1] for node in fault.isolated(self._topology.stores)],
            takes_substitutes=not (self._schedule.drill or self._schedule.is_written),
            forbidden=forbidden_nodes(active.kind, self._hosts),
            steps=self._steps,
            boundaries=self._boundaries,
            clients=self._clients,
            timeout_factor=self._timeout_factor,
            ends_at=ends_at,
            proxy=self._proxy,
            requests=self._requests,
            under=functools.partial(self._under, active),
        )


async def carry_out(op: Op, work: Awaitable[Performed], why_not: Callable[[Evidence], str]) -> Op:
    """Await ``work``, and return the completion of the nemesis operation with its targets, evidence and error.

    An exception becomes the error of the completion. For unverified evidence, ``why_not`` returns the error.
    """
    try:
        targets, evidence = await work
        error = "" if evidence.verified else why_not(evidence)
    except Exception as failure:  # noqa: BLE001 (the run goes on, and heals at its end)
        targets = []
        evidence = Evidence(verified=False)
        error = str(failure) if isinstance(failure, NotApplicable) else f"{type(failure).__name__}: {failure}"
    return _completion(op, {**op.value, "targets": targets, "evidence": msgspec.to_builtins(evidence)}, error)


def _completion(op: Op, value: Mapping[str, Any], error: str) -> Op:
    return op.replace(type=INFO, value={**value, "error": error} if error else value, error=error or None)
