"""Rounds with ``--backups``, for a search that does not have this option in all its rounds."""

import dataclasses
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.config.capabilities.backups import BackupOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.explore.rounds.choices import BANK, WORKLOADS
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sort import Offer, Turn, leaves_load_open
from quorumquake.harness.explore.rounds.sorts.guided import draw_guided
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.run.plan import Plan
from quorumquake.nemesis.storage_faults import StorageFault

_BACKUPS: Final = "backups"  # the option, and the only theme
_ON: Final = frozendict({_BACKUPS: True})


class WithBackups(DeepRun):
    """A guided round in which TiKV also backs up and restores the keys."""

    name = title = _BACKUPS
    rank = 6
    theme_phrase = ""
    shortest_s = 60  # for a backup, an increment and a restore
    overhead_s = 55  # the last restore waits for a flush

    def offer(self, sample: RoundOrder, plan: Plan, nemeses: Sequence[str]) -> Offer:
        """Offer these rounds if one can be planned here."""
        del plan, nemeses
        if not leaves_load_open(sample.given):
            return Offer()
        reason = self.why_not_planned(replace(sample, recipe=Recipe(BANK, 0, (StorageFault.kind,), {**_ON})))
        return Offer(notes=(f"no round has backups: {reason}",)) if reason else Offer((_BACKUPS,))

    def nemeses_for_all(self, spec: RunSpec) -> tuple[str, ...]:
        """Let the faults of all rounds hit the storage if all have backups."""
        return (StorageFault.kind,) if BackupOptions.read(spec).backups else ()

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round unless the user has chosen the load."""
        return bool(turn.themes) and turn.may_choose_load

    def draw(self, turn: Turn) -> Recipe:
        """Draw as for a guided round, whose faults may also hit the storage."""
        workload = turn.stream.choice(WORKLOADS)
        recipe = draw_guided(dataclasses.replace(turn, nemeses=[*turn.nemeses, StorageFault.kind]), workload)
        return replace(recipe, options=recipe.options | _ON, theme=_BACKUPS)
