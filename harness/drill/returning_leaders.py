"""Keeps a row open while PD moves leaders back to the repaired stores, because that too can make payments fail."""

from collections.abc import Collection
from typing import Final

from quorumquake.cluster.api.drill import Watch
from quorumquake.harness.core.time import SECOND

LIMIT_NS: Final = 20 * SECOND  # two heartbeats of a store, by which PD learns that it can take leaders
REST_NS: Final = 5 * SECOND  # without a move of a leader


class ReturningLeaders:
    """Follows the leaders of some repaired ``stores``, which led regions in the baseline."""

    def __init__(self, stores: Collection[str], watch: Watch) -> None:
        self._stores = stores
        self._watch = watch
        self._deadline: int | None = None

    def leaderless(self) -> list[str]:
        """Return the stores that lead no region with accounts."""
        led = self._watch.regions_led()
        return [store for store in self._stores if not led[store]]

    def is_over(self, now: int) -> bool:
        """Return whether the leaders are back and at rest, or the limit has passed since the first call."""
        if self._deadline is None:
            self._deadline = now + LIMIT_NS
        awaited = set(self.leaderless()).difference(self._watch.evicted)  # an evicted store gets no leader
        is_at_rest = now >= self._watch.restless_at + REST_NS or bool(self._watch.evicted)
        return not self._stores or (not awaited and is_at_rest) or now >= self._deadline
