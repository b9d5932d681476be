"""Refuses what the driver of a run cannot do, and names what the run leaves out for it."""

from typing import Final, get_args

from quorumquake.cluster.api import Locks, ReadFrom
from quorumquake.harness.config.library_facts import BeyondDriver
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.op import BY_HARNESS, INVOKE, OK, SAFE_TS, Op
from quorumquake.harness.core.text import listed
from quorumquake.harness.feature import Feature, Features
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.modes import MIXED_COMMITS, PLAIN
from quorumquake.workloads.parts.registry import Traits, make_workload, traits_of

_MIXED: Final = frozendict({"locks": get_args(Locks), "commit": MIXED_COMMITS, "read-from": get_args(ReadFrom)})


class DriverLimits(Feature):
    """Holds the options and the workload against the abilities of the driver."""

    def __init__(self, features: Features) -> None:
        super().__init__(features)
        assert self.spec.library is not None
        self._library = self.spec.library
        self._has_failed_finally = False
        self._has_warned = False

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.library is not None

    def refuse(self, workload: Workload) -> None:
        for ability, asker in self._needs(traits_of(workload)).items():
            if self._library.lacks(ability):
                raise BeyondDriver(f"{asker} does not work with {self._library.title}, whose driver lacks `{ability}`")

    def _modes(self, traits: Traits) -> dict[str, str]:
        """Return how the run locks, commits and reads, by the name of the option."""
        spec = self.spec
        if not traits.has_transactions:
            return {}
        return {"locks": spec.locks or traits.usual_locks, "commit": spec.commit, "read-from": spec.read_from}

    def _needs(self, traits: Traits) -> dict[str, str]:
        """Return the abilities without which the run is impossible, each with the words for what asks for it."""
        plain = tuple(PLAIN.values()) if traits.has_transactions else ()
        needs = dict.fromkeys((*plain, *traits.own_modes, *traits.driver_needs), f"the workload {self.spec.workload}")
        for option, mode in self._modes(traits).items():
            if mode not in (MIXED, SAFE_TS):  # the feature of safe-ts refuses it
                needs.setdefault(mode, f"--{option} {mode}")
        for op in self.spec.operations or ():
            needs |= {op.modes[name]: "an operation of the scenario" for name in PLAIN if name in op.modes}
        return needs

    def notes(self) -> list[str]:
        traits = traits_of(make_workload(self.spec.workload, self.spec.workload_options, "check"))
        mixed = [ability for option, mode in self._modes(traits).items() if mode == MIXED for ability in _MIXED[option]]
        lacking = [f"`{ability}`" for ability in (*mixed, *traits.driver_wishes) if self._library.lacks(ability)]
        return [f"left out, because the driver of {self._library.title} lacks it: {listed(lacking)}"] if lacking else []

    def join(self) -> bool:
        if isinstance(workload := self.run.workload, TxnWorkload):
            workload.driver_lacks = tuple(filter(self._library.lacks, workload.driver_wishes))
        return True

    def observe(self, op: Op) -> None:
        if op.type == INVOKE or not op.is_final or not op.is_regular or self._has_warned:
            return
        if BY_HARNESS not in (op.ext or {}):
            self._has_failed_finally |= op.type != OK
        elif self._has_failed_finally and op.type == OK:
            self._has_warned = True
            self.run.warn(f"final reads by {self._library.title} failed, and the pinned client-go took them over")
