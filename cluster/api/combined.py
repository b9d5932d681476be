"""Presents the parts that inject a cluster's faults as one object."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from quorumquake.cluster.api.cluster import INJECTIONS, Capability
from quorumquake.cluster.api.raft import RegionMembers
from quorumquake.harness.core.errors import UsageError


def _delegated(name: str) -> Callable[..., Any]:
    """Return a method of ``CombinedFaults`` that delegates ``name`` to the first fault injector that has it.

    The method raises UsageError if none has it.
    """

    async def method(self: CombinedFaults, *args: Any, **options: Any) -> Any:
        if (found := self.find(name)) is None:
            raise UsageError(self.reason)
        return await found(*args, **options)

    return method


class CombinedFaults:
    """Implements ``Faults``: hands each method to the first part that has it, and refuses the others.

    Without a part that knows leaders, the questions about them have the answer "none". A part can bring an ability that
    ``Faults`` lacks: its coroutine methods become methods of this object, and its method ``offered`` returns the
    capabilities that faults name in ``needs``.

    Args:
        parts: objects with some or all methods of an ability, such as ``Processes``.
        reason: why the other faults are refused.
    """

    restart_resets_clocks: bool = True

    def __init__(self, *parts: object, reason: str = "this cluster does not support it") -> None:
        self.parts = parts
        self.reason = reason
        if (resets := self.find("restart_resets_clocks")) is not None:
            self.restart_resets_clocks = resets

    def find(self, name: str) -> Any:
        """Return the attribute ``name`` of the first of the combined fault injectors that has it, or None."""
        return next((getattr(part, name) for part in self.parts if hasattr(part, name)), None)

    if not TYPE_CHECKING:  # so that pyright still finds a wrong name; callers cast to the protocol of their ability

        def __getattr__(self, name: str) -> Any:
            """Return a coroutine method of a part that ``Faults`` lacks."""
            if name.startswith("_") or name == "parts" or not inspect.iscoroutinefunction(found := self.find(name)):
                raise AttributeError(f"this cluster has no ability {name!r}")
            return found

    def capabilities(self) -> dict[str, Capability]:
        """Return for each of ``INJECTIONS`` whether a part or a subclass implements it, and what the parts offer."""
        own = [name for name in INJECTIONS if getattr(type(self), name) is not getattr(CombinedFaults, name)]
        yes, no = Capability(True), Capability(False, self.reason)
        found = {name: yes if name in own or self.find(name) else no for name in INJECTIONS}
        for part in self.parts:
            found |= getattr(part, "offered", dict)()
        return found

    kill = _delegated("kill")
    stop = _delegated("stop")
    start = _delegated("start")
    pause = _delegated("pause")
    resume = _delegated("resume")
    partition = _delegated("partition")
    heal = _delegated("heal")
    degrade = _delegated("degrade")
    skew = _delegated("skew")
    drift = _delegated("drift")
    step_monotonic = _delegated("step_monotonic")
    transfer_pd_leader = _delegated("transfer_pd_leader")
    transfer_region_leader = _delegated("transfer_region_leader")
    lead_from = _delegated("lead_from")
    split_region = _delegated("split_region")
    transfer_region = _delegated("transfer_region")
    merge_region = _delegated("merge_region")
    shuffle = _delegated("shuffle")
    incomplete_regions = _delegated("incomplete_regions")
    add_store = _delegated("add_store")
    remove_store = _delegated("remove_store")
    cut_power = _delegated("cut_power")
    stall_disk = _delegated("stall_disk")
    slow_disk = _delegated("slow_disk")
    fill_disk = _delegated("fill_disk")

    async def prepare_outage(self, calm_s: float) -> None:
        """Prepare the idle regions, if the cluster has any."""
        if prepare := self.find("prepare_outage"):
            await prepare(calm_s)

    async def hold_down(self, node: str, *, on: bool) -> dict[str, Any]:
        """Stop or resume the restarts of a server, if servers of this cluster can end themselves."""
        return await hold(node, on=on) if (hold := self.find("hold_down")) else {}

    async def revive(self, node: str) -> None:
        """Start a server again if it has ended itself."""
        if revive := self.find("revive"):
            await revive(node)

    async def look(self) -> None:
        """Refresh the known leaders, in each of the combined fault injectors that tracks some."""
        for part in self.parts:
            if look := getattr(part, "look", None):
                await look()

    def leaders(self) -> Mapping[str, str]:
        """Map ``pd`` and ``region ID`` to the node that leads each; empty if no injector tracks leaders."""
        return ask() if (ask := self.find("leaders")) else {}

    def region_starts(self) -> Sequence[bytes] | None:
        """Return the keys at which regions begin; None if no injector knows."""
        return ask() if (ask := self.find("region_starts")) else None

    async def replica_count(self) -> int | None:
        """Return how many replicas each region should have; None if no injector knows."""
        return await ask() if (ask := self.find("replica_count")) else None

    def pd_leader(self) -> str | None:
        """Return the PD member that leads."""
        return ask() if (ask := self.find("pd_leader")) else None

    def ddl_owner(self) -> str | None:
        """Return the TiDB that carries out schema changes."""
        return ask() if (ask := self.find("ddl_owner")) else None

    def region_leader(self, key: bytes) -> str | None:
        """Return the store that leads the region of ``key``."""
        return ask(key) if (ask := self.find("region_leader")) else None

    def members_of(self, key: bytes) -> RegionMembers | None:
        """Return the leader and the followers of the region of ``key``."""
        return ask(key) if (ask := self.find("members_of")) else None
