"""The effects on a server's process. They add up: a process that one fault has killed stays dead under a pause."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.faults import Outages
from quorumquake.cluster.api.inside_stores import Damage, Files
from quorumquake.nemesis.effects.base import Effect, Harm, NodeEffect, Stage


class ProcessEffect(NodeEffect, frozen=True):
    """An effect on a server's process, and on its place in the cluster, which changes only while it is dead."""

    acts_on = "process"
    stage = Stage.PROCESSES
    makes_node = "gone"

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Kill, pause, resume or start the process; damage, retire or readmit the server."""
        if (damage := _damage_in(after)) and not _damage_in(before):
            return await cast("Files", faults).damage_files(self.node, damage)
        if _damage_in(before) and not damage:
            place = await cast("Files", faults).discard_store(self.node)
            process = await self._change_process(faults, before, after)
        elif _is_replaced(before) == _is_replaced(after):
            return await self._change_process(faults, before, after)
        elif _is_replaced(after):
            process = await self._change_process(faults, before, after)
            place = await cast("Outages", faults).retire(self.node)
        else:
            place = await cast("Outages", faults).readmit(self.node)
            process = await self._change_process(faults, before, after)
        return Evidence(process.verified and place.verified, place.measured | process.measured)

    async def _change_process(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        node = self.node
        if len(after) > len(before) and isinstance(new := after[-1], Dead) and new.power_loss:
            return await faults.cut_power(node, new.after_start_ms)
        if is_dead(after):
            # Only a running process can react to SIGTERM; a frozen one must be killed.
            graceful = not before and all(isinstance(effect, Dead) and effect.graceful for effect in after)
            return await (faults.stop(node) if graceful else faults.kill(node))
        if is_dead(before):
            started = await faults.start(node)
            return await faults.pause(node) if after else started
        return await (faults.pause(node) if after else faults.resume(node))

    async def reset(self, faults: Faults, effects: Sequence[Effect]) -> Evidence:
        """Let the server run, whether it is dead, paused or running."""
        if _damage_in(effects):
            await cast("Files", faults).discard_store(self.node)
        if _is_replaced(effects):
            await cast("Outages", faults).readmit(self.node)
        with suppress(Exception):  # there may be no process to resume; the start decides about success
            await faults.resume(self.node)
        return await faults.start(self.node)


class Dead(ProcessEffect, frozen=True):
    """The node's process does not run: killed, or stopped by SIGTERM (``graceful``).

    With ``power_loss``, its disk also loses what was not synced; see ``Faults.cut_power`` for ``after_start_ms``.
    With ``replaced``, the cluster gives the node up meanwhile; see ``Outages.retire``.
    With ``damage``, the process may run on damaged files, but nothing can rely on it; a new store then takes its place.
    """

    graceful: bool = False
    power_loss: bool = False
    after_start_ms: int = 0
    replaced: bool = False
    damage: Damage | None = None

    @property
    def harm(self) -> Harm | None:
        """The node is gone. A damaged store may still lead regions, so its harm is not known."""
        return None if self.damage else super().harm

    @property
    def holds_down(self) -> Mapping[str, str]:
        """The node, as dead."""
        return {self.node: "dead"}


class Paused(ProcessEffect, frozen=True):
    """The node's process is frozen."""

    @property
    def holds_down(self) -> Mapping[str, str]:
        """The node, as paused."""
        return {self.node: "paused"}


def is_dead(effects: Sequence[Effect]) -> bool:
    """Return whether a process with these effects is dead."""
    return any(isinstance(effect, Dead) for effect in effects)


def _is_replaced(effects: Sequence[Effect]) -> bool:
    return any(isinstance(effect, Dead) and effect.replaced for effect in effects)


def _damage_in(effects: Sequence[Effect]) -> Damage | None:
    return next((effect.damage for effect in effects if isinstance(effect, Dead) and effect.damage), None)
