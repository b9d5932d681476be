"""Chooses the probes that run beside the workload."""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.api.stalls import Answer, Route
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.stalls.probes import Attempt
from quorumquake.harness.stalls.prober import Prober
from quorumquake.harness.stalls.surroundings import FailingKey, KeyWatch
from quorumquake.harness.system.aio import all_of

_IDLE_NS: Final = 2 * SECOND  # without an operation


class Watch:
    """Decides what to probe while the clients work.

    Args:
        prefix: the prefix of the workload's keys.
        lone_key: a key whose region must get no other writes.
        is_under_fault: returns whether a fault is in force. Until then, idle regions may hibernate.
    """

    def __init__(
        self, prober: Prober, keys: KeyWatch, prefix: bytes, lone_key: bytes | None, is_under_fault: Callable[[], bool]
    ) -> None:
        self._prober = prober
        self._keys = keys
        self._prefix = prefix
        self._lone_key = lone_key
        self._is_under_fault = is_under_fault
        self._failing: set[int] = set()

    async def probe(self, route: Route) -> list[Attempt]:
        """Probe a region, its resolved timestamp, and those of its keys on which the workload has failed for long."""
        prober = self._prober
        if not self._may_touch(route) or (write := await prober.write(route)) is None:
            return []
        if write.error:
            self._failing.add(route.id)
            return [write]
        self._failing.discard(route.id)
        resolved = await prober.resolved_ts(route, write.node, resolves=False)
        keys = [pair for pair in self._keys.failing_for(prober.bound_ns).items() if route.contains(pair[0])]
        of_keys = await all_of(self._probe_key(route, write.node, *pair) for pair in keys)
        return [write, *filter(None, [resolved]), *(attempt for attempts in of_keys for attempt in attempts)]

    def _may_touch(self, route: Route) -> bool:
        if self._lone_key is not None and route.contains(self._lone_key):
            return False
        is_of_workload = route.contains(self._prefix) or route.start.startswith(self._prefix)
        is_awake = is_of_workload and self._prober.clock.now() - self._keys.last_op < _IDLE_NS
        return is_awake or route.id in self._failing or self._is_under_fault()

    async def _probe_key(self, route: Route, leader: str, key: bytes, failing: FailingKey) -> list[Attempt]:
        """Lock a key directly. If that works, the failures of the workload point to its library."""
        direct = await self._prober.lock(route, leader, key)
        if direct is None or direct.error:
            return [direct] if direct else []
        library = self._prober.attempt(
            ("library", route.id, direct.name), route, leader, Answer("refused", failing.error)
        )
        return [direct, replace(library, mark=failing.since, failures=tuple(failing.invoked))]
