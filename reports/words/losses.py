"""The whole loss of a run in words."""

from quorumquake.checkers.incidents.coincidences import seconds
from quorumquake.checkers.incidents.symptoms import LOST_WRITES
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.records.results import Results
from quorumquake.reports.words.leading import leading


def whole_loss(results: Results) -> str:
    """Say how many writes were lost in all; empty if none was, or if the leading incident has them all."""
    loss, first = results.lost, leading(results).incident
    if not loss or results.valid is not False:
        return ""
    if first and loss.is_exact and loss.count <= max(first.lost, first.kind == LOST_WRITES):  # a gist names one
        return ""
    noun = f"{'acknowledged ' if loss.is_acknowledged else ''}{printable(loss.noun, 40)}"
    words = [count(loss.count, noun) if loss.is_exact else f"at least {count(loss.count, noun)}"]
    if loss.start_ns is not None and loss.end_ns is not None:
        begin, end = seconds(loss.start_ns), seconds(loss.end_ns)
        words.append(f"at {begin}" if begin == end else f"between {begin} and {end}")
    words.append("is lost" if loss.count == 1 else "are lost")
    return " ".join(words) + (", wholly or in part" if loss.is_partial else "")
