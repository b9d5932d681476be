"""Rounds with one outage. The outages come one after another, because a search has time for only a few of them."""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

import msgspec

from quorumquake.cluster.tikv.releases import lacks
from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.cluster.tikv.settings.varied import ENDS_SOON, HANG_TIMEOUT, NEVER_ENDS
from quorumquake.cluster.tikv.setup.layout import plain_settings
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.text import listed
from quorumquake.harness.explore.rounds.choices import BANK, WORKLOADS, OpenChoices, beyond_driver, draw_seed
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sort import Offer, Turn
from quorumquake.harness.explore.rounds.sorts.added_bank import needs_bank
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.history.fault_table import OUTAGE, OUTAGE_KINDS, nemesis_row
from quorumquake.harness.run.clusters import offer_of
from quorumquake.harness.run.fault_planning import topology_of
from quorumquake.harness.run.fault_selection import needed_limit_s
from quorumquake.harness.run.plan import Plan
from quorumquake.nemesis.outage_faults import Outage
from quorumquake.nemesis.registry import FAULTS, select, why_unavailable
from quorumquake.nemesis.situation import PD, TIKV

_EARLIER_NEMESES: Final = (0, 1, 1, 2, 2)  # how many nemeses act before the outage
_CLUSTER: Final = frozendict({"tick-ms": 200, "replicas": 3})  # the shortest bound; PD has three members by default
_HIBERNATES: Final = frozendict({"raftstore.hibernate-regions": True})


class Theme(msgspec.Struct, frozen=True):
    """One outage: what happens, and to which server.

    Attributes:
        role: the role of the target, which is a leader.
        parameters: the values of the fault that are not drawn.
        settings: values that ``--vary-settings`` must draw for the stores.
    """

    kind: str
    role: str
    parameters: Mapping[str, Any] = frozendict()
    settings: Mapping[str, Any] = frozendict()

    @property
    def fault(self) -> Outage:
        """The fault that injects this outage."""
        return cast("Outage", FAULTS[self.kind])

    def fits(self, version: str) -> bool:
        """Return whether a TiKV of this version can have this outage. An older store never exits on a hung disk."""
        return self.settings.get(HANG_TIMEOUT) != ENDS_SOON or not lacks(version, HANG_TIMEOUT)

    def why_not_with(self, settings: Table) -> str:
        """Return why stores with the user's settings cannot have this outage; empty if they can."""
        needs_timeout = self.settings.get(HANG_TIMEOUT) == ENDS_SOON
        has_other = needs_timeout and value_at(settings, HANG_TIMEOUT, ENDS_SOON) != ENDS_SOON
        return f'it needs {HANG_TIMEOUT} = "{ENDS_SOON}"' if has_other else ""


# Tallies store these names. Adjacent entries differ in kind or target, so that a short search has several kinds.
OUTAGES: Final = frozendict({
    "a store's disk hangs": Theme("outage-disk-stall", TIKV, settings={**_HIBERNATES, HANG_TIMEOUT: NEVER_ENDS}),
    "a store is replaced": Theme("outage-replace-store", TIKV),
    "PD's disk hangs": Theme("outage-disk-stall", PD, {"log": "hangs"}),
    "a store is cut off": Theme("outage-partition", TIKV, {"lost": "both"}, _HIBERNATES),
    "a store's disk is full": Theme("outage-disk-full", TIKV),
    "PD's leader is replaced": Theme("outage-replace-pd", PD),
    "a store is dead": Theme("outage-kill", TIKV, settings=_HIBERNATES),
    "a store receives nothing": Theme("outage-partition", TIKV, {"lost": "in"}),
    "PD's leader is frozen": Theme("outage-pause", PD),
    "a store's disk hangs until it exits": Theme(
        "outage-disk-stall", TIKV, {"log": "works"}, {HANG_TIMEOUT: ENDS_SOON}
    ),
    "PD's leader is cut off": Theme("outage-partition", PD),
    "a store is frozen": Theme("outage-pause", TIKV, settings=_HIBERNATES),
    "a store's disk crawls": Theme("outage-disk-slow", TIKV),
    "PD's disk is full": Theme("outage-disk-full", PD),
    "a store sends nothing": Theme("outage-partition", TIKV, {"lost": "out"}, _HIBERNATES),
    "PD's disk crawls": Theme("outage-disk-slow", PD),
})


class WithOutage(DeepRun):
    """A round in which one server fails for a long time, after up to two other nemeses."""

    name = "outage"
    rank = 7
    title = "outages"
    own_nemeses = (OUTAGE,)
    shortest_s = 130  # ``length_s`` cannot be shortened

    def offer(self, sample: RoundOrder, plan: Plan, nemeses: Sequence[str]) -> Offer:
        """Return the outages that work here. Raise a UsageError if none works although the user has asked for them."""
        reasons = reasons_against_outages(plan, sample.version) if OUTAGE in nemeses else {}
        themes = tuple(name for name, reason in reasons.items() if not reason)
        if not themes and OUTAGE in sample.given.get("nemesis", ()):
            raise UsageError(f"{OUTAGE} needs three replicas or three members of PD, and no upgrade")
        by_reason = group_pairs((reason, f'"{name}"') for name, reason in reasons.items() if reason)
        notes = (f"no round has the outage {listed(names, 'or')}: {reason}" for reason, names in by_reason.items())
        return Offer(themes, tuple(notes))

    def is_only_sort(self, turn: Turn) -> bool:
        """Take every round if all other nemeses of the search can act before an outage."""
        return bool(turn.themes) and all(nemesis_row(name).precedes_outage for name in turn.nemeses)

    def can_draw(self, turn: Turn) -> bool:
        """Offer a round if any outage works here."""
        return bool(turn.themes)

    def draw(self, turn: Turn) -> Recipe:
        """Draw a round for the next outage."""
        stream = turn.stream
        theme = turn.themes[(turn.tally.seed + turn.drawn) % len(turn.themes)]
        lacking = beyond_driver(turn.given)
        workloads = [name for name in WORKLOADS if name not in lacking]
        fixed = BANK if needs_bank(turn) else turn.tally.workload  # as the only sort, it gives the bank its share
        workload = fixed or stream.choice(turn.guide.untried(workloads) or workloads)
        seed = draw_seed(stream, OUTAGES[theme].settings)
        choices = OpenChoices(workload, turn.given, lacking)

        def draw_candidate() -> Recipe:
            options, workload_options = choices.draw(stream, None)
            options |= {option: value for option, value in _CLUSTER.items() if option in options}
            nemeses = (*_draw_earlier_nemeses(stream, turn.nemeses), OUTAGE)
            return Recipe(workload, seed, nemeses, options, workload_options, theme)

        return turn.guide.most_promising(draw_candidate)

    def length_s(self, order: RoundOrder) -> float:
        """Return the time that the outage and the nemeses before it need."""
        return needed_limit_s(self.spec(order), order.recipe.nemeses)

    def spec(self, order: RoundOrder) -> RunSpec:
        """Make a spec that records no messages, because the relay would hide that a store is unreachable."""
        return super().spec(order.without_rules())

    def theme_faults(self, theme: str, plan: Plan) -> tuple[PlannedFault, ...]:
        """Replace the outage that the run's seed has drawn by the outage with the name ``theme``."""
        outage = OUTAGES[theme]
        topology = topology_of(plan.spec, plan.cluster, plan.workload, plan.selection)
        values = {
            **outage.fault.draw_on(outage.role, Streams(plan.spec.seed)("focus"), topology, leads=True),
            **outage.parameters,
        }
        return tuple(
            msgspec.structs.replace(fault, kind=outage.kind, plan=values) if fault.kind in OUTAGE_KINDS else fault
            for fault in plan.schedule.faults
        )


def reasons_against_outages(sample: Plan, version: str = "") -> dict[str, str]:
    """Return the outages that this machine and version support, each with why the cluster rules it out, or "".

    ``version`` is the version that TiKV reports; if it is empty, the tag of the image counts.
    """
    version = version or (sample.spec.docker.version if sample.spec.docker else "")
    spec = dataclasses.replace(sample.spec, nemesis=(OUTAGE,))
    offer = offer_of(spec, prepared_for=("disk-stall",))
    if len(spec.releases) > 1 or why_unavailable(OUTAGE, *offer):
        return {}
    selection = select([OUTAGE], *offer)
    topology = topology_of(spec, sample.cluster, sample.workload, selection)
    available = {
        name: outage for name, outage in OUTAGES.items() if outage.kind in selection.kinds and outage.fits(version)
    }
    own = plain_settings(spec.docker, TIKV) if spec.docker else {}
    return {
        name: outage.fault.why_not_on(outage.role, topology) or outage.why_not_with(own)
        for name, outage in available.items()
    }


def _draw_earlier_nemeses(stream: Stream, nemeses: Sequence[str]) -> tuple[str, ...]:
    """Draw up to two of the search's nemeses, to act before the outage."""
    possible = [name for name in nemeses if nemesis_row(name).precedes_outage]
    chosen = stream.sample(possible, min(stream.choice(_EARLIER_NEMESES), len(possible)))
    return tuple(name for name in possible if name in chosen)
