"""Whether a run can commit in TiKV's pipelined way, in which a transaction writes its locks before it commits."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError

PIPELINED: Final = "pipelined"
FIRST_RELEASE: Final = 8  # of TiKV, with the requests Flush and BufferBatchGet


def check_options(spec: RunSpec, usual_locks: str) -> None:
    """Raise a UsageError if the run asks for pipelined commits, and its other options or its workload exclude them."""
    if spec.commit != PIPELINED:
        return
    if spec.simulated or spec.uses_sql:
        raise UsageError("--commit pipelined needs a real TiKV: use --cluster docker or --cluster pd://HOST:PORT")
    if spec.locks not in (None, "optimistic"):
        raise UsageError("--commit pipelined is only for optimistic transactions; use --locks optimistic")
    if usual_locks == "pessimistic" and not spec.locks:
        raise UsageError(f"--commit pipelined is only for optimistic transactions, and {spec.workload} uses others")


def check_stores(spec: RunSpec, described: Mapping[str, Any]) -> None:
    """Raise an EnvironmentFailure if the run asks for pipelined commits, and a store of the cluster is too old.

    A request is no way to find out: an old store may end, or never answer. ``described`` is ``Cluster.describe()``.
    """
    stores = described.get("stores", {}) if spec.commit == PIPELINED else {}
    versions = stores if isinstance(stores, Mapping) else {each["address"]: each["version"] for each in stores}
    for store, version in versions.items():
        if (major := re.match(r"v?(\d+)\.", version)) and int(major[1]) < FIRST_RELEASE:
            raise EnvironmentFailure(
                f"--commit pipelined needs TiKV {FIRST_RELEASE}.0 or newer, and the store {store} has version "
                f"{version}: use a newer TiKV, or another way to commit"
            )
