"""Warns of the releases of TiKV whose backups have known bugs that no record can prove."""

from collections.abc import Iterable
from typing import Final

from quorumquake.harness.core.known import link_label
from quorumquake.harness.core.text import listed
from quorumquake.harness.records.shipped import shipped_findings

BACKUP_BUGS: Final = ("checkpoint-during-flush", "backup-without-peer-panic", "log-resume-panic")


def backup_bug_notes(versions: Iterable[str]) -> list[str]:
    """Return a sentence for each of these versions or tags that has such bugs. A tag like ``nightly`` gets none."""
    bugs = [shipped_findings()[name] for name in BACKUP_BUGS]
    return [
        f"backups can lose writes or make a store of TiKV {version} panic by known bugs "
        f"({', '.join(link_label(bug.report) for bug in known)}); {listed(known[0].fixed_in)} have the fixes"
        for version in sorted({version.removeprefix("v") for version in versions})
        if (known := [bug for bug in bugs if bug.affects(version)])
    ]
