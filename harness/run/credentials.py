"""Gives a stored run or a scenario the credentials that it was saved without."""

import dataclasses
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.config.public_mapping import public_mapping
from quorumquake.harness.config.public_options import MAPPING, public_value
from quorumquake.harness.config.toml_file import read_text
from quorumquake.harness.core.credentials import REMOVED
from quorumquake.harness.core.errors import UsageError
from quorumquake.workloads.parts.registry import workload_options


def with_typed_credentials(spec: RunSpec, typed: Mapping[str, Any]) -> RunSpec:
    """Return the spec of a stored run with the options of ``CREDENTIALS`` that the user has given again.

    Raises:
        UsageError: the run had no such option, or a value is wrong.
    """
    if not spec.target and (idle := [name for name in ("target", MAPPING) if name in typed]):
        raise UsageError(f"--{idle[0]} is for a run of the workload http")
    given = {name.replace("-", "_"): value for name, value in typed.get("workload-opt", {}).items()}
    if MAPPING in typed:
        given[MAPPING] = read_text(Path(typed[MAPPING]))
    options = workload_options(spec.workload, spec.workload_options | given) if given else spec.workload_options
    target, mapping = typed.get("target", spec.target), typed.get(MAPPING, spec.mapping)
    return dataclasses.replace(spec, workload_options=options, target=target, mapping=mapping)


def with_credentials(spec: RunSpec) -> RunSpec:
    """Return a spec that can run: if its mapping lacks values, read that file again.

    Raises:
        UsageError: the user must give a credential again.
    """
    if f"://{REMOVED}@" in spec.target:
        raise UsageError("the run was saved without the password in its URL: give --target URL again")
    for name, value in spec.workload_options.items():
        if name != MAPPING and _lacks_credential(name, value):
            raise UsageError(f"the run was saved without a credential: give --workload-opt {name}=VALUE again")
    stored = str(spec.workload_options.get(MAPPING))
    if not spec.target or REMOVED not in stored:
        return spec
    file = Path(spec.mapping)
    if not file.is_file() or public_mapping(text := read_text(file)) != public_mapping(stored):
        problem = f", and {file} is missing or has changed" if spec.mapping else ""
        raise UsageError(f"the run was saved without the values in its mapping{problem}: give --mapping FILE")
    return dataclasses.replace(spec, workload_options=spec.workload_options | {MAPPING: text})


def _lacks_credential(name: str, value: Any) -> bool:
    """Return whether an option of a workload has ``REMOVED`` where a credential would be, and not as its own word."""
    if not isinstance(value, str) or REMOVED not in value:
        return False
    return public_value("workload-opt", {name: value.replace(REMOVED, "secret")}) == {name: value}
