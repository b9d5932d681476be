"""The base classes of faults.

The nemesis draws a plan for each fault before the run; ``nemesis.targets`` says how it names the nodes. A lasting fault
does not say how it is undone: its effects undo themselves (``nemesis.effects``).
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, ClassVar

import msgspec

from quorumquake.cluster.api import Cluster, Evidence, Faults, Link
from quorumquake.harness.config.option_types import OptionType
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.nemesis.effects import Effect
from quorumquake.nemesis.given_targets import complete_key, complete_targets, without_tidb
from quorumquake.nemesis.situation import TIDB, Situation, Topology
from quorumquake.nemesis.targets import AT_ONE_NODE, FaultParams, WeightedAims, draw_targets, why_no_role, why_no_target

# Two limits of TiKV decide what a fault can cause: a lock lives for 3 s, and an election takes 10 to 20 s.
SHORT_MS = (1_000, 1_500, 2_000, 3_000)
MIDDLE_MS = (4_000, 5_000, 6_000, 7_000)  # locks expire, leaders stay
LONG_MS = (18_000, 21_000, 25_000)  # regions elect new leaders


Change = Callable[[], Awaitable[Evidence]]
Lengths = tuple[int, int, int]
Wording = tuple[str, str]  # a noun in the singular and in the plural


class Injection(msgspec.Struct):
    """The targets and effects of a lasting fault, ready to be injected.

    Attributes:
        targets: the nodes that it is aimed at.
        effects: the effects to inject at the same moment.
        then: the effects to inject after those are in force.
        links: the links between the two sides of a fault of the network, for the history.
    """

    targets: list[str]
    effects: Sequence[Effect]
    then: Sequence[Effect] = ()
    links: Sequence[Link] = ()


class Parameter(msgspec.Struct, frozen=True):
    """A value in the plans of a kind of fault, besides its targets.

    Attributes:
        name: its key in the plan.
        type: what it accepts in a scenario.
        default: its value if a scenario has none; None: the plan then lacks it.
        each_node: whether the plan has a list with a value for each of its nodes.
        aspect: the entry of ``cluster.api.ASPECTS`` that it requires.
        drawn: the values of which a schedule draws one; empty if it draws none, or if the fault's ``draw`` does that.
    """

    name: str
    type: OptionType
    default: Any = None
    each_node: bool = False
    aspect: str = ""
    drawn: Sequence[Any] = ()

    def read(self, given: Mapping[str, Any], nodes: int, topology: Topology) -> Any:
        """Return this parameter's checked value from a scenario, or its default; None if it has neither.

        Args:
            given: the values that the scenario gives for the fault.
            nodes: the number of targets. With ``each_node``, the result is a list of this length.
            topology: says in which ways the cluster can degrade its network.

        Raises:
            UsageError: it is wrong, or does not fit the ``nodes`` targets or the cluster.
        """
        value = given.get(self.name, self.default)
        if value is None:
            return None
        if value and self.aspect and self.aspect not in topology.aspects:
            raise UsageError(f"{self.name} does not work on this cluster")
        if not self.each_node:
            return self.type.read(value, self.name)
        values = value if isinstance(value, list | tuple) else [value] * nodes
        if len(values) != nodes:
            raise UsageError(f"{self.name} needs one value for all nodes or {nodes}, one for each, not {len(values)}")
        return [self.type.read(of_node, self.name) for of_node in values]


class Fault(ABC):
    """A kind of fault.

    Attributes:
        kind: its name in histories.
        wording: what one and several of them are called, for readers who do not know TiKV. None: after the kind.
        needs: the entries of ``Cluster.capabilities()`` that it requires, or whole abilities (``FAULT_ABILITIES``).
        needs_one_of: further entries, of which it requires one and uses all that are available.
        needs_roles: the roles that the cluster's nodes must have.
        aims_at: how ``draw`` chooses the targets, each way with its weight; empty if the fault has no targets to draw.
        aims_at_key: whether its target is the region of one key, instead of nodes.
        beyond_assumptions: whether it exceeds what TiKV promises to survive. Built-in kinds have it from their row.
        in_all: whether ``--nemesis all`` includes it, unless it is beyond the assumptions. False: only its name does.
        tried_again: whether an attempt that failed is followed by another one.
        most_attempts: how often one fault is tried at most, if even a failed attempt disturbs the cluster.
        needs_majority: whether it starts and stops only while a majority of each role is connected.
        needs_calm: whether it starts only while the clients succeed, and no fault is in force that disrupts or slows.
            Such a fault keeps disruptive ones and its like waiting, and is dropped if it has waited too long itself.
        slows: whether a change of a region may take many seconds under it, although it is not disruptive.
        follows_tick: whether its ``fixed_times`` grow with Raft's tick; see ``Topology.scaled``.
        percent_beside_all: the share of its ``fixed_times`` that it keeps when a feature adds it to ``all``.
        real_ms: how long a real cluster may need to inject it and to undo it. It starts only if there is time for that.
        recovery_ms: how long the cluster may recover before the next disruptive fault; the schedule draws one of
            these. Empty: the fault is not disruptive, because most operations succeed in spite of it.
        calm_ms: how long the simulated cluster takes to carry it out while all servers are well. 0: the fault does not
            need leaders, so it is possible at any time.
        parameters: what its plans hold besides the targets, in the order of ``draw``.
        fits_tidb: whether a TiDB can be its target.
        takes_sides: whether a scenario may name its links by ``to`` and ``direction``; see ``nemesis.sides``.
    """

    kind: ClassVar[str]
    wording: ClassVar[Wording | None] = None
    needs: ClassVar[tuple[str, ...]]
    needs_one_of: ClassVar[tuple[str, ...]] = ()
    needs_roles: ClassVar[tuple[str, ...]] = ()
    aims_at: ClassVar[WeightedAims] = ()
    aims_at_key: ClassVar[bool] = False
    beyond_assumptions: ClassVar[bool] = False
    in_all: ClassVar[bool] = True
    tried_again: ClassVar[bool] = True
    most_attempts: ClassVar[int | None] = None
    needs_majority: ClassVar[bool] = False
    needs_calm: ClassVar[bool] = False
    slows: ClassVar[bool] = False
    follows_tick: ClassVar[bool] = False
    percent_beside_all: ClassVar[int] = 100
    real_ms: ClassVar[int] = 5_000
    recovery_ms: ClassVar[tuple[int, ...]] = ()
    calm_ms: ClassVar[int] = 0
    parameters: ClassVar[tuple[Parameter, ...]] = ()
    fits_tidb: ClassVar[bool] = True
    takes_sides: ClassVar[bool] = False

    def __init_subclass__(cls, **arguments: Any) -> None:
        """Apply the row of a subclass's kind."""
        super().__init_subclass__(**arguments)
        given = vars(cls)
        if "beyond_assumptions" not in given and kind_row(given.get("kind", "")).beyond_assumptions:
            cls.beyond_assumptions = True

    def why_impossible(self, topology: Topology) -> str:
        """Return why a cluster with these nodes cannot have the fault; empty if it can."""
        reasons = [why_no_role(role, topology) for role in self.needs_roles]
        if all(of_aims := [why_no_target(aim, topology) for aim, _ in self.aims_at]):
            reasons += of_aims
        return next(filter(None, reasons), "")

    def target_roles(self, topology: Topology) -> list[str]:
        """Return the roles of the nodes that a scenario may name in ``on``; none if the fault takes no ``on``."""
        roles = [role for role in topology.roles if self.fits_tidb or role != TIDB]
        return roles if self.aims_at or self.takes_sides else []

    def why_idle(self, plan: FaultParams, topology: Topology) -> str:  # noqa: ARG002
        """Return why a completed plan would change nothing, and what it needs; empty if it has an effect."""
        return ""

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the plan of one fault: its targets, and then its parameters."""
        return self.draw_targets(stream, topology) | self.draw_parameters(stream)

    def draw_targets(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the number of a key, or nodes by ``aims_at``."""
        if self.aims_at_key:
            return {"key": stream.below(max(1, topology.keys))}
        return draw_targets(stream, topology, self.aims_at) if self.aims_at else {}

    def draw_parameters(self, stream: Stream) -> FaultParams:
        """Draw each parameter that has ``drawn`` values."""
        return {parameter.name: stream.choice(parameter.drawn) for parameter in self.parameters if parameter.drawn}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from what a scenario says of it: check the values, and add those that are missing.

        Raises:
            UsageError: a value is wrong.
        """
        if self.aims_at_key:
            return self.with_parameters(given, topology, {"key": complete_key(given, topology)})
        targets = complete_targets(given, topology) if self.aims_at else {}
        return self.with_parameters(given, topology, targets if self.fits_tidb else without_tidb(targets, topology))

    def with_parameters(self, given: Mapping[str, Any], topology: Topology, targets: FaultParams) -> FaultParams:
        """Return ``targets`` plus the fault's ``parameters``, with checked values from ``given`` or with defaults."""
        nodes = len(targets.get("nodes", ()))
        values = {parameter.name: parameter.read(given, nodes, topology) for parameter in self.parameters}
        return {**targets, **{name: value for name, value in values.items() if value is not None}}

    def max_count(self, topology: Topology) -> int | None:  # noqa: ARG002
        """How often the fault is possible in one run; None: without limit."""
        return None

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:  # noqa: ARG002
        """Starts and durations (ns) of a fault that is not drawn at random, in a main phase of this length."""
        return ()

    def prepare_cluster(self, cluster: Cluster) -> None:  # noqa: B027 (most faults need nothing)
        """Ask a cluster that has not started for what the fault needs. Called if the schedule has such a fault."""

    def prepare_plan(self, plan: FaultParams, cluster: Cluster) -> None:  # noqa: B027 (most plans need nothing)
        """Do the same for one plan. Raise EnvironmentFailure if the cluster has the kind, but not such a plan."""

    def describe_links(self, plan: FaultParams) -> str:  # noqa: ARG002
        """Return in words on which links a plan acts; empty for a fault that is not one of the network."""
        return ""

    async def around_injection(self, faults: Faults, targets: Sequence[str], inject: Change) -> Evidence:
        """Call ``inject``, which applies the effects of a lasting fault. An override adds steps that are no effects."""
        del faults, targets
        return await inject()

    async def around_undo(self, faults: Faults, targets: Sequence[str], undo: Change) -> Evidence:
        """Call ``undo``, which undoes the effects. After a crash of the harness, nothing calls this method."""
        del faults, targets
        return await undo()


class LastingFault(Fault):
    """A fault with a start and a stop.

    Attributes:
        immune: the states of a process in which the fault changes nothing until they end.
        lengths: the percentages of short, middle and long faults.
        lengths_on_several: other percentages for faults of several servers, because nothing runs without a majority.
    """

    immune: ClassVar[tuple[str, ...]] = ()
    lengths: ClassVar[Lengths] = (40, 40, 20)
    lengths_on_several: ClassVar[Lengths | None] = None

    def draw_duration_ns(self, stream: Stream, plan: FaultParams) -> int:
        """Draw a short, middle or long duration for the fault, by the shares of ``duration_percentages``."""
        short, middle, _ = self.duration_percentages(plan)
        at = stream.below(100)
        durations = SHORT_MS if at < short else MIDDLE_MS if at < short + middle else LONG_MS
        return stream.choice(durations) * MILLISECOND

    def duration_percentages(self, plan: FaultParams) -> Lengths:
        """Return how many percent of the faults with this plan are short, middle and long."""
        return self.lengths_on_several if self.lengths_on_several and plan["on"] not in AT_ONE_NODE else self.lengths

    @abstractmethod
    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Find the targets and the effects of a plan.

        Raises:
            NotApplicable: there is no possible target.
        """


class InstantFault(Fault):
    """A fault that is over as soon as it was carried out.

    Attributes:
        exclusive: whether no other fault starts meanwhile.
        limit_s: the time limit of ``perform``, unless ``timeout_s`` computes one.
        first_ns: when the first fault is due if it has ``every_ns``; sooner in a short run.
        every_ns: from one fault to the next, beside all other faults. 0: the schedule draws the times.
    """

    exclusive: ClassVar[bool] = False
    limit_s: ClassVar[float] = 4.0
    first_ns: ClassVar[int] = 0
    every_ns: ClassVar[int] = 0

    def fixed_times(self, limit_ns: int) -> Sequence[tuple[int, int]]:
        """Return ``(start, 0)`` for a fault every ``every_ns``."""
        starts = range(min(self.first_ns, limit_ns // 4), limit_ns, self.every_ns) if self.every_ns else ()
        return [(start, 0) for start in starts]

    def exclusive_ms(self, topology: Topology) -> int:  # noqa: ARG002
        """Return for how long after this fault's start the schedule plans no other fault."""
        return 0

    def timeout_s(self, topology: Topology) -> float:  # noqa: ARG002
        """Return the time limit of ``perform``. The nemesis multiplies it by ``Situation.timeout_factor``."""
        return self.limit_s

    def waits_s(self, plan: FaultParams) -> float:  # noqa: ARG002
        """Return what a plan adds to that limit, for waits that have limits of their own."""
        return 0.0

    @abstractmethod
    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Carry out the fault; return its targets and the evidence.

        Raises:
            NotApplicable: there is no possible target.
        """
