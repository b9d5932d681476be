"""The folder of a search of ``explore``: a new one, or one to continue."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER, SIMULATED
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import RunFolder, make_latest_beside
from quorumquake.harness.stored.searches import PROGRAMS, RUNS_IN_MEMORY, kind_of_search


def new_folder(seed: int, typed: Mapping[str, Any]) -> Path:
    """Create the folder of ``explore`` below ``--out``, and point ``latest`` to it. Raises EnvironmentFailure."""
    folder = RunFolder.create(Path(typed.get("out", RUN["out"].default)), "explore", f"seed{seed}").path
    make_latest_beside(folder)
    return folder


def cluster_to_continue(folder: Path, typed: str | None) -> str:
    """Return the cluster on which ``explore`` continues a search. Raise a UsageError if ``typed`` names another."""
    kind = kind_of_search(folder)
    if kind == PROGRAMS:
        raise UsageError(f"{folder} has a search for programs: continue it with `quorumquake fuzz --resume`")
    cluster = SIMULATED if kind == RUNS_IN_MEMORY else NEW_IN_DOCKER
    if kind and typed not in (None, cluster):
        raise UsageError(f"--cluster differs from the search in {folder}: omit it, or begin a new search")
    return cluster
