"""The workload options that older runs lack.

No step can add them to ``spec.json``, because a user's workload may inherit them, and a step loads no workload.
"""

from typing import Final

# A stored run without such an option gets its default, so the default must be what the workload did before.
ADDED_LATER: Final = frozenset({
    "arguments", "batch", "load", "lock_runs", "min_lookups", "mistake", "replaces", "scans", "whole_read_every",
})  # fmt: skip
