"""Detects stores that are evicted, not up or short of leaders before the run begins."""

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction

from quorumquake.cluster.api.drill import Lookout, SeenRegion
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.records.series import UP


async def warnings_at_start(lookout: Lookout, *, with_balance: bool) -> list[str]:
    """Return a sentence on the evicted stores, on each store that is not up, and on each one with too few leaders."""
    if (stores := await lookout.stores()) is None:
        return []
    evicted = stores.evicted or ()
    away = {store: state for store, state in stores.states.items() if state != UP}
    found = [f"PD had evicted {listed(evicted)} as slow before the test, so it led no region"] if evicted else []
    found += [f"PD listed {store} as {state} before the test" for store, state in away.items()]
    has_sites = any(await lookout.sync_state() or ())  # DR Auto-Sync keeps all leaders in the first site
    if with_balance and not found and not has_sites:
        found = _unbalanced(await lookout.regions() or ())
    return [printable(sentence, 300) for sentence in found]


def _unbalanced(regions: Sequence[SeenRegion]) -> list[str]:
    """Name the stores that should lead at least one of these regions, and lead less than half of their share."""
    if not all(region.leader for region in regions):
        return []
    led = Counter(region.leader for region in regions)
    shares: dict[str, Fraction] = {}
    for region in regions:
        for store in region.voters:
            shares[store] = shares.get(store, 0) + Fraction(1, len(region.voters))
    return [
        f"the leaders were unbalanced before the test: {store} led {led[store]} of the workload's "
        f"{count(len(regions), 'region')}, so faults there may test little"
        for store, share in sorted(shares.items())
        if share >= 1 and 2 * led[store] < share
    ]
