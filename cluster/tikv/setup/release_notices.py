"""What a user must know about the settings of stores on one release: ignored limits, and a setting with a bug."""

import functools
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.tikv.releases import SETTINGS_SINCE, UNPERSISTED_ON_SINCE, is_older, lacks, release_name
from quorumquake.cluster.tikv.settings.values import Table, each_setting, value_at
from quorumquake.cluster.tikv.settings.varied import UNPERSISTED_BUG, UNPERSISTED_LIMIT, has_unpersisted_bug
from quorumquake.cluster.tikv.setup.layout import layer_named
from quorumquake.harness.core.text import listed
from quorumquake.harness.records.shipped import shipped_findings

_DEFAULT_LIMIT: Final = 1024


@functools.cache
def ignored_limits(version: str) -> Mapping[str, str]:
    """Return the names of ``--small-limits`` that a TiKV of this version ignores, each with the key that it lacks."""
    limits = layer_named("small-limits").items()
    return {name: key for name, table in limits for key, _ in each_setting(table) if lacks(version, key)}


def limit_notices(version: str, limits: str | None) -> list[str]:
    """Return a sentence for each name in this value of ``--small-limits`` that a TiKV of this version ignores."""
    return [
        f"--small-limits {name} has no effect, because TiKV {version} lacks {key}: "
        f"use {release_name(SETTINGS_SINCE[key][-1])} or newer"
        for name, key in ignored_limits(version).items()
        if name in (limits or "").split(",")
    ]


def settings_against_bugs(version: str) -> dict[str, dict[str, Any]]:
    """Return the settings that turn off a default of this version with a known bug, by the reason."""
    return {_describe_bug(version): {UNPERSISTED_LIMIT: 0}} if _can_meet_bug(version, {}) else {}


def bug_notices(version: str, settings: Table) -> list[str]:
    """Return a warning if these settings expose this version to a known bug that another setting avoids."""
    if not _can_meet_bug(version, settings):
        return []
    return [f"{_describe_bug(version)}; to avoid that, set {UNPERSISTED_LIMIT} = 0"]


def _can_meet_bug(version: str, settings: Table) -> bool:
    default = 0 if is_older(version, UNPERSISTED_ON_SINCE) else _DEFAULT_LIMIT
    return has_unpersisted_bug(version) and value_at(settings, UNPERSISTED_LIMIT, default) != 0


def _describe_bug(version: str) -> str:
    bug = shipped_findings()[UNPERSISTED_BUG]
    return f"TiKV {version} has a known bug, fixed in {listed(bug.fixed_in)}, by which {bug.title} ({bug.report})"
