"""``Faults`` for a cluster that has only some abilities."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from quorumquake.cluster.api.cluster import INJECTIONS, Capability
from quorumquake.harness.core.errors import UsageError


def _handed_on(name: str) -> Callable[..., Any]:
    """Return a method that calls the method with this name of a part."""

    async def method(self: CombinedFaults, *args: Any, **options: Any) -> Any:
        if (found := self.find(name)) is None:
            raise UsageError(self.reason)
        return await found(*args, **options)

    return method


class CombinedFaults:
    """Implements ``Faults``: hands each method to the first part that has it, and refuses the others.

    Without a part that knows leaders, the questions about them have the answer "none".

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
        """Return this attribute of the first part that has it, or None."""
        return next((getattr(part, name) for part in self.parts if hasattr(part, name)), None)

    def capabilities(self) -> dict[str, Capability]:
        """Return for each of ``INJECTIONS`` whether a part or a subclass has this method."""
        own = [name for name in INJECTIONS if getattr(type(self), name) is not getattr(CombinedFaults, name)]
        yes, no = Capability(True), Capability(False, self.reason)
        return {name: yes if name in own or self.find(name) else no for name in INJECTIONS}

    kill = _handed_on("kill")
    stop = _handed_on("stop")
    start = _handed_on("start")
    pause = _handed_on("pause")
    resume = _handed_on("resume")
    partition = _handed_on("partition")
    heal = _handed_on("heal")
    degrade = _handed_on("degrade")
    cut_off_clients = _handed_on("cut_off_clients")
    skew = _handed_on("skew")
    drift = _handed_on("drift")
    step_monotonic = _handed_on("step_monotonic")
    transfer_pd_leader = _handed_on("transfer_pd_leader")
    transfer_region_leader = _handed_on("transfer_region_leader")
    lead_from = _handed_on("lead_from")
    split_region = _handed_on("split_region")
    transfer_region = _handed_on("transfer_region")
    merge_region = _handed_on("merge_region")
    shuffle = _handed_on("shuffle")
    incomplete_regions = _handed_on("incomplete_regions")
    add_store = _handed_on("add_store")
    remove_store = _handed_on("remove_store")
    cut_power = _handed_on("cut_power")
    stall_disk = _handed_on("stall_disk")
    slow_disk = _handed_on("slow_disk")
    fill_disk = _handed_on("fill_disk")
    own_fault = _handed_on("own_fault")

    async def look(self) -> None:
        """Refresh what a part knows about leaders."""
        if look := self.find("look"):
            await look()

    def leaders(self) -> Mapping[str, str]:
        """Return the nodes that lead."""
        return ask() if (ask := self.find("leaders")) else {}

    def pd_leader(self) -> str | None:
        """Return the PD member that leads."""
        return ask() if (ask := self.find("pd_leader")) else None

    def region_leader(self, key: bytes) -> str | None:
        """Return the store that leads the region of ``key``."""
        return ask(key) if (ask := self.find("region_leader")) else None
