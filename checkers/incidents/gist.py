"""One short sentence on what happened in an anomaly and where, taken from its explanation."""

import re
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.incidents.coincidences import seconds
from quorumquake.harness.core.finding import CRASHES
from quorumquake.harness.core.text import count, listed, printable, upper_first
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly, Incident

_LONGEST: Final = 600  # characters; only a clause with a hostile value is longer
_NAMED: Final = 5  # servers
_READ: Final = 2_000  # characters at the start of an explanation
_NEXT_TRANSACTION: Final = re.compile(r"; (?=T\d+ \(index )")
_ASIDE: Final = re.compile(r"(?<=\d) \(index \d+, [^()]*\)| \((?:exit code|balance) [^()]*\)")
_END: Final = re.compile(r"[.;](?: |$)(?![^()]*\))|: \[\d{4}/|\n")  # of a clause outside brackets, or before a log line
_ENDS_WITH_INDEX: Final = re.compile(r"\(index \d+\)$")
_TIME: Final = re.compile(r"\b(?:at|from|between) \d+\.\d+ s\b")


def first_clause(explanation: str) -> str:
    """Return the whole first clause of an explanation, without its asides and without a full stop."""
    return _END.split(_ASIDE.sub("", _NEXT_TRANSACTION.sub(", ", explanation[:_READ])))[0]


def gist(anomaly: Anomaly) -> str:
    """Return the first clause of the explanation, with the time if the history has one. It has no full stop."""
    clause = first_clause(anomaly.text)
    clause = printable(clause.strip(), _LONGEST) or printable(anomaly.name)
    if _TIME.search(clause) or not (when := _when(anomaly)):
        return clause
    return f"{clause[:-1]}, {when})" if _ENDS_WITH_INDEX.search(clause) else f"{clause} ({when})"


def _when(anomaly: Anomaly) -> str:
    begin, end = anomaly.start_ns, anomaly.end_ns
    if begin is None or end is None or end < 100 * MILLISECOND:  # some histories only count their entries
        return ""
    return f"at {seconds(end)}" if end - begin < SECOND else f"from {seconds(begin)} to {seconds(end)}"


def gist_sentence(anomaly: Anomaly) -> str:
    """Return ``gist`` as a sentence."""
    return f"{upper_first(gist(anomaly))}."


def further_crashes(first: Anomaly, anomalies: Sequence[Anomaly]) -> str:
    """Return a clause on the crashes besides the first anomaly: ``; kv1 crashed at 44.8 s``. Empty without any."""
    others = [anomaly for anomaly in anomalies if anomaly.name in CRASHES and anomaly.about.node and anomaly != first]
    nodes = list(dict.fromkeys(printable(crash.about.node, 40) for crash in others))
    if len(others) == 1:
        return f"; {nodes[0]} crashed {_when(others[0]) or 'too'}"
    if not others:
        return ""
    which = listed(nodes) if len(nodes) <= _NAMED else count(len(nodes), "server")
    return f"; further crashes of {which}" if first.name in CRASHES else f"; {which} crashed too"


def after_gist(anomaly: Anomaly) -> str:
    """Return the explanation without its first clause if ``gist`` quotes that in full; otherwise all of it."""
    text = anomaly.text
    clause, *rest = _END.split(text, maxsplit=1)
    is_quoted = gist(anomaly).startswith(clause.removesuffix(")")) and text[len(clause) :].startswith(tuple(".;"))
    return upper_first("".join(rest) if is_quoted or gist(anomaly).startswith(text.removesuffix(")")) else text)


def with_gist(incident: Incident, anomalies: Sequence[Anomaly]) -> Incident:
    """Return a stored incident with a sentence on its run, which names each server that crashed."""
    proof = [anomalies[at] for at in incident.proof if 0 <= at < len(anomalies)]
    if not proof:
        return incident
    first = proof[0]
    if incident.sentence == gist_sentence(first):
        return replace(incident, sentence=f"{upper_first(gist(first))}{further_crashes(first, proof)}.")
    return incident
