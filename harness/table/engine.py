"""Switches TiKV's in-memory engine on, and lets it load and evict ranges of the table."""

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.records.table.keys import TABLE_END, TABLE_PREFIX
lazy from quorumquake.cluster.tikv.pd.api import PdApi, PdError

_WHOLE: Final = (TABLE_PREFIX, TABLE_END)
_RULES: Final = 3  # PD's label rules; the first covers the whole table
_LOAD_CHANCE: Final = (3, 4)
_PAUSE_MS: Final = (200, 2500)


def engine_settings(capacity_mb: int, _: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of an engine that collects its garbage as often as TiKV allows."""
    settings = {"enable": True, "capacity": f"{capacity_mb}MB", "gc-run-interval": "10s"}
    return {f"in-memory-engine.{key}": value for key, value in settings.items()}


async def load_and_evict(api: PdApi, keys: Sequence[bytes], draw: Stream, clock: Clock) -> None:
    """Add and remove PD's label ``cache=always`` for ranges between these keys, until the task is cancelled.

    A store without the engine ignores the label. PD splits regions at the ends of a labelled range.
    """
    rule, loads = 0, True
    while True:
        name = f"cache-{rule}"
        start, end = sorted(draw.sample([*keys, *_WHOLE], 2)) if rule else _WHOLE
        labels = {"cache": "always", "time": str(clock.now())}  # stores hear only of a rule that has changed
        with contextlib.suppress(PdError):  # PD may be down
            await (api.label_range(name, start, end, labels) if loads else api.remove_label(name))
        await clock.sleep_until(clock.now() + draw.between(*_PAUSE_MS) * MILLISECOND)
        rule, loads = draw.below(_RULES), draw.chance(*_LOAD_CHANCE)
