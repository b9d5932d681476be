"""The rows of the timeline with the changes of the episodes, and with the states of their jobs."""

import contextlib
from typing import Final

from quorumquake.checkers.schema.episodes import read_episodes
from quorumquake.harness.core.record import Folder, UnusableRecord
from quorumquake.harness.records.schema.entries import SCHEMA_RECORD

_MOST: Final = 5_000  # bands of a row


def job_bands(folder: Folder) -> dict[str, list[tuple[int, int, str]]]:
    """Return the two rows; none if the run had no episodes."""
    changes: list[tuple[int, int, str]] = []
    states: list[tuple[int, int, str]] = []
    with contextlib.suppress(UnusableRecord):
        for job in (job for episode in read_episodes(SCHEMA_RECORD.read(folder)) for job in episode.jobs):
            changes.append((job.statement.start, job.end, job.change.kind))
            states += [(state.since, max(state.since, state.until), state.state) for state in job.states]
    return {"change": changes[:_MOST], "job state": states[:_MOST]}
