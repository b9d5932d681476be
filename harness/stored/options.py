"""The options in scenarios, gate files and ``quorumquake.toml``.

People write these files, so they have no steps. An old name depends on the workload, which a gate or the command line
chooses only later.
"""

from collections.abc import Mapping
from typing import Any

from quorumquake.harness.config.options import RUN


def with_todays_names(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of a file, with the bank's former workload option ``mode`` as ``locks``.

    Raises:
        UsageError: its value is wrong.
    """
    of_workload = {**given.get("workload-opt", {})}
    options = {**given, "workload-opt": of_workload}
    if workload == "bank" and "mode" in of_workload:
        options.setdefault("locks", RUN["locks"].type.read(of_workload.pop("mode"), "mode"))
    return options
