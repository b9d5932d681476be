"""The options that every command takes from ``quorumquake.toml``: what to test, and how to reach it safely.

A run's length, load and faults are not among them, because each command has its own.
"""

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.config.cluster_choice import SIMULATED, parse_cluster
from quorumquake.harness.config.command_options import GUARDS
from quorumquake.harness.config.option_table import Option
from quorumquake.harness.config.options import ACCESS, CERTIFICATES, HOSTS, KUBERNETES, SERVERS, run_options
from quorumquake.harness.core.errors import UsageError
lazy from quorumquake.harness.run.servers import with_topology_read

_KNOWN_BUGS: Final = run_options("known", "only-new")
_PLACEMENT: Final = ("zones", "round-trips", "client-zone")
_CLUSTER: Final = ("cluster", "api-version", "isolation", "reader", "nodes", "latency", *_PLACEMENT)
SHARED: Final = (
    run_options(*_CLUSTER)
    | {name: option for name, option in SERVERS.items() if name not in ("small-limits", "disks")}  # these are faults
    | ACCESS
    | HOSTS
    | KUBERNETES
    | GUARDS
    | _KNOWN_BUGS
)
# What a scenario takes if it describes its cluster itself.
BESIDE_A_CLUSTER: Final = CERTIFICATES | GUARDS | _KNOWN_BUGS


def shared_options(
    file: Mapping[str, Any],
    given: Mapping[str, Any],
    accepted: Mapping[str, Option] = SHARED,
    usual_cluster: str = SIMULATED,
) -> dict[str, Any]:
    """Return the options that a command adds from the TOML file. It leaves out those without effect on its cluster.

    Args:
        file: the result of ``read_file``.
        given: the options that win over the file: those of the command line, a gate file or a scenario.
        accepted: the options that the command has.
        usual_cluster: the cluster of the command if nothing names one.

    Raises:
        UsageError: only the file names a cluster in Kubernetes, or a given topology is wrong.
    """
    taken = {name: value for name, value in file.items() if name in SHARED and name in accepted and name not in given}
    named = {**taken, **given}.get("cluster", usual_cluster)
    cluster = parse_cluster(named)
    if cluster.in_kubernetes and "cluster" in taken and "image" in accepted and "image" not in {**taken, **given}:
        raise UsageError(f"{named} comes from a file, not from --cluster: give --image to confirm a run there")
    replaced = _replaced_by(given)
    if cluster.kind == "docker" and named != file.get("cluster"):  # these describe the cluster of the file
        replaced += ["keyspace", *(GUARDS if cluster.new_servers else ())]
    return {name: value for name, value in taken.items() if accepted[name].applies(cluster) and name not in replaced}


def _replaced_by(given: Mapping[str, Any]) -> list[str]:
    """Return the names of further options that the given ones decide."""
    if given.get("two-sites"):
        return ["topology", "kv", "replicas", "placement-rules", *_PLACEMENT]
    if not given.get("topology"):
        return []
    return ["version"] if "version" in with_topology_read(given) else []
