"""The folder of the backups is unwritable, full or slow, for one store or for all."""

from typing import Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.backups import DISTURB_STORAGE, BackupStorage
from quorumquake.harness.config.option_types import choice, whole_number
from quorumquake.nemesis.effects import Harm, Stage
from quorumquake.nemesis.effects.base import GradedEffect
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.situation import Situation
from quorumquake.nemesis.store_fault import StoreFault
from quorumquake.nemesis.targets import FaultParams

_WAYS: Final = ("unwritable", "full", "slow")
_DELAYS_MS: Final = (500, 1_000, 3_000)  # a pause of the store waits for a delayed thread


class _StorageEffect(GradedEffect, frozen=True):
    stage = Stage.INSIDE_SERVERS
    has_own_lock = True  # a kill must not wait for a test write

    @property
    def harm(self) -> Harm:
        """An empty harm, which excuses no stall: a store must go on serving without its backups."""
        return Harm()


class StorageBlocked(_StorageEffect, frozen=True):
    """The store can create no file in the folder, and read none."""

    acts_on = "storage"
    how: str

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Block the folder, or give it back."""
        return await cast("BackupStorage", faults).block_storage(self.node, self.how if on else "")


class StorageSlowed(_StorageEffect, frozen=True):
    """The store waits this long for each file that it opens in the folder."""

    acts_on = "storage speed"
    delay_ms: int

    @property
    def grade(self) -> int:
        """The longer delay is worse."""
        return self.delay_ms

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Begin the delay, or end it."""
        return await cast("BackupStorage", faults).slow_storage(self.node, self.delay_ms if on else 0)


class StorageFault(StoreFault):
    """Disturb the folder of the backups for a while."""

    kind = "backup-storage"
    wording = ("fault of the backups' storage", "faults of the backups' storage")
    needs = (DISTURB_STORAGE,)
    aims_at = (("stores", 1), ("region-leader", 1))
    parameters = (
        Parameter("how", choice(*_WAYS), default=_WAYS[0], drawn=_WAYS),
        Parameter("delay_ms", whole_number(1, max(_DELAYS_MS)), default=_DELAYS_MS[1], drawn=_DELAYS_MS),
    )
    lengths = (0, 30, 70)  # only a long fault is sure to meet a flush

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target store that runs."""
        targets = self.running_stores(plan, situation)
        if plan["how"] == "slow":
            return Injection(targets, [StorageSlowed(node, plan["delay_ms"]) for node in targets])
        return Injection(targets, [StorageBlocked(node, plan["how"]) for node in targets])
