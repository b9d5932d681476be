"""The servers that ended by themselves, as the results of a run have them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from quorumquake.checkers.server_exits import SERVERS
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Results, Verdict
from quorumquake.harness.history.server_exits import ServerExit, equal_failures


def exits_in(results: Results) -> list[ServerExit]:
    """Return the exits; none if the servers were not watched, or the results are damaged."""
    return _exits(results.details_of(SERVERS))


def _exits(details: Mapping[str, Any]) -> list[ServerExit]:
    try:
        return msgspec.convert(details.get("exits", []), list[ServerExit])
    except msgspec.ValidationError:
        return []


def note_of(verdict: Verdict) -> str:
    """Return the note of any checker. That of the servers has each exit, so here equal failures stand once."""
    exits = _exits(verdict.details) if verdict.checker == SERVERS else []
    groups = equal_failures(exits)
    return verdict.note if len(groups) == len(exits) else "; ".join(map(describe_equal, groups))


def describe_equal(exits: Sequence[ServerExit]) -> str:
    """Say what happened first, how often the same happened, and which servers stayed down; without a full stop."""
    first, last = exits[0], exits[-1]
    if len(exits) == 1:
        return first.describe() + first.describe_end()
    times = sum(each.failed_starts or 1 for each in exits)
    nodes = listed(sorted({each.node for each in exits}))
    until = "" if first.failed_starts else f", last at {last.time / SECOND:.1f} s"
    down = sorted({each.node for each in exits if each.restarted is None and each.describe_end()})
    end = f"; {listed(down)} {'were' if len(down) > 1 else 'was'} down until the end" if down else ""
    return f"{first.describe()}; the same happened {times:,} times in all, to {nodes}{until}{end}"
