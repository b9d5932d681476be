"""The spec of a lab: a run without drawn faults, whose time limit only says how long it can last."""

import dataclasses
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.config.options import RUN, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import defaults_of, spec_of
from quorumquake.workloads.parts.registry import options_in_file
from quorumquake.workloads.payments import Payments

LONGEST_S: Final = 4 * 3600.0
WHOLE_READ_S: Final = 10
_WHOLE_READ: Final = "whole_read_every"
_MOST_RATE: Final = 1000.0  # as for --max-rate


def lab_spec(workload: str | None, typed: Mapping[str, Any], file: Mapping[str, Any]) -> RunSpec:
    """Make the spec of a lab from the arguments of ``spec_of``. Without a workload, it runs ``payments``.

    Raises:
        UsageError: a name or a value is wrong.
    """
    workload = workload or Payments.name
    is_fixed = workload == Payments.name
    # The file's length and faults are for other runs. With a hosts file, the command must name the faults.
    file = {**file, "time-limit": LONGEST_S, "nemesis": None if {**file, **typed}.get("hosts") else ()}
    if is_fixed:  # a second limit on the rate would drop payments, and each would count as failed
        file.pop("rate", None)
        typed = dict(typed)
        if "rate" in typed and typed.setdefault("payments", typed["rate"]) != typed.pop("rate"):
            raise UsageError("in a lab, --rate and --payments mean the same: give only one")
        file["workload-opt"] = {_WHOLE_READ: WHOLE_READ_S, **options_in_file(workload, file.get("workload-opt", {}))}
    given = {**file, **typed}
    rate = given.get("payments" if is_fixed else "rate", defaults_of(workload, given).get("payments"))
    rate = RUN["rate"].default if rate is None else rate
    if isinstance(rate, str) or not 1 <= rate <= _MOST_RATE:
        raise UsageError(f"a lab needs a --rate from 1 to {_MOST_RATE:g}")
    most = given.get("max-rate") or min(2.0 * rate, _MOST_RATE)
    if most < rate:
        raise UsageError(f"--max-rate {most:g} is below the first rate, {rate:g}")
    if is_fixed:
        file.setdefault("concurrency", defaults_of(workload, {**given, "payments": most})["concurrency"])
    spec = spec_of(workload, typed, file if is_fixed else {"rate": rate, **file})
    speed = (given.get("speed") or 1.0) if spec.simulated else None
    return dataclasses.replace(spec, lab=True, live=True, max_rate=most, speed=speed, faults=(), keeps_times=True)
