"""Snapshots of simulated runs, as the live page gets them."""

import copy
import tempfile
from pathlib import Path
from typing import Any

import pytest

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.live import feature
from quorumquake.harness.live.snapshots import read_snapshot, write_snapshot
from quorumquake.harness.records.live import Snapshot
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario

FAULTS = """[
  { at = "6s", for = "12s", kind = "kill", on = "kv1" },
  { at = "24s", for = "10s", kind = "partition", on = "kv2", to = "kv3" },
  { at = "27s", for = "9s", kind = "pause", on = "pd-leader" },
]"""


class Strict(Watcher):
    """Keeps the warnings of a run, so that an error in a snapshot fails the test."""

    def __init__(self) -> None:
        self.warnings: list[str] = []

    def say(self, text: str) -> None:
        if text.startswith("warning: the live"):
            self.warnings.append(text)


def recorded(spec: RunSpec, base: Path, every_s: float = 1.0) -> tuple[list[Snapshot], RunFolder]:
    """Record a run with a snapshot every ``every_s`` simulated seconds, and one at the end."""
    found: list[Snapshot] = []

    def write(folder: Path, snapshot: Snapshot) -> None:
        write_snapshot(folder, snapshot)
        stored = read_snapshot(folder)
        assert stored is not None
        found.append(stored)

    folder, watcher = RunFolder.create(base, spec.workload, f"seed{spec.seed}"), Strict()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(feature, "write_snapshot", write)
        patch.setattr(feature.Live, "_is_due", lambda live: live._recorded_until >= len(found) * every_s * SECOND)
        assert record_run(plan_run(copy.replace(spec, live=True)), folder, watcher).failure is None
    assert not watcher.warnings, watcher.warnings
    return found, folder


def written(base: Path, faults: str = FAULTS, regions: int = 5, **options: Any) -> RunSpec:
    """Return the spec of payments with these faults in TOML, and with options as a file has them."""
    lines = [
        f"{name.replace('_', '-')} = {value!r}"
        for name, value in ({"seed": 1, "time_limit": 45, "payments": 5} | options).items()
    ]
    file = base / "written.toml"
    lines.append(f"workload-opt = {{ accounts = 200, regions = {regions}, deadline = 2 }}")
    file.write_text("\n".join(["scenario = 1", "workload = 'payments'", *lines, f"faults = {faults}"]))
    return read_scenario(file, {}).spec


def simulated_snapshots(faults: str = FAULTS, **options: Any) -> list[Snapshot]:
    """Return a snapshot of each second of a run of payments: ``simulated_snapshots(nodes=27, zones="a,b,c")[30]``.

    By default the run takes 45 s. At 10 s a store is dead, and at 30 s a link is cut and a member of PD is paused.
    """
    with tempfile.TemporaryDirectory() as base:
        return recorded(written(Path(base), faults, **options), Path(base))[0]
