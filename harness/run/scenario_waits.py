"""Whether the faults of a scenario keep their times, or wait as in the run from which it was saved.

The key ``waits`` decides. A file without it shows by other marks that it was saved, as those of all releases do.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.history.fault_table import OUTAGE_KINDS
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.scenario_notes import has_random_start

HEADER: Final = "# Repeat this run: quorumquake run --scenario FILE"


def waits_lines(options: RunOptions, *, is_recorded: bool) -> list[str]:
    """Return the key ``waits`` if a saved file needs it, and otherwise a comment on it."""
    if not options.faults and not options.keeps_times:
        return []
    if options.keeps_times or not (is_recorded or any(map(has_random_start, options.faults or ()))):
        return [f"waits = {toml_value(not options.keeps_times)}"]
    return ["# As in that run, a fault may wait for the cluster to recover. To keep the times, add: waits = false"]


def were_drawn(faults: Sequence[PlannedFault], path: Path, limit_ns: int) -> bool:
    """Return whether ``--dry-run`` has saved the faults of this file. Some kinds are drawn at round times."""
    if any(map(has_random_start, faults)):
        return True
    if not all(fault.kind in OUTAGE_KINDS or FAULTS[fault.kind].fixed_times(limit_ns) for fault in faults):
        return False
    with open_regular(path) as file:
        return file.read(len(HEADER)) == HEADER.encode()
