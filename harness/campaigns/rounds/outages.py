"""Rounds with one outage. They take turns, because a search has time for only a few of them."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

import msgspec

from quorumquake.cluster.tikv.layout import plain_settings
from quorumquake.cluster.tikv.releases import lacks
from quorumquake.cluster.tikv.settings import Table, value_at
from quorumquake.cluster.tikv.varied_settings import ENDS_SOON, HANG_TIMEOUT, NEVER_ENDS
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.history.fault_table import OUTAGE, OUTAGE_KINDS
from quorumquake.harness.run.clusters import offer_of
from quorumquake.harness.run.fault_planning import topology_of
from quorumquake.harness.run.plan import Plan
from quorumquake.nemesis.outage_faults import Outage
from quorumquake.nemesis.registry import CHURN, FAULTS, select, why_unavailable
from quorumquake.nemesis.situation import PD, TIKV

COMPANIONS: Final = ("partition", "kill", "pd", "schedule", CHURN)  # may act before the outage
_COMPANION_COUNTS: Final = (0, 1, 1, 2, 2)
CLUSTER: Final = {"tick-ms": 200, "replicas": 3}  # the shortest bound; PD has three members by default
_HIBERNATES: Final = {"raftstore.hibernate-regions": True}


class Turn(msgspec.Struct, frozen=True):
    """One sort of outage.

    Attributes:
        role: that of its target, which is a leader.
        parameters: the values of the fault that are not drawn.
        settings: values that ``--vary-settings`` must draw for the stores.
    """

    kind: str
    role: str
    parameters: Mapping[str, Any] = {}
    settings: Mapping[str, Any] = {}

    @property
    def fault(self) -> Outage:
        """The fault of this kind."""
        return cast("Outage", FAULTS[self.kind])

    def fits(self, version: str) -> bool:
        """Return whether a TiKV of this version can do what the turn is named for. An older one never ends itself."""
        return self.settings.get(HANG_TIMEOUT) != ENDS_SOON or not lacks(version, HANG_TIMEOUT)

    def why_not_with(self, settings: Table) -> str:
        """Return why stores with the user's settings would not do what the turn is named for; empty if they would."""
        has_other = self.settings.get(HANG_TIMEOUT) == ENDS_SOON != value_at(settings, HANG_TIMEOUT, ENDS_SOON)
        return f'it needs {HANG_TIMEOUT} = "{ENDS_SOON}"' if has_other else ""


# By the focus of their rounds. Neighbours differ, so that a short search has several kinds.
TURNS: Final = {
    "a store's disk hangs": Turn("outage-disk-stall", TIKV, settings={**_HIBERNATES, HANG_TIMEOUT: NEVER_ENDS}),
    "a store is replaced": Turn("outage-replace-store", TIKV),
    "PD's disk hangs": Turn("outage-disk-stall", PD, {"log": "hangs"}),
    "a store is cut off": Turn("outage-partition", TIKV, {"lost": "both"}, _HIBERNATES),
    "a store's disk is full": Turn("outage-disk-full", TIKV),
    "PD's leader is replaced": Turn("outage-replace-pd", PD),
    "a store is dead": Turn("outage-kill", TIKV, settings=_HIBERNATES),
    "a store receives nothing": Turn("outage-partition", TIKV, {"lost": "in"}),
    "PD's leader is frozen": Turn("outage-pause", PD),
    "a store's disk hangs until it exits": Turn("outage-disk-stall", TIKV, {"log": "works"}, {HANG_TIMEOUT: ENDS_SOON}),
    "PD's leader is cut off": Turn("outage-partition", PD),
    "a store is frozen": Turn("outage-pause", TIKV, settings=_HIBERNATES),
    "a store's disk crawls": Turn("outage-disk-slow", TIKV),
    "PD's disk is full": Turn("outage-disk-full", PD),
    "a store sends nothing": Turn("outage-partition", TIKV, {"lost": "out"}, _HIBERNATES),
    "PD's disk crawls": Turn("outage-disk-slow", PD),
}


def reasons_against_turns(sample: Plan, version: str = "") -> dict[str, str]:
    """Return the turns that this machine and version can have, each with the reason if the cluster rules it out.

    ``version`` is the one that TiKV reports; by default its tag counts.
    """
    version = version or (sample.spec.docker.version if sample.spec.docker else "")
    spec = dataclasses.replace(sample.spec, nemesis=(OUTAGE,))
    offer = offer_of(spec, prepared_for=("disk-stall",))
    if len(spec.releases) > 1 or why_unavailable(OUTAGE, *offer):
        return {}
    selection = select([OUTAGE], *offer)
    topology = topology_of(spec, sample.cluster, sample.workload, selection)
    available = {name: turn for name, turn in TURNS.items() if turn.kind in selection.kinds and turn.fits(version)}
    own = plain_settings(spec.docker, TIKV) if spec.docker else {}
    return {
        name: turn.fault.why_not_on(turn.role, topology) or turn.why_not_with(own) for name, turn in available.items()
    }


def draw_companions(stream: Stream, nemeses: Sequence[str]) -> tuple[str, ...]:
    """Draw up to two of the search's nemeses, to act before the outage."""
    possible = [name for name in nemeses if name in COMPANIONS]
    chosen = stream.sample(possible, min(stream.choice(_COMPANION_COUNTS), len(possible)))
    return tuple(name for name in possible if name in chosen)


def outage_spec(plan: Plan, name: str) -> RunSpec:
    """Return the spec of a planned run, with the outage of this turn in place of the drawn one."""
    turn = TURNS[name]
    topology = topology_of(plan.spec, plan.cluster, plan.workload, plan.selection)
    values = {
        **turn.fault.draw_on(turn.role, Streams(plan.spec.seed)("focus"), topology, leads=True),
        **turn.parameters,
    }
    faults = (
        msgspec.structs.replace(fault, kind=turn.kind, plan=values) if fault.kind in OUTAGE_KINDS else fault
        for fault in plan.schedule.faults
    )
    return dataclasses.replace(plan.spec, faults=tuple(faults))
