"""The place of a story in a report, and its short form for the terminal."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.verdict import Results
from quorumquake.reports.story.model import Story

_OBSERVED: Final = 3
_FAULTS: Final = 2
_SUSPECT: Final = re.compile(r"; \S+ took part in [^;.]*")


def leads(story: Story | None, results: Results) -> bool:
    """Whether a report begins with the story, instead of the first incident or the reason of an unknown verdict."""
    return story is not None and story.has_evidence and results.valid is False


def without_suspects(results: Results) -> Results:
    """Return the results without the faults and stores that incidents only suspect, because a story is more exact."""
    incidents = []
    for incident in results.incidents:
        sentence, suspects = _SUSPECT.subn("", incident.sentence)
        incidents.append(
            replace(incident, sentence=sentence, details=[] if suspects else incident.details, coincides=[])
        )
    return replace(results, incidents=incidents)


def story_entries(story: Story) -> Iterator[tuple[str, str]]:
    """Yield a name and a text for each paragraph of the short form. A paragraph without a name continues the last."""
    yield "finding", f"{story.title}. {story.sentence}"
    yield from (("", f"{txn.label}: {txn.timestamps}") for txn in story.transactions if txn.timestamps)
    parts = {
        "observed": story.observed[:_OBSERVED],
        "our faults": [fault.sentence for fault in story.touching[:_FAULTS]],
        "inferred": story.inferred,
    }
    yield from ((name, " ".join(sentences)) for name, sentences in parts.items() if sentences)
