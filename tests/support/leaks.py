"""Entries of ``usage.jsonl`` for tests."""

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.leaks import HOLDINGS, Idle, Reading
from quorumquake.harness.records.usage import Usage

BOUND_S = 46
BOUNDS_MS = dict.fromkeys(HOLDINGS, 1000 * BOUND_S)


def reading(second, node="kv1", held=(), **fields):
    """Return the reading of a store that holds only ``held``. Its oldest snapshot ages with the time."""
    fields = {"oldest_s": 20 + second, "named": {"replicas": ["replica 9 of region 8"]}} | fields
    return Reading(second * SECOND, node, held=dict.fromkeys(HOLDINGS, 0) | dict(held), **fields)


def record(held=(), seconds=range(0, 50, 2)):
    """Return a record in which kv1 keeps ``held``, and kv2 gives everything back."""
    used = [Usage(at * SECOND, node, 10**8 * at, 90, 200 + at, 10**7) for at in (1, 2) for node in ("kv1", "kv2")]
    return [*used, Idle(0, BOUNDS_MS), reading(0, "kv2"), *(reading(second, held=held) for second in seconds)]
