"""Sentences on what the check for stalls has measured. They are details, so no report begins with them."""

from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.stalls.checker import NAME as STALLS
from quorumquake.checkers.stalls.checker import PROBING, UNJUDGED
from quorumquake.harness.core.text import count, upper_first
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.results import Results


def probe_sentences(results: Results) -> list[str]:
    """Return one sentence for each checker of stalls that measured something."""
    details = map(results.details_of, PROBING)
    return [f"{upper_first(of_checker[MEASURED])}." for of_checker in details if MEASURED in of_checker]


def probe_gist(results: Results) -> str:
    """Say how many regions were probed and from when on, because the probes miss every earlier outage."""
    details = results.details_of(STALLS)
    starts = [span[0] for row in details.get("availability", ()) for span in (*row["served"], *row["failed"])]
    if not starts:
        return ""
    outage = round(details["longest_outage_ns"] / SECOND)
    since = f"in that time, the longest outage took {outage} s" if outage else "no outage in that time"
    unjudged = "; some probes were not judged" if details.get(UNJUDGED) else ""
    return f"{count(details['regions'], 'region')} probed from {min(starts) / SECOND:.0f} s on; {since}{unjudged}"
