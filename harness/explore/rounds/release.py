"""Fits the faults of a round to the release of TiKV that the search tests."""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from quorumquake.cluster.tikv.releases import cannot_change, lacks, release_of
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.nemesis.failpoint_faults import FailpointDelay, FailpointPanic
from quorumquake.nemesis.schedule import Schedule
from quorumquake.nemesis.setting_faults import SettingChange

# For each kind of fault: the parameter that lists failpoints or settings, and a test whether a version ignores a name.
_NAMED: Final = frozendict({
    FailpointDelay.kind: ("points", lacks),
    FailpointPanic.kind: ("points", lacks),
    SettingChange.kind: ("settings", cannot_change),
})


def oldest(versions: Iterable[str]) -> str:
    """Return the oldest of the versions that several machines have for one tag; empty if none has numbers."""
    numbered = {release: version for version in versions if (release := release_of(version))}
    return numbered[min(numbered)] if numbered else ""


def without_lacking(schedule: Schedule, version: str) -> Schedule:
    """Return a schedule whose faults name no failpoint and no setting that a TiKV of this version ignores."""
    return replace(schedule, faults=tuple(filter(None, (_fitted(fault, version) for fault in schedule.faults))))


def _fitted(fault: PlannedFault, version: str) -> PlannedFault | None:
    if fault.kind not in _NAMED:
        return fault
    parameter, ignores = _NAMED[fault.kind]
    kept = [word for word in fault.plan[parameter] if not ignores(version, word.partition("=")[0])]
    return replace(fault, plan={**fault.plan, parameter: kept}) if kept else None
