"""Reads and writes what a run folder says of its run: the spec, the results and the history."""

import platform
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.cluster.api import Cluster
from quorumquake.harness.config.options import UNNAMED_HOSTS, RunSpec
from quorumquake.harness.config.public_options import public_spec
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.traces import TRACE_SEED
from quorumquake.harness.stored.formats import Content
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.spec import SPEC_FILE
from quorumquake.harness.system.version import own_version
from quorumquake.workloads.parts.registry import harmless_options, source_folder, use_source_folder

# The newest ``schema_version`` of run folders, which only those with epochs have. docs/compatibility.md lists them.
FORMAT: Final = 2


def read_spec(folder: RunFolder) -> RunSpec:
    """Read the spec of a run.

    Raises:
        UsageError: there is none, or it is damaged.
    """
    try:
        content = SPEC_FILE.load(folder.spec, Content)
        _refuse_newer(content, folder.spec)
        if workload_folder := content.get("workload_folder"):
            use_source_folder(str(workload_folder))
        content.pop("image", None)  # it gets rights in a cluster, so only the user may name it
        return RunSpec.of({**content, "hosts": UNNAMED_HOSTS} if content.get("hosts") else content)
    except OSError as error:
        raise UsageError(f"cannot read {folder.spec}: {error.strerror}") from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{folder.spec} is not the spec of a run: {error}") from None


def _refuse_newer(content: Mapping[str, Any], path: Path) -> None:
    """Raise a UsageError if a newer version of quorumquake has written this file in a format that this one lacks."""
    if (number := content.get("schema_version", FORMAT)) not in range(1, FORMAT + 1):
        known = f"knows only up to {FORMAT}"
        raise UsageError(f"{path} has the format {number!r}, and this quorumquake {known}: use a newer version")


def read_results(folder: RunFolder) -> Results:
    """Read the results of a run. If they are missing, damaged or in a newer format, the run counts as not judged."""
    results = RESULTS_FILE.read_if_sound(folder.results, Results) or Results()
    return results if results.schema_version <= Results().schema_version else Results()


def has_other_history(stored: Results, sha256: str) -> bool:
    """Return whether the stored results are about another history than the one with this digest."""
    return stored.history_sha256 not in ("", sha256)


def why_kept(stored: Results, new: Results) -> str:
    """Return why a new check replaces the stored results only on request, as a clause; empty if it just does."""
    if new.terms != stored.terms:
        return "the run has other options"
    if stored.stage != "judged":
        return ""
    if has_other_history(stored, new.history_sha256):
        return "the history has changed since the stored verdict"
    accusers = {each.checker for each in stored.verdicts if each.valid is False}
    if accusers - {each.checker for each in new.verdicts} or (new.valid == "unknown" and stored.valid != "unknown"):
        return "this check has decided less than the stored one"  # it had less time, or a record is gone
    return ""


def write_spec(folder: RunFolder, spec: RunSpec, cluster: Cluster, trace_seed: str = "") -> None:
    """Write ``spec.json``: the spec without credentials, and the versions of everything that took part."""
    replay = command_text("replay", str(folder.path), *spec.replay_options())
    content = {
        "schema_version": FORMAT if folder.is_long else 1,
        **msgspec.to_builtins(spec),
        "shipped": acceptable_findings() if spec.only_new else None,
        "command": spec.command_line() if spec.faults is None and not spec.rows else replay,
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
