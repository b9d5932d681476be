"""Whether the faults of a scenario keep their times and targets, or act as drawn ones; and how long they may need.

The key ``waits`` decides. A file without it shows by other marks that it was saved, as those of all releases do.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.harness.config.option_types import FLAG, LONGEST_NS
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.executor.written import awaited
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.scenario_notes import has_random_start
from quorumquake.nemesis.step_checks import named_targets
from quorumquake.nemesis.steps import REST_NS, longest_ns
from quorumquake.nemesis.targets import PICKS

HEADER: Final = "# To repeat this run: quorumquake run --scenario FILE"
_ELECTION_NS: Final = 20 * SECOND
_DAY_NS: Final = 86_400 * SECOND


def waits_lines(options: RunOptions, *, is_recorded: bool) -> list[str]:
    """Return the key ``waits`` if a saved file needs it, and otherwise a comment on it."""
    if not options.faults and not options.keeps_times:
        return []
    if options.keeps_targets:
        return ["waits = true", "written = true"]
    if options.keeps_times or not (is_recorded or any(map(has_random_start, options.faults or ()))):
        return [f"waits = {toml_value(not options.keeps_times)}"]
    return [
        "# As in that run, a fault may wait, or avoid a node that is down. To run it as written, add: waits = false"
    ]


def read_waits(
    content: Mapping[str, Any], faults: Sequence[PlannedFault], limit_ns: int, where: str, *, has_header: bool
) -> tuple[bool, bool]:
    """Return ``keeps_times`` and ``keeps_targets`` of a file's spec. Raises UsageError."""
    ordered = next((fault for fault in faults if fault.order), None)
    are_drawn = not ordered and _were_drawn(faults, limit_ns, has_header=has_header)
    waits = FLAG.read(content.get("waits", are_drawn or (not ordered and "recorded" in content)), f"{where}waits")
    if waits and ordered:
        raise ordered.refusal("steps with a name or an order keep their times: omit `waits = true`")
    is_saved = are_drawn or has_header or "recorded" in content
    is_written = FLAG.read(content.get("written", not is_saved), f"{where}written")
    return (bool(faults) or "waits" in content) and not waits, bool(faults) and waits and is_written


def needed_s(faults: Sequence[PlannedFault], usual_ns: int, where: str) -> float:
    """Return a time limit that suffices even for slow steps. Raises UsageError if no run may be so long.

    Each outage adds the usual limit, for its calm. A step may have to wait for a repair, or for a new leader.
    """
    calms_ns = usual_ns * sum(fault.kind in OUTAGE_KINDS for fault in faults)
    waits_ns = sum(FAULTS[fault.kind].real_ms for fault in awaited(faults)) * MILLISECOND
    first_ns = min(fault.start for fault in faults)
    waits_ns += _ELECTION_NS * any(fault.start > first_ns and {*named_targets(fault)} & {*PICKS} for fault in faults)
    needed_ns = longest_ns(faults) + calms_ns + waits_ns + REST_NS
    if needed_ns > LONGEST_NS:
        days = f"{math.ceil(needed_ns / _DAY_NS)} days, and a run lasts at most {LONGEST_NS // _DAY_NS}"
        raise UsageError(f"{where}the steps may take {days}: shorten or remove some")
    return float(math.ceil(needed_ns / SECOND))


def _were_drawn(faults: Sequence[PlannedFault], limit_ns: int, *, has_header: bool) -> bool:
    """Return whether ``--dry-run`` has saved the faults of this file. Some kinds are drawn at round times."""
    if any(map(has_random_start, faults)):
        return True
    return has_header and all(
        fault.kind in OUTAGE_KINDS or FAULTS[fault.kind].fixed_times(limit_ns) for fault in faults
    )
