"""The table ``[lockstep]`` of a gate file: ``fuzz --against`` between the gate's first version and its last one."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.config.command_options import FUZZ
from quorumquake.harness.config.docker_options import OF_TIDB
from quorumquake.harness.config.given_options import DEFAULT_KEYSPACE, cluster_in, read_options
from quorumquake.harness.config.options import RUN, SERVERS, run_options
from quorumquake.harness.config.server_settings import below_tidb
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import length
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.fuzz.command import read_fuzz_options
from quorumquake.harness.fuzz.lockstep import servers_of
from quorumquake.harness.fuzz.trial import ProgramTrial, with_enough_stores
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import say

_KEYS: Final = frozendict({
    **run_options("time-limit", "keyspace"),
    **{name: FUZZ[name] for name in ("changes", "with", "without")},
    "kv": SERVERS["kv"],
})
# With small limits, a store refuses requests or splits regions by itself. Only faults need disks.
_OF_RUNS: Final = {*SERVERS, "cluster", "keyspace", "known", "only-new"} - {"small-limits", "disks", *OF_TIDB}
_TIME_LIMIT_S: Final = 600.0


class LockstepTrial(ProgramTrial):
    """Sends the same single requests to two versions."""

    def carry_out(self) -> RunOutcome:
        """Carry out the search. Move the findings that do not fail the gate from ``findings`` to ``reported``."""
        outcome = super().carry_out()
        failing = [finding for finding in outcome.findings if not finding.only_reported]
        return replace(
            outcome,
            summary=" ".join(finding.summary for finding in failing) or outcome.summary,
            anomalies=[
                name for name in dict.fromkeys(outcome.anomalies) if any(name == finding.name for finding in failing)
            ],
            findings=failing,
            reported=[finding for finding in outcome.findings if finding.only_reported] or UNSET,
        )


class Lockstep(Part):
    """The search in lockstep, as the first trial of a suite."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        self.options = options
        self.trials = {f"lockstep, {options['version']} against {options['against']}": LockstepTrial(None, options)}

    def announce(self) -> None:
        """Say what the search will do."""
        limit = length(round(self.options["time-limit"] * SECOND))
        say(f"first, {self.options['version']} and {self.options['against']} get the same single requests for {limit}")


def plan_lockstep(table: Mapping[str, Any], versions: Sequence[str], of_runs: Mapping[str, Any], seed: int) -> Lockstep:
    """Return the part that a table asks for. It records beside the runs of the last version, where ``compare`` looks.

    Args:
        table: the content of ``[lockstep]``.
        versions: the versions of the gate.
        of_runs: the options that all runs of the gate have.
        seed: the seed of the programs.

    Raises:
        UsageError: a key or a value is wrong, or the gate has no two versions in Docker.
    """
    if len(versions) < 2 or versions[0] == versions[-1]:
        raise UsageError("[lockstep] needs versions with the old release and the new one")
    if cluster_in(of_runs).kind != "docker":
        raise UsageError('[lockstep] needs cluster = "docker" below the line [options]')
    shared = {name: value for name, value in of_runs.items() if name in _OF_RUNS}
    options = below_tidb({"time-limit": _TIME_LIMIT_S} | shared)
    if of_runs.get("api-version") == 2:
        options.setdefault("keyspace", DEFAULT_KEYSPACE)
    options |= read_options(table, _KEYS, "[lockstep]: ", "key")
    options |= {"version": versions[-1], "against": versions[0], "seed": seed}
    options["out"] = str(Path(of_runs.get("out", RUN["out"].default)) / versions[-1])
    options = with_enough_stores(options)
    with UsageError.at("[lockstep]"):  # fuzz must refuse an option now, and not when its trial begins
        servers = read_fuzz_options({**options, "requests": True})[0].docker
    assert servers is not None
    servers_of(servers, options["against"])
    return Lockstep(options)
