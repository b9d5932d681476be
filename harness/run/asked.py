"""The first step of planning: what the user asked for, with all defaults. No cluster takes part."""

import dataclasses
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.tikv.clients.library import CLIENT_GO, default_library
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.cluster_choice import ClusterChoice, parse_cluster
from quorumquake.harness.config.option_types import AUTO
from quorumquake.harness.config.options import RUN, RunOptions
from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.run.chosen_driver import driver_of
from quorumquake.harness.run.clusters import faults_on_hosts
from quorumquake.harness.run.servers import fields_of_run
from quorumquake.harness.system.version import own_version
from quorumquake.nemesis.registry import ALL, SETS
from quorumquake.workloads.parts.registry import (
    APPLICATION,
    mistake_option,
    options_in_file,
    traits_of,
    workload_class,
    workload_options,
)

_OUR_WORKLOADS: Final = "quorumquake.workloads."
_FIXES_LENGTH: Final = frozenset(("time-limit", "target", "epoch-size"))


class AskedRun(NamedTuple):
    """The run that the user asked for, before the harness knows what the cluster can do.

    Attributes:
        options: the value of every option. ``nemesis`` may still include ``all``, ``deep`` and ``-NAME``.
        given: the names of the options that the user or a feature has set.
        given_to_workload: the names of the workload's options that the user has set.
        has_auto_rate: whether the harness must choose the rate; ``options.rate`` is then 0.
        accepted: the entries in the file of ``--known``.
    """

    options: RunOptions
    given: frozenset[str]
    given_to_workload: frozenset[str]
    has_auto_rate: bool
    accepted: tuple[KnownAnomaly, ...]

    @property
    def may_extend(self) -> bool:
        """Whether the main phase may go on after its time limit: real elections can use up the default minute."""
        return self.options.cluster_choice.own_real_servers and self.given.isdisjoint(_FIXES_LENGTH)


def read_asked_run(workload: str, typed: Mapping[str, Any], file: Mapping[str, Any]) -> AskedRun:
    """Combine the options of the command line, those of the TOML file, and the defaults, in this order of precedence.

    Raises:
        UsageError: a name or a value is wrong.
    """
    typed = dict(typed)
    file = {**file, "workload-opt": options_in_file(workload, file.get("workload-opt", {}))}
    bug = str(typed.get("bug") or file.get("bug"))
    if bug.startswith(APPLICATION):  # such a mistake is an option of the workload, so it works on every cluster
        typed["workload-opt"] = {**typed.get("workload-opt", {}), **mistake_option(workload, bug)}
        typed.pop("bug", None)
        file.pop("bug", None)
    fields = fields_of_run(typed, file)
    cluster = parse_cluster(fields["cluster"])
    nemeses = _nemesis_names(fields, cluster)
    has_auto_rate = fields["rate"] == AUTO
    resolved = {
        "nemesis": nemeses,
        "client": _client_library(fields, cluster),
        "rate": 0 if has_auto_rate else fields["rate"],
        "workload_options": workload_options(workload, fields["workload_options"]),
    }
    if cluster.in_kubernetes and "cluster" in typed and not fields["image"]:
        resolved["image"] = f"quorumquake:{own_version().partition('+')[0]}"
    options = RunOptions(workload=workload, **fields | resolved)
    driver = driver_of(options, may_remember=True)  # a gate makes many specs; ``plan_run`` asks again
    return AskedRun(
        dataclasses.replace(options, library=driver.facts) if driver else options,
        given=frozenset((*typed, *file)),
        given_to_workload=frozenset(fields["workload_options"]),
        has_auto_rate=has_auto_rate,
        accepted=read_known(Path(fields["known"])) if fields["known"] else (),
    )


def can_mix_commits(options: RunOptions) -> bool:
    """Return whether a run can mix the ways to commit without meeting a known bug of its client library.

    A user's workload may insert a key and delete it in one transaction. With async commit, client-go can then report a
    failure for a transaction that commits (tidb#69832). A drill compares times, so it keeps one way.
    """
    in_docker = options.cluster_choice.kind == "docker" and options.uses_library
    if not in_docker or options.used_library != CLIENT_GO or RowOptions.read(options).drill:
        return False
    workload = workload_class(options.workload)
    return workload.__module__.startswith(_OUR_WORKLOADS) and traits_of(workload).has_transactions


def _nemesis_names(fields: Mapping[str, Any], cluster: ClusterChoice) -> tuple[str, ...]:
    """Return the names in ``--nemesis``, or their default for this cluster and planted bug. Raises UsageError."""
    bug = fields["bug"]
    if bug is not None and bug not in BUGS:
        raise unknown_name("bug", bug, BUGS)
    names = faults_on_hosts(fields["hosts"], fields["nemesis"]) if fields["hosts"] else fields["nemesis"]
    if cluster.in_kubernetes and not SETS.keys().isdisjoint(names or ()):
        raise UsageError("on Kubernetes, name each fault that you allow, such as --nemesis partition,kill,pause")
    if names is not None:
        return tuple(names)
    if bug:
        return tuple(BUGS[bug].needs)
    return (ALL,) if cluster.owned else ()


def _client_library(fields: Mapping[str, Any], cluster: ClusterChoice) -> str:
    """Return the library that ``--client`` names, or the default for this cluster."""
    if fields["client"] is not None:
        return fields["client"]
    if fields["driver"] or fields["client_source"]:
        return ""
    if cluster.in_kubernetes:
        return CLIENT_GO  # the image has it
    return RUN["client"].off if fields["target"] else default_library()
