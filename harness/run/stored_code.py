"""Refuses to repeat a stored run with code that the user has neither run nor named."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path

from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.toml_file import read_toml
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.history.run_folder import RunFolder, read_regular
from quorumquake.harness.stored.own_code import WORKLOAD, UnnamedWorkload, code_in, has_receipt, require_named
from quorumquake.harness.stored.spec import spec_content


def require_own_run(folder: RunFolder, typed: Collection[str]) -> None:
    """Raise a UsageError if a repeat of the run would take code from its folder. ``typed`` has the user's options."""
    spec = read_spec(folder)
    code = {} if _is_own(folder) else code_in(spec_content(folder))
    if isinstance(spec.workload, UnnamedWorkload):  # also that of an own run, if its module is gone
        code[WORKLOAD] = spec.workload
    require_named(code, typed, f"the run {folder.path}", f"give --{WORKLOAD} {{}}")
    if spec.has_ordered_faults:
        require_own_scenario(folder.scenario, typed)


def require_own_scenario(path: Path, typed: Collection[str]) -> None:
    """Like ``require_own_run``, for a scenario in a run folder. Any other scenario is the user's, like a script."""
    folder = RunFolder(path.resolve().parent)
    if not (folder.spec.is_file() and folder.results.exists()):
        return
    own = code_in(spec_content(folder)) if _is_own(folder) else {}
    code = {name: value for name, value in code_in(read_toml(path, open_regular)).items() if own.get(name) != value}
    require_named(code, typed, str(path), "copy the scenario out of its run folder")


def with_same_trust(sides: Sequence[Sequence[RunSpec]]) -> list[list[RunSpec]]:
    """Return the specs of a comparison. A workload is then unnamed in all runs or in none, so all are read alike."""
    unnamed: dict[str, str] = {
        spec.workload: spec.workload for spec in chain(*sides) if isinstance(spec.workload, UnnamedWorkload)
    }
    return [[replace(spec, workload=unnamed.get(spec.workload, spec.workload)) for spec in side] for side in sides]


def _is_own(folder: RunFolder) -> bool:
    return has_receipt(read_regular(folder.spec))
