"""The anomalies of a run or a history in full, as blocks for a terminal."""

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.harness.core.text import count, lower_first
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.panic_words import split_backtrace
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Bullets, Code, Paragraph, Section
from quorumquake.reports.upgrade.words import anomaly_words
from quorumquake.reports.words.faults import in_force_words
from quorumquake.reports.words.leading import leading
from quorumquake.reports.words.verdicts import (
    anomaly_counts,
    describe_anomaly,
    incident_words,
    leading_anomaly,
    split_explanation,
)

_INCIDENTS: Final = 4  # the most incidents that are listed after the leading one
_EDGES: Final = 8  # of a cycle that are shown
_PLACES: Final = 4  # anomalies of one name whose operations are listed
_LISTED_OPS: Final = 8  # operations of one anomaly that are listed


def anomaly_blocks(results: Results, elsewhere: str, *, has_story: bool = False) -> Iterator[Block]:
    """Explain the leading anomaly and list the operations of the others, which are explained ``elsewhere``.

    With ``has_story``, a story above has introduced that anomaly, and has named the faults that matter.
    """
    found = results.anomalies()
    if all(anomaly.rule for anomaly in found):  # broken rules have their own section
        return
    first = leading_anomaly(results)
    title = "The proof:" if has_story else ""
    if incident_words(results) and not has_story:
        which = "An anomaly of this incident" if results.incidents[0].proof else "The first anomaly"
        title = f"{which}: {lower_first(describe_anomaly(first.name)[0])}"
    context = ["" if has_story else in_force_words(first), anomaly_words(first, results)]
    yield Section(title, list(_explanation(first, context)))
    incidents = results.incidents[1:] if leading(results).incident else results.incidents
    sentences = [incident.sentence for incident in incidents]
    yield Section("Other incidents:", [_first_of(sentences, _INCIDENTS, "more incident")])
    if found[1:]:
        more = f" ({elsewhere} {len(found)} of {sum(results.counts().values()):,})" if elsewhere else ""
        kinds = [
            anomaly_counts({name: number}) + _places(found, name, number) for name, number in results.counts().items()
        ]
        yield Section(f"All anomalies, by the indices of their operations{more}:", [Bullets(kinds)])


def _explanation(anomaly: Anomaly, context: Sequence[str]) -> Iterator[Block]:
    intro, conclusion = split_explanation(anomaly)
    intro, backtrace = split_backtrace(intro)
    yield Paragraph(intro)
    yield Code(backtrace)
    yield _first_of([f"[{edge.label}] {edge.why}" for edge in anomaly.cycle], _EDGES, "more edge")
    yield Paragraph(" ".join(filter(None, (conclusion, *context))))


def _first_of(items: Sequence[str], most: int, noun: str) -> Bullets:
    return Bullets([*items[:most], f"and {count(len(items) - most, noun)}" if items[most:] else ""])


def _places(anomalies: Sequence[Anomaly], name: str, total: int) -> str:
    places = [_place(anomaly) for anomaly in anomalies if anomaly.name == name and anomaly.ops][:_PLACES]
    if 0 < len(places) < total:
        places.append(f"and {total - len(places):,} more")
    return f": {'; '.join(places)}" if places else ""


def _place(anomaly: Anomaly) -> str:
    ops = " ".join(map(str, anomaly.ops[:_LISTED_OPS]))
    if len(anomaly.ops) > _LISTED_OPS:
        ops += f" and {len(anomaly.ops) - _LISTED_OPS:,} more"
    return f"{ops} in epoch {anomaly.epoch}" if isinstance(anomaly.epoch, int) else ops
