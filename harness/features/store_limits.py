"""Warns about the limits of real stores, and leaves out the defaults that they do not support."""

import contextlib
from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any

import msgspec

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import HasModes
from quorumquake.harness.core.text import listed
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.services import optional_modes
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.nemesis.registry import NEMESES, takes_stores_away
from quorumquake.nemesis.setting_faults import VALUES, SettingChange
lazy from quorumquake.cluster.tikv import releases
lazy from quorumquake.cluster.tikv.setup.store import ONE_REPLICA


class StoreLimits(Feature):
    """Warns of stores that are old, ignore what the run asks of them, or have the only replica of their regions."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.uses_library

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        described = self.run.cluster.describe()
        if store := releases.older_store(described, releases.OLDEST):
            oldest = releases.release_name(releases.OLDEST)
            left_out = self._leave_out_modes(described)
            without = f"; the run leaves out {listed(left_out)}" if left_out else ""
            self.run.warn(f"{store}, and quorumquake supports TiKV {oldest} and newer{without}")
        of_cluster = (*described.get("release_warnings", ()), *described.get("start_warnings", ()))
        for warning in (*self._name_lacking(described), *of_cluster):
            self.run.warn(warning)
        if described.get("max_replicas") == 1 and takes_stores_away(self.spec.nemesis):
            self.run.warn(ONE_REPLICA)
        yield

    def _name_lacking(self, described: Mapping[str, Any]) -> Iterator[str]:
        """Yield sentences on the failpoints and settings that the run's faults may draw, and a store ignores."""
        versions = releases.versions_by_store(described).values()
        points = [
            name for name in releases.FAILPOINTS_SINCE if any(releases.lacks(version, name) for version in versions)
        ]
        if points and needs_setup(self.spec.nemesis, Setup.FAILPOINTS):
            yield f"these failpoints never fire, because this release lacks them: {', '.join(points)}"
        keys = [key for key in VALUES if any(releases.cannot_change(version, key) for version in versions)]
        if keys and SettingChange.kind in (kind for name in self.spec.nemesis for kind in NEMESES[name].kinds):
            yield f"these settings never change, because this release lacks or ignores them: {', '.join(keys)}"

    def _leave_out_modes(self, described: Mapping[str, Any]) -> list[str]:
        """Remove the optional ways to commit and read that a store lacks from the workload, and return their names."""
        workload = self.run.workload
        if not isinstance(workload, HasModes) or not workload.has_transactions:
            return []
        missing = releases.lacking(described, optional_modes(self.features), releases.MODES_SINCE)
        commit = tuple(mode for mode in workload.modes.commit if mode not in missing)
        read_from = tuple(mode for mode in workload.modes.read_from if mode not in missing)
        workload.modes = msgspec.structs.replace(workload.modes, commit=commit, read_from=read_from)
        return missing
