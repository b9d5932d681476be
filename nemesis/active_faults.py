"""The faults that are in force now, and how they are undone.

An effect is registered before it is injected, and removed only after it was undone successfully. So every effect is
undone in the end, whatever fails or is cancelled in between.
"""

import asyncio
from collections.abc import Collection, Coroutine, Sequence
from typing import Any

import msgspec

from quorumquake.cluster.api import Evidence, Faults, Link
from quorumquake.harness.history.faults import ERROR_IN_FORCE
from quorumquake.harness.system.aio import all_of
from quorumquake.nemesis.effects.base import Effect, Resource, merge_evidence, reconcile
from quorumquake.nemesis.effects.clocks import CLOCKS, Skewed, Stepped, Strobe
from quorumquake.nemesis.effects.processes import is_dead


class ActiveFault(msgspec.Struct):
    """A fault that has been injected, with its effects that are not undone yet, in the order of injection.

    ``links`` are those between its two sides, if it has sides.
    """

    id: int
    kind: str
    targets: list[str]
    effects: list[Effect] = []
    links: Sequence[Link] = ()

    def isolated(self, stores: Collection[str]) -> list[str]:
        """Return the first target of a partition if it is a store. With two sides, it must lose a link to a store."""
        apart = {end for link in self.links if all(end in stores for end in link) for end in link}
        targets = [node for node in self.targets if node in apart or not self.links]
        return [node for node in targets[:1] if node in stores and self.kind == "partition"]


def has_majority(nodes: Sequence[str], effects: Sequence[Effect], absent: Collection[str] = ()) -> bool:
    """Whether some node can reach a majority of ``nodes`` under these effects. The ``absent`` ones count as down."""
    down = {*absent, *(node for effect in effects for node in effect.holds_down)}
    cut = {link for effect in effects if effect.harm for link in effect.harm.cuts}
    running = [node for node in nodes if node not in down]
    return any(
        2 * sum((a, b) not in cut and (b, a) not in cut for b in running) > len(nodes)  # no link leads from a to a
        for a in running
    )


class ActiveFaults:
    """All faults in force (``by_id``, the oldest first), and the strobes that run for them.

    Faults may be injected and undone concurrently. Changes of the same node, or of the same links, wait for each other.
    """

    def __init__(self, faults: Faults) -> None:
        self.by_id: dict[int, ActiveFault] = {}
        self._faults = faults
        self._effects: list[tuple[int, Effect]] = []  # of all faults, each with the fault's id, in order of injection
        self._waiting: list[tuple[int, Effect]] = []  # the registered effects that are not in force yet
        self._locks: dict[Resource | str, asyncio.Lock] = {}  # by ``Effect.lock_name``
        self._strobes: dict[str, Strobe] = {}
        self._strobe_errors: dict[Effect, str] = {}  # of strobes that have ended, while their effects are in force
        self._unverified: set[Resource] = set()  # processes and their clocks whose last change was not verified

    def down(self) -> dict[str, str]:
        """Return the nodes whose process a fault holds down, each with ``paused`` or ``dead``."""
        states: dict[str, str] = {}
        for _, effect in self._effects:
            states |= {node: state for node, state in effect.holds_down.items() if states.get(node) != "dead"}
        return states

    def has_majority(self, nodes: Sequence[str]) -> bool:
        """Whether one of these nodes can exchange messages with more than half of them, itself included."""
        return has_majority(nodes, [effect for _, effect in self._effects])

    async def inject(self, fault: ActiveFault, effects: Sequence[Effect]) -> Evidence:
        """Inject all ``effects`` of a fault at the same moment.

        Raises:
            Exception: the first error. Some effects may be in force then; ``undo`` removes all of them.
        """
        self.by_id[fault.id] = fault
        entries = [(fault.id, effect) for effect in effects]
        fault.effects += effects
        self._effects += entries
        self._waiting += entries
        return await _all_evidence([(entry[1].label, self._add(entry)) for entry in entries])

    async def undo(self, fault: ActiveFault) -> Evidence:
        """Remove all effects of a fault. Effects that could not be removed stay registered.

        If the fault was not in force all the time, ``ERROR_IN_FORCE`` in the evidence says why.

        Raises:
            Exception: the first error, after all other effects were removed.
        """
        effects = list(reversed(fault.effects))
        evidence = await _all_evidence([(effect.label, self.remove(fault, effect)) for effect in effects])
        self.by_id.pop(fault.id, None)
        errors = [self._strobe_errors.pop(effect) for effect in effects if effect in self._strobe_errors]
        parts = evidence.measured.values() if len(effects) > 1 else ()
        errors += [part[ERROR_IN_FORCE] for part in parts if ERROR_IN_FORCE in part]
        return Evidence(evidence.verified, {**evidence.measured, ERROR_IN_FORCE: errors[0]}) if errors else evidence

    async def undo_again(self, effects: Sequence[Effect]) -> Evidence:
        """Remove effects once more that are no longer registered, but whose removal was not verified.

        A step of a monotonic clock whose removal was verified is left alone: undoing it twice would be another step.
        """
        return await _all_evidence([
            (effect.label, self._remove_again(effect))
            for effect in reversed(effects)
            if not isinstance(effect, Stepped) or effect.resource in self._unverified
        ])

    async def _remove_again(self, effect: Effect) -> Evidence:
        async with self._lock(effect.lock_name):
            return await self._change(effect, [effect], self._effects_on(effect.resource))

    def _lock(self, name: Resource | str) -> asyncio.Lock:
        return self._locks.setdefault(name, asyncio.Lock())

    async def _restore_clocks(self, node: str, steps: Sequence[Effect] | None = None) -> list[tuple[str, Evidence]]:
        """Inject a node's clock faults again after a restart; return the evidence for each clock.

        If ``steps`` is given, the monotonic clock gets these effects instead of the ones in force.
        """
        parts: list[tuple[str, Evidence]] = []
        for resource in ((clock, node) for clock in CLOCKS):
            effects = self._effects_on(resource) if steps is None or resource[0] != "monotonic" else steps
            if effects:
                parts.append((" ".join(resource), await self._reconcile(resource, [], effects)))
        return parts

    async def _add(self, entry: tuple[int, Effect]) -> Evidence:
        effect = entry[1]
        async with self._lock(effect.lock_name):
            before = self._effects_on(effect.resource)
            self._waiting.remove(entry)
            return await self._change(effect, before, [*before, effect])

    async def remove(self, fault: ActiveFault, effect: Effect) -> Evidence:
        """Undo one effect of a fault, and return the evidence. After an error, the effect stays registered."""
        entry = (fault.id, effect)
        async with self._lock(effect.lock_name):
            if entry in self._waiting:  # its injection was cancelled before it began
                self._waiting.remove(entry)
                evidence = Evidence(verified=True, measured={"injected": False})
            else:
                before = self._effects_on(effect.resource)
                evidence = await self._change(effect, before, self._effects_on(effect.resource, without=entry))
            self._effects.remove(entry)
            fault.effects.remove(effect)
        return evidence

    def _effects_on(self, resource: Resource, without: tuple[int, Effect] | None = None) -> list[Effect]:
        """The effects in force on a resource, the oldest first."""
        own = [entry for entry in self._effects if entry[1].resource == resource]
        return [entry[1] for entry in own if entry not in self._waiting and entry != without]

    def _process_state(self, node: str) -> str:
        """The state that the effects in force require of a process: ``running``, ``paused`` or ``dead``."""
        effects = self._effects_on(("process", node))
        return "dead" if is_dead(effects) else "paused" if effects else "running"

    async def _change(self, effect: Effect, before: list[Effect], after: list[Effect]) -> Evidence:
        """Change the faults on the resource of ``effect``, such as a clock, from ``before`` to ``after``.

        Return the evidence of whether that worked. Also stop or start the task that flips a clock back and forth.
        """
        strobe = self._strobes.pop(effect.node, None) if isinstance(effect, Skewed) else None
        async with asyncio.timeout(effect.timeout_s):
            if strobe:
                await strobe.stop()
                if strobe.error:
                    self._strobe_errors.setdefault(strobe.effect, strobe.error)
            evidence = await self._change_resource(effect.resource, before, after)
        last = after[-1] if after else None
        if isinstance(last, Skewed) and last.period_ns:
            self._strobes[last.node] = Strobe(self._faults, last, lambda node=last.node: self._must_rest(node))
        return Evidence(evidence.verified, {**evidence.measured, "flips": strobe.flips}) if strobe else evidence

    async def _change_resource(self, resource: Resource, before: list[Effect], after: list[Effect]) -> Evidence:
        """Change a resource's effects from ``before`` to ``after``; restore the clock faults that a restart resets."""
        what, node = resource[0], resource[-1]
        if not self._faults.restart_resets_clocks:
            return await reconcile(self._faults, before, after)
        if what in CLOCKS and self._process_state(node) == "dead":
            # There is no clock to change. The node gets its clock faults when it starts.
            self._unverified.discard(resource)
            return Evidence(verified=len(after) < len(before), measured={"state": "dead"})
        if what == "monotonic" and resource in self._unverified:
            return await self._restart(node, after)
        if what != "process" or not is_dead(before) or is_dead(after):
            return await self._reconcile(resource, before, after)
        parts = [("started", await reconcile(self._faults, before, []))]
        if clocks := await self._restore_clocks(node):
            parts.append(("clocks", merge_evidence(clocks)))
        if after:
            parts.append(("paused", await reconcile(self._faults, [], after)))
        return merge_evidence(parts)

    async def _reconcile(self, resource: Resource, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Change a resource's effects from ``before`` to ``after``; return the evidence, and note if unverified."""
        self._unverified.add(resource)
        evidence = await reconcile(self._faults, before, after)
        if evidence.verified:
            self._unverified.discard(resource)
        return evidence

    async def _restart(self, node: str, steps: Sequence[Effect]) -> Evidence:
        """Restart a node to reset a monotonic clock in an unknown state, then restore its clock faults and its pause.

        ``steps`` are the effects that the monotonic clock must have afterwards.
        """
        await self._faults.kill(node)
        parts = [("started", await self._faults.start(node))]
        parts += await self._restore_clocks(node, steps)
        if parts[0][1].verified and not steps:
            self._unverified.discard(("monotonic", node))
        if self._process_state(node) == "paused":
            parts.append(("paused", await self._faults.pause(node)))
        return merge_evidence(parts)

    def _must_rest(self, node: str) -> bool:
        """Whether the task that flips a node's clock back and forth must pause.

        It must while a fault changes the node, or while the node is down if a restart resets its clocks.
        """
        return self._lock(node).locked() or (self._faults.restart_resets_clocks and node in self.down())


async def _all_evidence(parts: Sequence[tuple[str, Coroutine[Any, Any, Evidence]]]) -> Evidence:
    """Run all coroutines to their end, then combine their evidence or raise the first error."""
    results = await all_of(part for _, part in parts)
    return merge_evidence([(name, result) for (name, _), result in zip(parts, results, strict=True)])
