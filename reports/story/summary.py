"""The place of a story in a report, and its short form for the terminal."""

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from quorumquake.harness.core.verdict import Incident
from quorumquake.harness.records.results import Results
from quorumquake.reports.story.model import Story
from quorumquake.reports.words.leading import with_leading_first

_OBSERVED: Final = 3
_FAULTS: Final = 2


def leads(story: Story | None, results: Results) -> bool:
    """Whether a report begins with the story, instead of the first incident or the reason of an unknown verdict."""
    return story is not None and story.has_evidence and results.valid is False


def beside_story(results: Results, story: Story | None) -> Results:
    """Return the results for a page, with the leading incident first.

    If the report begins with the story, which is more exact, remove the merely suspected faults and stores from
    the incidents.
    """
    results = with_leading_first(results)
    if story is None or not leads(story, results):
        return results
    incidents = [_without_suspects(incident) for incident in results.incidents]
    return replace(
        results,
        incidents=[*(_without_wrong_stores(story.store, incident) for incident in incidents[:1]), *incidents[1:]],
    )


def _without_suspects(incident: Incident) -> Incident:
    if incident.named and incident.named.are_suspects:
        return replace(incident, sentence=incident.named.sentence_without, details=[], coincides=[])
    return replace(incident, coincides=[])


def _without_wrong_stores(store: str, incident: Incident) -> Incident:
    """Remove the stores from the incident's sentence, unless they include ``store``, which answered in the trace."""
    if not store or not incident.named or store in incident.named.stores:
        return incident
    return replace(incident, sentence=incident.named.sentence_without)


def story_entries(story: Story) -> Iterator[tuple[str, str]]:
    """Yield a name and a text for each paragraph of the short form. A paragraph without a name continues the last."""
    yield "finding", f"{story.title}. {story.sentence}"
    yield from (("", f"{txn.label}: {txn.timestamps}") for txn in story.transactions if txn.timestamps)
    parts = {
        "observed": story.observed[:_OBSERVED],
        "our faults": [fault.sentence for fault in story.touching[:_FAULTS]],
        "inferred": story.inferred,
        "cause": [story.cause, story.breach.explanation] if story.breach else [],
    }
    yield from ((name, " ".join(sentences)) for name, sentences in parts.items() if sentences)
