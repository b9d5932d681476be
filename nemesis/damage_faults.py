"""Damaged files. The store may refuse to start or end itself, but must hand out no wrong data.

It counts as dead while the fault lasts. At the end, an empty store takes its place.
"""

from collections.abc import Mapping
from typing import Any, ClassVar, Final

from quorumquake.cluster.api.inside_stores import DAMAGE_FILES, Damage, FileSort
from quorumquake.harness.config.option_types import choice, whole_number
from quorumquake.harness.core.errors import UsageError
from quorumquake.nemesis.effects import Dead
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault
from quorumquake.nemesis.targets import FaultParams

# A store checks the size, the index and the properties of each table when it starts. Only damaged data meets clients.
_WAYS: Final = ("flip", "flip-data", "flip-data", "flip-data", "flip-data", "truncate", "remove")
_SEEDS: Final = 1_000_000
_SEED: Final = Parameter("seed", whole_number(0, _SEEDS), 0, drawn=range(_SEEDS))


class _DamageFault(StoreFault):
    needs = (DAMAGE_FILES,)
    needs_majority = True
    aims_at = (("region-leader", 1),)  # the spare store may have no data
    recovery_ms = Kill.recovery_ms
    real_ms = 25_000
    files: ClassVar[FileSort]
    lengths = (0, 0, 100)  # the store must start, and then meet the damage

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Raise UsageError unless it names one store."""
        plan = super().complete(given, topology)
        if len(plan["nodes"]) > 1:
            raise UsageError("it damages one store at a time: name a single one")
        return plan

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the effect on the target. Raise NotApplicable while any store is down or damaged."""
        if down := [node for node in situation.topology.stores if node in situation.down]:
            raise NotApplicable(f"{down[0]} is down")
        [node] = self.running_stores(plan, situation)
        damage = Damage(self.files, plan.get("how", "tear"), plan.get("count", 1), plan["seed"])
        return Injection([node], [Dead(node, damage=damage)])


class TornWrite(_DamageFault):
    """A store loses power, and its logs keep only a part of the writes that it had not synced."""

    kind = "torn-write"
    wording = ("torn write", "torn writes")
    files = "log"
    parameters = (_SEED,)


class TableDamage(_DamageFault):
    """Table files of a store get a flipped bit, lose their end, or vanish."""

    kind = "table-damage"
    wording = ("store with damaged tables", "stores with damaged tables")
    files = "table"
    parameters = (
        _SEED,
        Parameter("how", choice(*dict.fromkeys(_WAYS)), _WAYS[0], drawn=_WAYS),
        Parameter("count", whole_number(1, 1_000), 1, drawn=(1, 4, 32, 32)),
    )


class LogDamage(TableDamage):
    """The same for synced bytes of a log. TiKV drops a damaged tail, and so takes back what it had acknowledged."""

    kind = "log-damage"
    wording = ("store with a damaged log", "stores with damaged logs")
    files = "log"


class ManifestDamage(TableDamage):
    """The same for the files in which RocksDB lists its tables."""

    kind = "manifest-damage"
    wording = ("store with a damaged manifest", "stores with damaged manifests")
    files = "manifest"
