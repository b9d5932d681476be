"""Recovers facts from the sentences in the files of releases up to 0.5.0, which stored none.

No other module may search a sentence for a fact. The patterns describe what those releases wrote, so they never change
with today's wording. They recover only what reports and searches read; a check makes its anomalies anew.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from quorumquake.harness.core.credentials import without_queries
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.finding import CRASHES, Finding
from quorumquake.harness.core.known import quoted_line
from quorumquake.harness.core.panics import panic_signature
from quorumquake.harness.core.verdict import Anomaly, Results
from quorumquake.harness.history.run_folder import read_if_sound
from quorumquake.harness.outcomes.fuzz import FuzzResult

_SERVER: Final = re.compile(r"the server (\S+) ")
_SERVER_IN_FUZZ: Final = re.compile(r"\S+(?: of --against)?")
_STORE: Final = re.compile(
    r"of region \d+ (?:stood still )?on (\S+) (?:was stuck|served|for)|the store (\S+) announced"
)
_ASKED: Final = re.compile(r"(?:The last error from|said:|;) (\S+): ")
_ERROR: Final = re.compile(r"The last error(?: from \S*?)?: (.*?)\.(?= At the bound|$)")
_APPLIED: Final = re.compile(r"it has applied index (\d{1,18}) of")
_COLD_KEY: Final = re.compile(r"cold key (\d{1,18})")
_TRANSACTION: Final = re.compile(r"\btransaction (\d{1,19})\b")
_INDEX: Final = re.compile(r"(?<!applied )\bindex (\d{1,12})\b")
_STUCK_CALL: Final = re.compile(r"The store did not complete (\w+),")
_OWED: Final = {"a later write": "marker", "its resolved timestamp": "resolved", "its region had changed": "ended"}
_PLACE: Final = re.compile(r'\[location=[^]]+\]|"location":"[^"]+"|panicked at \S+\.rs:\d+| at \S+\.go:\d+\.?$')


class _Marked(msgspec.Struct):
    has_facts: bool = False


def is_older(path: Path) -> bool:
    """Return whether a file with results or a tally comes from a release that stored no facts."""
    marked = read_if_sound(path, _Marked)
    return marked is not None and not marked.has_facts


def with_facts(results: Results, path: Path) -> Results:
    """Return the results that were read from ``path``. If they are older, their anomalies get facts.

    Older notes may also quote the query of an HTTP request, which can have a credential.
    """
    for verdict in results.verdicts:
        verdict.note = without_queries(verdict.note)
    if not is_older(path):
        return results
    verdicts = [replace(each, anomalies=list(map(_with_facts, each.anomalies))) for each in results.verdicts]
    known = [replace(each, anomalies=list(map(_with_facts, each.anomalies))) for each in results.known]
    return replace(results, verdicts=verdicts, known=known)


def _with_facts(anomaly: Anomaly) -> Anomaly:
    text = anomaly.explanation
    if anomaly.name in CRASHES:
        return replace(anomaly, facts=Facts.of_crash(_first(_SERVER, text), quoted_line(text)))
    is_stall = anomaly.name.startswith("stalled-")
    store = _first(_STORE, text)
    facts = Facts(
        nodes=(store,) if store else tuple(dict.fromkeys(_ASKED.findall(text))) if is_stall else (),
        regions=Facts.of_message(text).regions,
        keys=tuple(map(int, _COLD_KEY.findall(text))),
        transactions=tuple(map(int, _TRANSACTION.findall(text))),
        further_ops=tuple(index for index in map(int, _INDEX.findall(text)) if index not in anomaly.ops),
        applied=int(_first(_APPLIED, text) or 0),
        message=_first(_ERROR, text) if is_stall else "",
    )
    return replace(anomaly, facts=facts or msgspec.UNSET)


def add_facts_of_fuzz(result: FuzzResult) -> None:
    """Give the crashes and hangs in an older result of ``fuzz`` their facts."""
    result.crash_facts = [Facts.of_crash(_first(_SERVER_IN_FUZZ, each), quoted_line(each)) for each in result.crashes]
    for finding in result.findings:
        violation, text = finding.violation, finding.violation.explanation
        if violation.rule in CRASHES:
            finding.violation = replace(violation, facts=Facts.of_crash("", quoted_line(text)))
        elif violation.needs_repeats:
            kind = _first(_STUCK_CALL, text) or next((kind for words, kind in _OWED.items() if words in text), "")
            finding.violation = replace(violation, facts=Facts(kind=kind) or msgspec.UNSET)


def with_signature(finding: Finding) -> Finding:
    """Return a finding of an older tally, with today's signature if it is a crash."""
    if finding.name not in CRASHES:
        return finding
    # Tallies of 61a251f0 have several forms of a crash's signature, and a summary may be cut before its place.
    summary = " ".join([finding.summary, *_PLACE.findall(finding.signature)[:1]])
    return replace(finding, new_signature=panic_signature(quoted_line(summary)))


def _first(pattern: re.Pattern[str], text: str) -> str:
    """Return the group of the first match that has matched, or all of it without groups; empty without a match."""
    found = pattern.search(text)
    return found[found.lastindex or 0] if found else ""
