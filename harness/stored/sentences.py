"""Recovers facts from the sentences in the files of releases up to 0.5.0, which stored none.

No other module may search a sentence for a fact. The patterns describe what those releases wrote, so they never change
with today's wording. They recover only what reports and searches read; a check makes its anomalies anew.
"""

import re
from collections.abc import Collection
from typing import Any, Final

import msgspec

from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.finding import CRASHES
from quorumquake.harness.core.known import quoted_line
from quorumquake.harness.core.panics import panic_signature
from quorumquake.harness.core.text import upper_first
from quorumquake.harness.core.verdict import Doubt
from quorumquake.harness.stored.formats import Content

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
_OWED: Final = frozendict({
    "a later write": "marker",
    "its resolved timestamp": "resolved",
    "its region had changed": "ended",
})
_PLACE: Final = re.compile(r'\[location=[^]]+\]|"location":"[^"]+"|panicked at \S+\.rs:\d+| at \S+\.go:\d+\.?$')


def facts_of_anomaly(name: str, text: str, ops: Collection[int]) -> Content:
    """Return the facts in the explanation of a run's anomaly."""
    if name in CRASHES:
        return facts_of_crash(_first(_SERVER, text), text)
    is_stall = name.startswith("stalled-")
    store = _first(_STORE, text)
    facts = Facts(
        nodes=(store,) if store else tuple(dict.fromkeys(_ASKED.findall(text))) if is_stall else (),
        regions=Facts.of_message(text).regions,
        keys=tuple(map(int, _COLD_KEY.findall(text))),
        transactions=tuple(map(int, _TRANSACTION.findall(text))),
        further_ops=tuple(index for index in map(int, _INDEX.findall(text)) if index not in ops),
        applied=int(_first(_APPLIED, text) or 0),
        message=_first(_ERROR, text) if is_stall else "",
    )
    return msgspec.to_builtins(facts)


def facts_of_crash(server: str, text: str) -> Content:
    """Return the facts in the sentence on a crash. The name of its server is empty if it is unknown."""
    return msgspec.to_builtins(Facts.of_crash(server, quoted_line(text)))


def facts_of_loose_crash(text: str) -> Content:
    """Return the facts in one of the ``crashes`` of ``fuzz``."""
    return facts_of_crash(_first(_SERVER_IN_FUZZ, text), text)


def facts_of_hang(rule: str, text: str) -> Content:
    """Return the facts in the explanation of a program's violation; empty unless that is a hang."""
    kind = _first(_STUCK_CALL, text) or next((kind for words, kind in _OWED.items() if words in text), "")
    return {"kind": kind} if kind and rule in ("stuck-call", "feed-stalled") else {}


def signature_of_crash(summary: str, stored: str) -> str:
    """Return today's signature for a crash in a tally, from its summary and its ``stored`` signature."""
    # A summary may be cut before the place of its panic.
    return panic_signature(quoted_line(" ".join([summary, *_PLACE.findall(stored)[:1]])))


def _first(pattern: re.Pattern[str], text: str) -> str:
    """Return the group of the first match that has matched, or all of it without groups; empty without a match."""
    found = pattern.search(text)
    return found[found.lastindex or 0] if found else ""


def doubts_in(note: str) -> list[str]:
    """Return the doubts that change a report or a search, from a note or a finding of a release up to 0.7.0."""
    phrases = {
        "successful operations in the main phase": Doubt.FEW_OPERATIONS,
        "the client's mistakes can explain its anomalies": Doubt.CLIENT_DAMAGE,
        "no commit was read back": Doubt.NOT_READ_BACK,
    }
    return [doubt.value for phrase, doubt in phrases.items() if phrase in note]


def stores_named_in(sentence: str) -> dict[str, Any] | None:
    """Return the fields of ``NamedStores`` from the sentence of an incident of a release up to 0.7.0."""
    if suspect := re.search(r"; (\S+) took part in [^;.]*", sentence):
        return {"stores": [suspect[1]], "are_suspects": True, "sentence_without": sentence.replace(suspect[0], "")}
    if answered := re.fullmatch(r"(.+) answered (.+) with (.+?)(?: while it was cut off)?\.", sentence):
        without = upper_first(f"{answered[2]} returned {answered[3]}.")
        return {"stores": re.split(", | and ", answered[1]), "are_suspects": False, "sentence_without": without}
    return None


def says_machine_is_full(reason: str) -> bool:
    """Return whether a release up to 0.7.0 blames the machine's disk in this reason for a full disk."""
    return reason.startswith("the machine has ")


def says_debug_info_was_kept(fact: str) -> bool:
    """Return whether the stores loaded their debug information, from that fact of a release up to 0.7.0."""
    return fact.endswith("kept")
