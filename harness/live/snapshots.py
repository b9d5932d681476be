"""Writes and reads ``live.json``, the latest snapshot of a run in progress."""

import contextlib
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.run_folder import read_if_sound
from quorumquake.harness.records.live import Snapshot, announcements_folder

LIVE: Final = "live.json"
_DRAFT: Final = f".{LIVE}"


def read_snapshot(folder: Path) -> Snapshot | None:
    """Return the latest snapshot in a run folder; None if it has none, or a damaged one.

    A run that was killed leaves its last snapshot behind, so see ``written_at``.
    """
    with contextlib.suppress(UsageError):
        return read_if_sound(folder / LIVE, Snapshot)
    return None


def write_snapshot(folder: Path, snapshot: Snapshot) -> None:
    """Replace the snapshot atomically; on a full disk, keep the old one.

    Unlike ``write_whole``, this does not sync: the servers may share the disk, and a lost snapshot costs nothing.
    """
    with contextlib.suppress(OSError):
        (folder / _DRAFT).write_bytes(msgspec.json.encode(snapshot))
        (folder / _DRAFT).replace(folder / LIVE)


def retire_snapshot(folder: Path) -> None:
    """Remove the snapshot of a run that has ended. If the command has a page, that keeps a copy."""
    if (announcements := announcements_folder()) and (snapshot := read_snapshot(folder)):
        write_snapshot(announcements, snapshot)
    for name in (LIVE, _DRAFT):
        with contextlib.suppress(OSError):
            (folder / name).unlink()
