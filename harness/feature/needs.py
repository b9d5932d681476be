"""What a feature asks of the plan: faults, and the set-up of new servers."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from quorumquake.harness.history.fault_rows import Setup


class AddedFaults(NamedTuple):
    """What a feature adds to a run whose options name no faults, or the set ``deep``."""

    nemeses: tuple[str, ...] = ()  # besides those of ``all``; the run gets the ones that its cluster supports
    workload_options: Mapping[str, Any] = frozendict()  # they apply only if the user sets none of them
    workload_defaults: Mapping[str, Any] = frozendict()  # each of these applies unless the user sets it
    tick_ms: int | None = None  # Raft's tick on new stores, unless the user sets it


class ServerNeeds(NamedTuple):
    """What a feature needs of the servers that a run creates in Docker.

    Attributes:
        settings: by the reason, a function from the chosen settings of a store to those that replace them.
        setups: the parts that the cluster gets besides its servers.
        nemeses: those whose faults the feature injects itself. The cluster is set up as for a run that has them.
    """

    settings: Mapping[str, Callable[[Mapping[str, Any]], dict[str, Any]]] = frozendict()
    setups: tuple[Setup, ...] = ()
    nemeses: tuple[str, ...] = ()
