"""Reads and writes what a run folder says of its run: the spec, the results and the history."""

import dataclasses
import platform
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.options import UNNAMED_HOSTS, RunSpec
from quorumquake.harness.config.public_options import public_spec
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.run_folder import RunFolder, read_regular
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.traces import TRACE_SEED
from quorumquake.harness.stored.formats import Content
from quorumquake.harness.stored.own_code import (
    UnnamedWorkload,
    code_in,
    has_receipt,
    is_import_path,
    is_of_this_process,
    named_workloads,
    write_receipt,
)
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.spec import SPEC_FILE
from quorumquake.harness.system.version import own_version
from quorumquake.workloads.parts.registry import harmless_options, source_folder, use_source_folder

# The newest ``schema_version`` of run folders, which only those with epochs have. docs/compatibility.md lists them.
FORMAT: Final = 2


def read_spec(folder: RunFolder, *, is_own: bool = False) -> RunSpec:
    """Read the spec of a run. A workload in a module that the user has neither run nor named is ``UnnamedWorkload``.

    ``is_own`` says that this program has just started the run, in another process.

    Raises:
        UsageError: there is none, or it is damaged.
    """
    try:
        content = SPEC_FILE.load(folder.spec, Content)
        _refuse_newer(content, folder.spec)
        content.pop("image", None)  # it gets rights in a cluster, so only the user may name it
        spec = RunSpec.of({**content, "hosts": UNNAMED_HOSTS} if content.get("hosts") else content)
        if not is_own and (named := named_workloads()) and spec.workload not in named:
            ran = printable(spec.workload)
            raise UsageError(f"the run {folder.path} has the workload {ran}, which --workload does not name")
        if is_own or _may_import(folder, spec.workload, str(content.get("workload_folder", ""))):
            return spec
        return dataclasses.replace(spec, workload=UnnamedWorkload(spec.workload))
    except OSError as error:
        raise UsageError(f"cannot read {folder.spec}: {error.strerror}") from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{folder.spec} is not the spec of a run: {error}") from None


def _may_import(folder: RunFolder, workload: str, source: str) -> bool:
    """Return whether a run's workload is built in, installed, named, or the user's own and still in its ``source``."""
    if not is_import_path(workload):
        return True
    stored = read_regular(folder.spec)
    is_own = is_of_this_process(stored) or (has_receipt(stored) and use_source_folder(workload, source))
    return is_own or workload in named_workloads()


def _refuse_newer(content: Mapping[str, Any], path: Path) -> None:
    """Raise a UsageError if a newer version of quorumquake has written this file in a format that this one lacks."""
    if (number := content.get("schema_version", FORMAT)) not in range(1, FORMAT + 1):
        known = f"knows only up to {FORMAT}"
        raise UsageError(f"{path} has the format {number!r}, and this quorumquake {known}: use a newer version")


def read_results(folder: RunFolder) -> Results:
    """Read the results of a run. If they are missing, damaged or in a newer format, the run counts as not judged."""
    results = RESULTS_FILE.read_if_sound(folder.results, Results) or Results()
    return results if results.schema_version <= Results().schema_version else Results(results.schema_version)


def write_spec(folder: RunFolder, spec: RunSpec, cluster: Cluster, trace_seed: str = "") -> None:
    """Write ``spec.json``: the spec without credentials, and the versions of everything that took part."""
    replay = command_text("replay", str(folder.path), *spec.replay_options())
    content = {
        "schema_version": FORMAT if folder.is_long else 1,
        **msgspec.to_builtins(spec),
        "shipped": acceptable_findings() if spec.only_new else None,
        "command": spec.command_line() if spec.faults is None and not RowOptions.read(spec).rows else replay,
        "versions": {
            "quorumquake": own_version(),
            "python": platform.python_version(),
            "platform": platform.platform(terse=True),
        },
        "description": cluster.describe(),
        "workload_folder": source_folder(spec.workload),
        **({TRACE_SEED: trace_seed} if trace_seed else {}),
    }
    del content["live"]  # a repeat is watched only on request
    folder.write_json(folder.spec, public_spec(content, harmless_options(spec.workload, spec.workload_options)))
    if code_in(content):
        write_receipt(read_regular(folder.spec))
