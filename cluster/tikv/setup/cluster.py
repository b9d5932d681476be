"""The settings of a new cluster whose servers may differ: in their labels, and in the settings of a topology."""

import dataclasses
from typing import Final

import msgspec

from quorumquake.cluster.tikv.releases import OLDEST, is_older, release_name
from quorumquake.cluster.tikv.settings.timers import failover_timers
from quorumquake.cluster.tikv.settings.values import Table, as_lines, each_setting, laid_over, value_at
from quorumquake.cluster.tikv.setup.layout import plain_settings, replicas_of
from quorumquake.cluster.tikv.setup.placement_rules import describe_placement
from quorumquake.cluster.tikv.setup.store import StoreSetup
from quorumquake.cluster.tikv.setup.store_labels import describe_labels, labels_beside
from quorumquake.harness.config.deployment import Deployment
from quorumquake.harness.config.roles import ROLES, role_of_node
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.config.toml_file import parse_toml, toml_value
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count, escaped
from quorumquake.harness.records.stalls.bound import Timers

_OF_LEASES: Final = ("raft-base-tick-interval", "raft-election-timeout-ticks", "raft-store-max-leader-lease")


def _on_node(refusal: str, node: str) -> str:
    what, colon, advice = refusal.partition(": ")
    return f"{what} in {node}{colon}{advice}"


class ClusterSetup(StoreSetup):
    """The settings of all servers of a cluster, including those that a topology gives to single servers.

    A method that takes a role sees only the settings that all servers of the role share; use ``of_node`` for one
    server.
    """

    def of_node(self, node: str) -> StoreSetup:
        """Return a setup in which the settings of this server's role include the server's own settings."""
        topology, own = self._options.topology, self._own_settings().get(node)
        if not topology or not own:
            return self
        role = role_of_node(node)
        whole = msgspec.structs.replace(topology, **{role: laid_over(getattr(topology, role), own)})
        options = dataclasses.replace(self._options, topology=whole)
        setup = StoreSetup(options, self._needs, self._find_limits)
        setup.version = self.version
        return setup

    def config_of_node(self, node: str, role: str) -> bytes:
        """Return the configuration file of one server, which may be a store that joins later."""
        own = None
        if (labels := self._options.labels) and role == "tikv":
            own = labels.stores.get(node, labels_beside(next(iter(labels.stores.values())), labels.keys, node))
        return self.of_node(node).config(role, own)

    def _own_settings(self) -> dict[str, dict[str, object]]:
        servers = self._options.topology.servers(self._options.tidb) if self._options.topology else {}
        return {node: server.settings for node, server in servers.items() if server.settings}

    def _own_lines(self) -> dict[str, list[str]]:
        return {node: as_lines(dict(each_setting(own))) for node, own in self._own_settings().items()}

    def timers(self) -> Timers:
        """Return the longest value of each timer. One store without resolved timestamps turns their check off."""
        of_stores = [super().timers(), *(self.of_node(node).timers() for node in self._own_settings())]
        longest = Timers(*map(max, zip(*map(msgspec.structs.astuple, of_stores), strict=True)))
        return (
            longest
            if all(timers.resolved_ms for timers in of_stores)
            else msgspec.structs.replace(longest, resolved_ms=0)
        )

    def failover_timers(self) -> Timers:
        """Return the timers that decide how long a failover takes."""
        stores = [self.of_node(f"kv{number}")._chosen for number in range(1, self._options.kv + 1)]  # noqa: SLF001
        return failover_timers(stores, self._fitted["pd"].settings, replicas_of(self._options))

    def settings_of_stores(self) -> list[Table]:
        """Return the settings that the stores share, and those of each server that has its own."""
        return [setup.settings_in_file("tikv") for setup in (self, *map(self.of_node, self._own_settings()))]

    def why_refused(self) -> str:
        """Return what TiKV would refuse in the settings of some store; empty if we know of nothing."""
        own = (_on_node(why, node) for node in self._own_settings() if (why := self.of_node(node).why_refused()))
        return super().why_refused() or next(own, "")

    def require_set_in_force(self) -> None:
        """Raise a UsageError if another option, or a need of the run, would override a value of ``--set``."""
        for role in self._options.counts:
            node, given = f"{ROLES[role].prefix}1", settings_of_role(self._options.set, role)
            in_file = parse_toml(self.config_of_node(node, role), "the configuration") if given else {}
            for key, value in given.items():
                if (other := value_at(in_file, key)) != value:
                    why = self.why_added(key) or "another option or key decides it"
                    raise UsageError(f"omit --set {role}.{key}: this run needs {toml_value(other)}, because {why}")

    def why_no_drift(self) -> str:
        """Return why clocks must not drift, such as a store with its own settings for leases or elections."""
        for node, own in self._own_settings().items():
            if keys := [key for key in _OF_LEASES if value_at(own, f"raftstore.{key}") is not None]:
                return f"{node} has its own {keys[0]}, so the leases of the stores may allow no drift"
        return super().why_no_drift()

    def notes(self) -> list[str]:
        """Return the notes for the user: on the topology, the labels, single servers, and the common settings."""
        options = self._options
        common = super().notes()
        notes = self._notes_on_topology(options.topology) if options.topology else []
        notes += describe_labels(options.labels) if options.labels else []
        notes += describe_placement(options)
        for node, lines in self._own_lines().items():
            notes.append(escaped(f"{node} has settings of its own: {', '.join(lines)}"))
            notes += [f"{node}: {note}" for note in self.of_node(node).notes() if note not in common]
        return notes + common

    def _notes_on_topology(self, topology: Deployment) -> list[str]:
        options = self._options
        notes = list(map(escaped, self._changes_to(topology)))
        for role, file in (("tikv", options.kv_config), ("pd", options.pd_config or "--set"), ("tidb", "--set")):
            in_force = plain_settings(options, role)
            keys = [
                key for key, value in each_setting(getattr(topology, role)) if value_at(in_force, key, value) != value
            ]
            notes += [f"{file} changes keys of {topology.file}: {', '.join(keys)}"] if keys else []
        if is_older(options.version, OLDEST):
            notes.append(
                f"warning: {options.version} is older than {release_name(OLDEST)}, the oldest TiKV that we support"
            )
        servers = f"{count(options.pd, 'member')} of PD and {count(options.kv, 'store')} of {options.version}"
        notes.append(f"the cluster has {servers}, with {count(options.replicas or 0, 'replica')} of each region")
        if options.tidb:
            notes[-1] += f", and {count(options.tidb, 'TiDB server')} of {options.tag_of('tidb')}"
        return notes

    def _changes_to(self, topology: Deployment) -> list[str]:
        """Return the notes of a topology. That it has TiDB servers, and the run has none, comes near the top."""
        if self._options.tidb:
            return [*topology.notes, *topology.tidb_notes]
        if not (servers := len(topology.tidb_servers)):
            return topology.notes
        left_out = f"TiDB is left out: {topology.file} has {count(servers, 'TiDB server')}"
        advice = f"add --tidb {min(servers, 2)} to send the workload through them as SQL"
        return [*topology.notes[:1], f"{left_out}; {advice}", *topology.notes[1:]]

    def describe(self) -> dict[str, list[str]]:
        """Describe the common settings, the changes to the topology, the labels, and the settings of single servers."""
        topology, labels = self._options.topology, self._options.labels
        found = {
            "topology_changes": self._changes_to(topology) if topology else [],
            "placement": [" ".join(note.split()) for note in describe_placement(self._options)],
            "labels": as_lines(labels.stores) if labels else [],
            "own_settings": [f"{node}: {line}" for node, lines in self._own_lines().items() for line in lines],
        }
        return super().describe() | {name: lines for name, lines in found.items() if lines}
