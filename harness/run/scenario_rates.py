"""The key ``rates`` of a scenario: the changes of the rate during its run."""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.harness.config.option_types import MOMENT, OptionType, number
from quorumquake.harness.config.options import RUN, RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.planned import RateChange
from quorumquake.harness.run.plan import defaults_of
from quorumquake.nemesis.scenario_faults import time_text

_KEYS: Final = ("at", "rate")
_OF_OPERATIONS: Final = number("HZ", 1, 1_000_000)  # at a lower rate, the load would follow the next change too late


def rate_type(options: RunOptions) -> OptionType:
    """Return the type of a new rate for this run."""
    return RUN["payments"].type if options.payments else _OF_OPERATIONS


def rate_tables(spec: RunSpec) -> list[dict[str, Any]]:
    """Return a table for each change that has an effect. ``shrink`` may have shortened the run, or fixed its load."""
    changes = [change for change in spec.rates if change.at <= spec.time_limit_ns and spec.operations is None]
    return [{"at": time_text(change.at), "rate": change.rate} for change in changes]


def with_rates(spec: RunSpec, tables: Sequence[Mapping[str, Any]], where: str, *, keeps_clients: bool) -> RunSpec:
    """Return the spec with these changes and, unless ``keeps_clients``, with enough clients for the highest rate.

    Raises:
        UsageError: a table is wrong.
    """
    if not tables:
        return spec
    changes: list[RateChange] = []
    for position, table in enumerate(tables, start=1):
        place = f"{where}rate {position}: "
        require_names("key", table, _KEYS, place)
        if missing := [key for key in _KEYS if key not in table]:
            raise UsageError(f"{place}{missing[0]} is missing")
        at = MOMENT.read(table["at"], f"{place}at")
        if at > spec.time_limit_ns:
            raise UsageError(f"{place}it comes after the end of the load; raise time-limit, or remove it")
        if changes and at < changes[-1].at:
            raise UsageError(f"{place}it is earlier than the one before it; sort the rates by their times")
        changes.append(RateChange(at, rate_type(spec).read(table["rate"], f"{place}rate")))
    concurrency = spec.concurrency
    if spec.payments and not keeps_clients:
        highest = {"payments": max(change.rate for change in changes), "workload-opt": spec.workload_options}
        concurrency = max(concurrency, defaults_of(spec.workload, highest).get("concurrency", 0))
    return dataclasses.replace(spec, rates=tuple(changes), concurrency=concurrency)
