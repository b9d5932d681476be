"""A finding as each search lists it, with its status."""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.fuzz.requests.judge import CHANGE
from quorumquake.checkers.incidents.gist import first_clause
from quorumquake.checkers.rules.catalogue import RULES
from quorumquake.harness.core.broken_rule import BROKEN_RULE
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import CRASHES, FAILED, UNKNOWN, Finding
from quorumquake.harness.core.text import count, lower_first

_STATUSES: Final = ("new", "planted", FAILED, UNKNOWN, "known", "accepted")  # in the order of the list
_LONGEST_CLAUSE: Final = 170  # characters
_PLACE: Final = re.compile(r"(.*) \[location=(?:.*/)?(.*)\]")
_PLAIN_START: Final = re.compile(r"[A-Z][a-z]* ")  # an ordinary first word, unlike a name such as RawGet
_OF_PROGRAM: Final = re.compile(r"\S+ in \S+ by (?P<blamed>[^,\[]+)(?:, partly shrunk)? \[[^\[]*\]")


class ListedFinding(NamedTuple):
    """A finding with all trials of a search that had it.

    Attributes:
        code: the exit code that it causes.
        where: a phrase such as ``in 3 rounds``.
        repeat: the command that repeats it; empty if there is none.
        folder: the folder with its evidence; empty if the search has kept none.
        is_accepted: whether ``--known`` or ``--only-new`` accepts it.
        is_planted: whether its trials had a planted bug. It then says nothing about TiKV.
        facts: what its section on the page adds, such as the rounds that had it.
    """

    finding: Finding
    code: ExitCode
    where: str
    repeat: str = ""
    folder: str = ""
    is_accepted: bool = False
    is_planted: bool = False
    facts: Mapping[str, str] = frozendict()

    @property
    def status(self) -> str:
        """One of ``_STATUSES``. A finding that only resembles a known bug is new."""
        name, _, known = self.finding.key
        if self.is_accepted:
            return "accepted"
        if known:
            return "known"
        if name == UNKNOWN:
            return UNKNOWN
        if name == FAILED or self.code not in (ExitCode.VALID, ExitCode.ANOMALY, ExitCode.UNKNOWN):
            return FAILED
        return "planted" if self.is_planted else "new"

    @property
    def title(self) -> str:
        """A short name that starts with the most specific words. It stays the same in each search, as CI needs."""
        name, signature, _ = self.finding.key
        if name in (FAILED, UNKNOWN):
            return self.finding.summary
        if name == BROKEN_RULE:
            return f"broken rule {signature}"
        if name not in CRASHES or not signature:
            return signature or name
        placed = _PLACE.fullmatch(signature)
        return f"{name} at {placed[2]}: {placed[1]}" if placed else f"{name}: {signature}"

    @property
    def label(self) -> str:
        """The name that screens show. For a program: its anomaly, and the blamed component unless that is TiKV."""
        name = self.finding.name
        if signed := _OF_PROGRAM.fullmatch(self.finding.signature):
            return name if signed["blamed"] == "TiKV" else f"{name} by {signed['blamed']}"
        return self.title

    @property
    def sentence(self) -> str:
        """The label, and what happened if a short clause says that. It has no full stop."""
        name, summary = self.finding.name, self.finding.summary
        if not summary or name in (FAILED, UNKNOWN, CHANGE, "accepted", *CRASHES):  # their titles say what happened
            return self.label
        if name == BROKEN_RULE and (demand := RULES.get(self.finding.signature.partition(" ")[0])):
            return f"{self.label}, by which {lower_first(demand).removesuffix('.')}"
        if name in ANOMALIES:  # the summary of a simulated run begins with this heading
            summary = summary.removeprefix(f"{ANOMALIES[name].heading}: ")
        clause = first_clause(summary.removeprefix(f"{name}: "))
        if not 0 < len(clause) <= _LONGEST_CLAUSE:
            return self.label
        return f"{self.label}: {lower_first(clause) if _PLAIN_START.match(clause) else clause}"

    @property
    def extent(self) -> str:
        """The length of its program if it has one, and ``where``: ``4 steps, in 3 rounds``."""
        return f"{count(self.finding.steps, 'step')}, {self.where}" if self.finding.steps else self.where


def new_first(findings: Sequence[ListedFinding]) -> list[ListedFinding]:
    """Sort the findings by status, the new ones first, then by anomaly, then by the length of their programs."""
    groups = [(listed.status, listed.finding.name) for listed in findings]

    def place(listed: ListedFinding) -> tuple[int, int, float]:
        group = groups.index((listed.status, listed.finding.name))
        return _STATUSES.index(listed.status), group, listed.finding.steps or math.inf

    return sorted(findings, key=place)
