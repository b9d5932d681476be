"""The nemeses: the names that ``--nemesis`` takes, and the faults behind each name.

``harness.history.fault_table`` lists them.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from importlib import import_module
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.cluster.api import ASPECTS, FAULT_ABILITIES, SET_FAILPOINTS, WHY_UNLISTED, Capability, Node
from quorumquake.cluster.api.inside_stores import DAMAGE_FILES
from quorumquake.cluster.api.raft import USUAL_REPLICAS
from quorumquake.harness.config.fault_choice import MINUS
from quorumquake.harness.config.option_types import NONE
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.history.fault_rows import KindRow
from quorumquake.harness.history.fault_table import TABLE, kind_row, nemesis_row
from quorumquake.nemesis.fault import Fault, Wording
from quorumquake.nemesis.name_hints import require_nemeses
from quorumquake.nemesis.own_faults import OWN, Own
from quorumquake.nemesis.situation import Topology

ALL: Final = "all"
DEEP: Final = "deep"
# The names that stand for many nemeses, each with its line in ``quorumquake list faults``.
SETS: Final = frozendict({
    ALL: "the usual faults that the cluster has; all,NAME adds one, and all,-NAME takes one away",
    DEEP: "the faults that --deep plans: all, and in Docker also "
    + ", ".join(row.name for row in TABLE if row.in_deep),
})
FAILPOINTS: Final = "failpoints"
RAFT: Final = "raft"
CHURN: Final = "churn"
_ENDING: Final = frozenset({"kill", "stop", "cut_power", "step_monotonic", DAMAGE_FILES, SET_FAILPOINTS})

Capabilities = Mapping[str, Capability]  # of a cluster, see ``Cluster.capabilities``


class Nemesis(msgspec.Struct, frozen=True):
    """One or more faults with a common name."""

    name: str
    summary: str
    faults: tuple[Fault, ...]

    @property
    def kinds(self) -> tuple[str, ...]:
        """The kinds of its faults."""
        return tuple(fault.kind for fault in self.faults)

    @property
    def beyond_assumptions(self) -> bool:
        """Whether one of this nemesis's faults exceeds what TiKV promises to survive."""
        return any(fault.beyond_assumptions for fault in self.faults)

    @property
    def in_all(self) -> bool:
        """Whether ``--nemesis all`` includes this nemesis on a cluster that supports it."""
        return not self.beyond_assumptions and all(fault.in_all for fault in self.faults)


class _WithOwn[T](dict[str, T]):
    """A dict that creates a value for any key ``own:NAME`` when it is looked up. Iteration omits these keys."""

    def __init__(self, make: Callable[[str], T], entries: Mapping[str, T]) -> None:
        super().__init__(entries)
        self._make = make

    def __missing__(self, name: str) -> T:
        if is_own(name):
            return self._make(name)
        raise KeyError(name)

    def __contains__(self, name: object) -> bool:
        return super().__contains__(name) or is_own(name)

    def get(self, name: str, default: Any = None) -> Any:  # pyright: ignore[reportIncompatibleMethodOverride]
        return self[name] if name in self else default  # noqa: SIM401


def _fault_of(row: KindRow) -> Fault:
    """Make the fault of a kind, from the class in the module that its row names."""
    module = import_module(f"{__package__}.{row.module}")
    for each in vars(module).values():
        if isinstance(each, type) and issubclass(each, Fault) and vars(each).get("kind") == row.name:
            return each()
    raise LookupError(f"{module.__name__} has no fault with the kind {row.name!r}: correct its row in the table")


_BUILT_IN: Final = frozendict({
    row.name: Nemesis(row.name, row.summary, tuple(map(_fault_of, row.kinds))) for row in TABLE
})
NEMESES: Final[Mapping[str, Nemesis]] = _WithOwn(lambda name: Nemesis(name, "", (Own(name),)), _BUILT_IN)
FAULTS: Final[Mapping[str, Fault]] = _WithOwn(Own, {f.kind: f for nemesis in NEMESES.values() for f in nemesis.faults})


class Selection(msgspec.Struct, frozen=True):
    """The requested nemeses, as far as the cluster supports them.

    Attributes:
        kinds: the kinds of their faults that are available, in the order of ``FAULTS``.
        aspects: the available ones of ``cluster.api.ASPECTS``.
        skipped: what is not available, each with the reason: kinds of faults, and aspects of a kind. It covers the
            requested nemeses, or all of them if everything that is available was requested.
    """

    kinds: tuple[str, ...]
    aspects: tuple[str, ...] = ()
    skipped: Mapping[str, str] = frozendict()

    def describe_skipped(self) -> str:
        """``skipped`` in one line, grouped by reason; empty if nothing was skipped."""
        by_reason = group_pairs((reason, what) for what, reason in self.skipped.items())
        return "; ".join(f"{', '.join(whats)} ({reason})" for reason, whats in by_reason.items())


def names_of(kinds: Iterable[str]) -> tuple[str, ...]:
    """Return the nemeses that the faults of these kinds belong to."""
    wanted = set(kinds)
    own = sorted(filter(is_own, wanted))
    return (*(name for name, nemesis in NEMESES.items() if wanted & set(nemesis.kinds)), *own)


class NemesisOption(NamedTuple):
    """The value of ``--nemesis``, taken apart.

    Attributes:
        base: the larger one of the ``SETS`` that it has; empty if it has none.
        named: the nemeses that it names one by one.
        removed: the nemeses that it takes away from the set.
    """

    base: str
    named: tuple[str, ...]
    removed: tuple[str, ...]

    @staticmethod
    def of(names: Iterable[str]) -> NemesisOption:
        """Read the names. Raise a UsageError if one is unknown, or cannot be taken away."""
        names = tuple(names)
        base = DEEP if DEEP in names else ALL if ALL in names else ""
        named = tuple(name for name in names if name not in SETS and not name.startswith(MINUS))
        removed = tuple(name.removeprefix(MINUS) for name in names if name.startswith(MINUS))
        require_nemeses([name for name in names if not is_own(name.removeprefix(MINUS))], SETS, NEMESES)
        for name in removed:
            if name in SETS:
                raise UsageError(f"--nemesis takes away only single faults, and {name} is a set: omit -{name}")
            if name in named:
                raise UsageError(f"--nemesis has both {name} and -{name}: omit one of them")
            if not base:
                raise UsageError(f"--nemesis can take {name} away only from a set: add {ALL} or {DEEP}")
            if not is_in(base, name):
                raise UsageError(f"--nemesis {base} does not include {name}: omit -{name}")
        return NemesisOption(base, named, removed)

    def beyond_all(self) -> tuple[str, ...]:
        """Return the nemeses for which a cluster may need extra parts: the named ones, and those that ``deep`` adds."""
        added = [name for name in NEMESES if self.base == DEEP and nemesis_row(name).in_deep]
        return (*self.named, *(name for name in added if name not in self.removed))

    def take_away(self, names: Iterable[str]) -> tuple[str, ...]:
        """Return these nemeses without the removed ones. Raise a UsageError if that leaves none."""
        kept = tuple(name for name in names if name not in self.removed)
        if self.removed and not kept:
            raise UsageError(f"--nemesis takes away every fault that this cluster has: use --nemesis {NONE}")
        return kept


def is_in(base: str, name: str) -> bool:
    """Return whether one of the ``SETS`` includes a nemesis on a cluster that supports it."""
    return NEMESES[name].in_all or (base == DEEP and nemesis_row(name).in_deep)


def expand(
    names: Iterable[str],
    capabilities: Capabilities,
    nodes: Sequence[Node] | None = None,
    replicas: int = USUAL_REPLICAS,
) -> tuple[str, ...]:
    """Replace ``all`` or ``deep`` by those of its nemeses that this cluster supports, and that no ``-NAME`` takes away.

    Returns each name once, in the order of ``NEMESES``. See ``why_unavailable`` for ``nodes`` and ``replicas``.

    Raises:
        UsageError: a name is wrong.
        EnvironmentFailure: a set was requested, and this cluster supports nothing.
    """
    option = NemesisOption.of(names)
    requested = set(option.named)
    if option.base:
        if not (available := _available(capabilities, nodes, option.base, replicas)):
            reasons = dict.fromkeys(_why_unavailable(fault, capabilities, nodes) for fault in FAULTS.values())
            raise EnvironmentFailure(f"no fault is available here: {'; '.join(filter(None, reasons))}")
        requested |= available
    return option.take_away((*(name for name in NEMESES if name in requested), *sorted(filter(is_own, requested))))


def select(names: Sequence[str], capabilities: Capabilities, nodes: Sequence[Node] | None = None) -> Selection:
    """Select the faults behind ``names`` that the cluster supports.

    With the cluster's ``nodes``, faults that need other roles or more nodes count as unsupported too.

    Raises:
        UsageError: a name is unknown.
        EnvironmentFailure: the cluster supports none of the faults behind one of the names.
    """
    requested = expand(names, capabilities, nodes)
    everything = bool(requested) and _available(capabilities, nodes) <= set(requested)
    kinds: list[str] = []
    skipped: dict[str, str] = {}
    for name in (*NEMESES, *filter(is_own, requested)):
        nemesis = NEMESES[name]
        if name not in requested and not (nemesis.in_all and everything):
            continue
        reasons = {fault.kind: _why_unavailable(fault, capabilities, nodes) for fault in nemesis.faults}
        if name in requested and all(reasons.values()):
            raise EnvironmentFailure(
                f"nemesis {name!r} is not available here: {'; '.join(dict.fromkeys(reasons.values()))}"
            )
        for fault in nemesis.faults:
            if not reasons[fault.kind]:
                kinds.append(fault.kind)
                ways = fault.needs_one_of if set(fault.needs_one_of) <= set(ASPECTS) else ()  # others do the same
                reasons |= {f"{fault.kind} by {need}": _why_missing(need, capabilities) for need in ways}
        skipped |= {what: reason for what, reason in reasons.items() if reason}
    aspects = tuple(aspect for aspect in ASPECTS if not _why_missing(aspect, capabilities))
    return Selection(tuple(kinds), aspects, skipped)


def why_unavailable(
    name: str, capabilities: Capabilities, nodes: Sequence[Node] | None = None, replicas: int = USUAL_REPLICAS
) -> str:
    """Return why a cluster supports none of the faults of a nemesis; empty if it supports one.

    With ``nodes``, a fault is also unsupported if it needs other roles, more nodes, or more ``replicas`` of a region.
    """
    reasons = [_why_unavailable(fault, capabilities, nodes, replicas) for fault in NEMESES[name].faults]
    return "; ".join(dict.fromkeys(reasons)) if all(reasons) else ""


def why_no_fault(kind: str, capabilities: Capabilities) -> str:
    """Return why a cluster does not support a kind of fault, whatever its nodes are; empty if it does."""
    return _why_unavailable(FAULTS[kind], capabilities, None)


def _available(
    capabilities: Capabilities, nodes: Sequence[Node] | None, base: str = ALL, replicas: int = USUAL_REPLICAS
) -> set[str]:
    """The names that a set stands for on this cluster."""
    return {name for name in NEMESES if is_in(base, name) and not why_unavailable(name, capabilities, nodes, replicas)}


def _why_unavailable(
    fault: Fault, capabilities: Capabilities, nodes: Sequence[Node] | None, replicas: int = USUAL_REPLICAS
) -> str:
    """The reason why the cluster does not support a fault; empty if it does."""
    reasons = [_why_missing(each, capabilities) for need in fault.needs for each in FAULT_ABILITIES.get(need, [need])]
    if all(alternatives := [_why_missing(need, capabilities) for need in fault.needs_one_of]):
        reasons += alternatives
    if nodes is not None:
        reasons.append(fault.why_impossible(msgspec.structs.replace(Topology.of(nodes, (), ()), replicas=replicas)))
    return next(filter(None, reasons), "")


def _why_missing(need: str, capabilities: Capabilities) -> str:
    """The reason why the cluster lacks a capability; empty if it has it."""
    unlisted = WHY_UNLISTED.get(need, f"the cluster offers no {need}")
    capability = capabilities.get(need, Capability(available=False, reason=unlisted))
    return "" if capability.available else capability.reason or f"{need} does not work here"


def wording_of(kind: str) -> Wording:
    """Return the singular and plural noun for a kind of fault, or for the steps of an upgrade."""
    if kind == UPGRADE:
        return "upgraded server", "upgraded servers"
    return (FAULTS[kind].wording if kind in FAULTS else None) or (f"{kind} fault", f"{kind} faults")


def takes_stores_away(names: Iterable[str]) -> bool:
    """Return whether a fault of these nemeses can keep a store from serving."""
    faults = (fault for name in names for fault in NEMESES[name].faults)
    return any(fault.recovery_ms and not kind_row(fault.kind).spares_servers for fault in faults)


def restarts_servers(names: Iterable[str]) -> bool:
    """Return whether a fault of these nemeses ends a server, or can make it end itself."""
    faults = [fault for name in names for fault in NEMESES[name].faults]
    return any(_ENDING.intersection(fault.needs) or kind_row(fault.kind).excuses for fault in faults)


def changes_clocks(names: Iterable[str]) -> bool:
    """Return whether a fault of these nemeses changes a server's clocks."""
    return any(set(fault.needs) & set(FAULT_ABILITIES["clocks"]) for name in names for fault in NEMESES[name].faults)


def beyond_assumptions(kind: str) -> bool:
    """Whether faults of this kind exceed what TiKV promises to survive."""
    return kind in FAULTS and FAULTS[kind].beyond_assumptions


def is_own(kind: object) -> bool:
    """Return whether a kind of fault, or a nemesis, is defined by the user's hosts file: ``own:NAME``."""
    return isinstance(kind, str) and kind.startswith(OWN)
