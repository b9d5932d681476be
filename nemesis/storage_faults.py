"""The folder of the backups is unwritable, full or slow, for one store or for all."""

from typing import Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.backups import DISTURB_STORAGE, BackupStorage
from quorumquake.harness.config.option_types import choice, whole_number
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.effects import Harm, Resource, Stage
from quorumquake.nemesis.effects.base import GradedEffect
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault
from quorumquake.nemesis.targets import FaultParams

_WAYS: Final = ("unwritable", "full", "slow")
_DELAYS_MS: Final = (500, 1_000, 3_000)  # a pause of the store waits for a delayed thread


class _StorageEffect(GradedEffect, frozen=True):
    stage = Stage.INSIDE_SERVERS

    @property
    def harm(self) -> Harm:
        """An empty harm, which excuses no stall: a store must go on serving without its backups."""
        return Harm()

    @property
    def lock_name(self) -> Resource:
        """The lock of the store's folder, and not of its node, so that a kill does not wait for a test write."""
        return self.resource


class StorageBlocked(_StorageEffect, frozen=True):
    """The store can create no file in the folder, and read none."""

    acts_on = "storage"
    how: str

    async def apply(self, faults: Faults) -> Evidence:
        """Block the folder."""
        return await cast("BackupStorage", faults).block_storage(self.node, self.how)

    async def undo(self, faults: Faults) -> Evidence:
        """Give the folder back."""
        return await cast("BackupStorage", faults).block_storage(self.node, "")


class StorageSlowed(_StorageEffect, frozen=True):
    """The store waits this long for each file that it opens in the folder."""

    acts_on = "storage speed"
    delay_ms: int

    @property
    def grade(self) -> int:
        """The longer delay is worse."""
        return self.delay_ms

    async def apply(self, faults: Faults) -> Evidence:
        """Begin the delay."""
        return await cast("BackupStorage", faults).slow_storage(self.node, self.delay_ms)

    async def undo(self, faults: Faults) -> Evidence:
        """End the delay."""
        return await cast("BackupStorage", faults).slow_storage(self.node, 0)


class StorageFault(StoreFault):
    """Disturb the folder of the backups for a while."""

    kind = "backup-storage"
    wording = ("fault of the backups' storage", "faults of the backups' storage")
    needs = (DISTURB_STORAGE,)
    aims_at = (("stores", 1), ("region-leader", 1))
    parameters = (
        Parameter("how", choice(*_WAYS), default=_WAYS[0]),
        Parameter("delay_ms", whole_number(1, max(_DELAYS_MS)), default=_DELAYS_MS[1]),
    )

    def duration_percentages(self, plan: FaultParams) -> tuple[int, int, int]:  # noqa: ARG002
        """Return the percentages of short, middle and long faults. Only a long one is sure to meet a flush."""
        return (0, 30, 70)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target stores, and what happens to their folder."""
        return {**super().draw(stream, topology), "how": stream.choice(_WAYS), "delay_ms": stream.choice(_DELAYS_MS)}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target store that runs."""
        targets = self.running_stores(plan, situation)
        if plan["how"] == "slow":
            return Injection(targets, [StorageSlowed(node, plan["delay_ms"]) for node in targets])
        return Injection(targets, [StorageBlocked(node, plan["how"]) for node in targets])
