"""Separates the faults that touched a story's requests, regions or stores from those that only coincided."""

from collections.abc import Collection, Sequence
from itertools import chain
from typing import Final

from quorumquake.checkers.incidents.coincidences import fault_sentence
from quorumquake.harness.history.fault_table import kind_row
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.links import links_in
from quorumquake.harness.history.request_notes import REQUEST_ROUND
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.reports.story.clues import Record
from quorumquake.reports.story.model import StoryFault
from quorumquake.reports.story.steps import injected_words

_REGION_FIELDS: Final = ("region", "new_region", "into")  # of a fault's measurements


def request_faults(record: Record, cited: Sequence[TracedRequest]) -> list[StoryFault]:
    """Return the faults of the cited requests, of the requests on the story's key, and of prewrites and commits."""
    requests = record.requests
    writes = [request for request in requests.all if request.type in ("Prewrite", "Commit")]
    by_weight = (*cited, requests.read, requests.prewrite, *writes, *requests.on_key())
    hit = [request for request in by_weight if request and request.faults]
    hit.sort(key=lambda request: all(name == "brief-lock" for name, _ in request.faults))  # harmless alone, so last
    sentences = dict.fromkeys(f"{record.title(request)}: {injected_words(request)}." for request in hit)
    return [StoryFault(REQUEST_ROUND, sentence) for sentence in sentences]


def split_faults(
    faults: Sequence[InjectedFault], regions: Collection[int], stores: Collection[str]
) -> tuple[list[StoryFault], list[StoryFault]]:
    """Return two lists: the faults aimed at these regions and then at these stores, and all other faults."""
    of_regions: list[StoryFault] = []
    of_stores: list[StoryFault] = []
    others: list[StoryFault] = []
    for fault in faults:
        aimed_at = _regions_of(fault)
        hits_stores = not aimed_at or kind_row(fault.kind).hits_whole_store
        described = StoryFault(fault.kind, fault_sentence(fault))
        if own := [region for region in aimed_at if region in regions]:
            where = "" if f" of region {own[0]} " in described.sentence else f" (region {own[0]})"
            of_regions.append(StoryFault(fault.kind, f"{described.sentence.removesuffix('.')}{where}."))
        elif hits_stores and any(node in stores for node in chain(fault.targets, *links_in(fault.measured))):
            of_stores.append(described)
        else:
            others.append(described)
    return [*of_regions, *of_stores], others


def _regions_of(fault: InjectedFault) -> list[int]:
    trigger = fault.measured.get("trigger")
    measured = fault.measured | (trigger if isinstance(trigger, dict) else {})
    return [measured[name] for name in _REGION_FIELDS if type(measured.get(name)) is int]
