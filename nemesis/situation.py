"""What a fault knows of the cluster: its nodes and keys before the run, and its state at the moment of injection."""

import math
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

import msgspec

from quorumquake.cluster.api import Evidence, Faults, Node
from quorumquake.cluster.api.raft import QUICK_TICK_MS, USUAL_REPLICAS
from quorumquake.cluster.api.requests import ClientRequests
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.facilities import ClientProcesses
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.nemesis.effects import Effect

PD: Final = "pd"
TIKV: Final = "tikv"
TIDB: Final = "tidb"
BASIC_ASPECTS: Final = ("loss", "delay")  # those of ``cluster.api.ASPECTS`` that the simulated cluster has


class Topology(msgspec.Struct, frozen=True):
    """The nodes and keys that a plan can refer to.

    Attributes:
        pds: the names of the PD members.
        stores: the names of the TiKV stores.
        keys: the number of the workload's keys; a plan refers to a key by its number.
        boundaries: the numbers of the keys at which regions start from the beginning.
        aspects: those of ``cluster.api.ASPECTS`` in which the network can be degraded.
        others: the nodes with other roles than ``pd`` and ``tikv``.
        zones: the nodes of each zone.
        places: the nodes with each ``LABEL=VALUE``, in lower case.
        steps: the usual targets of the scenario's steps that may be named as a target, by the step's name.
        replicas: the replicas of each region, for drawing faults before PD runs.
        tick_ms: Raft's tick, for drawing faults whose times depend on elections and leases.
        timers: those of the servers, for drawing outages.
        why_not_replaced: why the labels of the stores keep PD from replacing one; empty if they do not.
        has_rules: whether placement rules say where the replicas are, so that no fault may move one.
    """

    pds: tuple[str, ...]
    stores: tuple[str, ...]
    keys: int = 0
    boundaries: tuple[int, ...] = ()
    aspects: tuple[str, ...] = BASIC_ASPECTS
    others: tuple[Node, ...] = ()
    zones: Mapping[str, tuple[str, ...]] = frozendict()
    places: Mapping[str, tuple[str, ...]] = frozendict()
    steps: Mapping[str, Sequence[str]] = frozendict()
    replicas: int = USUAL_REPLICAS
    tick_ms: int = QUICK_TICK_MS
    timers: Timers = Timers()
    why_not_replaced: str = ""
    has_rules: bool = False

    @property
    def has_spare_store(self) -> bool:
        """Whether each region has a store without one of its replicas, to which a replica can move."""
        return len(self.stores) > self.replicas and not self.has_rules

    def scaled(self, time: int) -> int:
        """Convert a time that suits the tick ``QUICK_TICK_MS`` to one with as many ticks of this cluster."""
        return time * self.tick_ms // QUICK_TICK_MS

    @property
    def servers(self) -> tuple[str, ...]:
        """All nodes."""
        return (*self.pds, *self.stores, *(node.name for node in self.others))

    @property
    def roles(self) -> dict[str, tuple[str, ...]]:
        """The nodes of each role that the cluster has."""
        roles = {PD: self.pds, TIKV: self.stores}
        for node in self.others:
            roles[node.role] = (*roles.get(node.role, ()), node.name)
        return {role: names for role, names in roles.items() if names}

    @property
    def tidbs(self) -> tuple[str, ...]:
        """The TiDB servers, if there are stores below them. Any one of them can serve alone."""
        return tuple(node.name for node in self.others if node.role == TIDB and self.stores)

    def below_tidb(self) -> Topology:
        """Return the topology without the ``tidbs``. Zones and places keep them."""
        return msgspec.structs.replace(self, others=tuple(node for node in self.others if node.name not in self.tidbs))

    def peers(self, node: str) -> tuple[str, ...]:
        """Return the nodes with the role of this one, itself included."""
        return next((names for names in self.roles.values() if node in names), (node,))

    @staticmethod
    def of(
        nodes: Sequence[Node],
        keys: Sequence[bytes],
        split_keys: Sequence[bytes],
        aspects: Sequence[str] = BASIC_ASPECTS,
    ) -> Topology:
        """The topology of a cluster's nodes and a workload's keys."""
        starts = frozenset(split_keys)
        zones = sorted({node.zone for node in nodes if node.zone})
        return Topology(
            pds=tuple(node.name for node in nodes if node.role == PD),
            stores=tuple(node.name for node in nodes if node.role == TIKV),
            keys=len(keys),
            boundaries=tuple(number for number, key in enumerate(keys) if key in starts),
            aspects=tuple(aspects),
            others=tuple(node for node in nodes if node.role not in {PD, TIKV}),
            zones={zone: tuple(node.name for node in nodes if node.zone == zone) for zone in zones},
            places=_places_of(nodes),
        )


def _places_of(nodes: Sequence[Node]) -> dict[str, tuple[str, ...]]:
    """Group the nodes by their labels. ``zone`` means the zones, also if another label defines them."""
    places: dict[str, tuple[str, ...]] = {}
    for node in nodes:
        for label, value in ({"zone": node.zone} | dict(node.labels)).items():
            if value:
                place = f"{label}={value}".lower()
                places[place] = (*places.get(place, ()), node.name)
    return places


class Restart(Protocol):
    """Restarts a node, see ``Situation.restart``."""

    async def __call__(self, node: str, *, graceful: bool = False) -> Evidence:
        """Stop a node, by SIGKILL unless ``graceful``, and start it again; return the evidence of both steps."""
        ...


async def _no_restart(node: str, *, graceful: bool = False) -> Evidence:  # noqa: ARG001
    raise RuntimeError(f"a Situation without restart cannot restart {node}")


def _no_effects(effects: Sequence[Effect]) -> AbstractAsyncContextManager[Evidence]:
    raise RuntimeError(f"a Situation without `under` cannot inject {effects}")


class Situation(msgspec.Struct):
    """The state of the cluster at the moment of injection.

    Attributes:
        faults: what the cluster can do.
        topology: its nodes and keys.
        keys: the workload's keys, by number.
        down: the nodes whose process a fault holds down, each with ``paused`` or ``dead``.
        isolated: the stores that a partition in force cuts off, the latest first.
        steps: the targets of the scenario's named steps that have begun.
        takes_substitutes: whether a fault may hit other nodes or regions than its plan names. Only a drawn one may.
        forbidden: the nodes on which a hosts file does not allow this fault.
        boundaries: the numbers of the keys at which regions start; a successful split adds one.
        restart: stops a node, by SIGKILL unless it is ``graceful``, and starts it again. Other faults on it stay in
            force.
        clients: the processes of the clients; None if the clients run in the harness's process.
        timeout_factor: how much longer than in the simulation everything may take.
        ends_at: when the main phase ends, in seconds by the clock of the event loop.
        proxy: the proxy through which the clients connect, if there is one.
        requests: the single requests of the clients; None if the clients run in the harness's process.
        under: keeps effects in force for the time of a context, which has their evidence.
    """

    faults: Faults
    topology: Topology
    keys: Sequence[bytes]
    restart: Restart = _no_restart
    down: Mapping[str, str] = frozendict()
    isolated: Sequence[str] = ()
    steps: Mapping[str, Sequence[str]] = frozendict()
    takes_substitutes: bool = True
    forbidden: Sequence[str] = ()
    boundaries: set[int] = set()
    clients: ClientProcesses | None = None
    timeout_factor: float = 1.0
    ends_at: float = math.inf
    proxy: Proxy | None = None
    requests: ClientRequests | None = None
    under: Callable[[Sequence[Effect]], AbstractAsyncContextManager[Evidence]] = _no_effects

    def keys_from(self, number: int) -> list[bytes]:
        """Return the key with this number, and then those that may stand in for it."""
        return [*self.keys[number:], *self.keys[:number]] if self.takes_substitutes else [self.keys[number]]


class NotApplicable(Exception):
    """The fault has no possible target at this moment."""
