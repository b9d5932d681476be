"""Known bugs: those that a team has accepted for a while, and the findings that ship with quorumquake."""

import re
from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.text import listed

UNRELEASED: Final = "fixed, but not released"
_BUG_REPORT: Final = re.compile(r"https?://\S+?/([^/\s]+)(?:/-)?/(?:issues|pull|merge_requests)/(\d+)(?:[/?#]\S*)?")
# Different panics can have the same message, such as that of ``Option::unwrap``, so their places in the source remain.
_VARYING: Final = re.compile(
    r"(?P<place>[\w./@-]+\.(?:rs|go|cc|h):\d+)"
    r"|\b[0-9a-f]{8,}(?:-[0-9a-f]{4,})*\b"  # a key in hex, or a UUID
    r"|0x[0-9a-f]+|(?<!\w)[+-]?\d+|\b(?=\w*\d)[0-9a-f]+\b|\d+",
    re.IGNORECASE,
)
# How runs and ``fuzz`` introduce a line of a server's log.
_INTRODUCTION: Final = re.compile(
    r".*?(?:\(exit code [^)]*\)(?:\.(?: |$)|[^:]*(?:: |$))|only this program ran: |at the failpoint [^:]*?(?:: |\. ))"
)


class KnownAnomaly(msgspec.Struct, frozen=True):
    """An entry of the file for ``--known``, or a shipped finding that ``--only-new`` has accepted.

    Attributes:
        anomaly: the name of the anomaly.
        text: a part of its explanation; ``*`` stands for any text. A shipped finding has its title here.
        link: the bug report.
        until: the last day on which the anomaly is accepted, such as ``2027-03-31``; empty for a shipped finding.
        expired: whether that day had passed when the run began. Stored, so that a later check agrees with the run.
    """

    anomaly: str
    text: str
    link: str
    until: str
    expired: bool = False

    @property
    def label(self) -> str:
        """The bug report in short: ``tikv#12345`` for an address on GitHub or GitLab, else the link itself."""
        return link_label(self.link)

    def describes(self, anomaly: str, explanation: str) -> bool:
        """Whether the entry matches an anomaly's name and explanation, also if the entry has expired."""
        return anomaly == self.anomaly and contains(explanation, self.text)


class Recognition(msgspec.Struct, frozen=True, omit_defaults=True):
    """How an anomaly relates to a finding that ships with quorumquake.

    Attributes:
        id: the name of the shipped finding. It never changes.
        title: the bug in a few words.
        link: the bug report, or else the bug's row in docs/findings.md.
        versions: the versions on which we saw the bug, as a phrase; empty if we have only read of it.
        relation: ``matches`` if the record proves the same cause; only such an anomaly is ever accepted. ``resembles``
            if only the symptom is the same. ``regression`` if it matches, but the tested version may have the fix.
        read: the releases in whose source we have read its cause, as a phrase.
        fixed_in: the first version with the fix in each line of releases.
        fixed_on: the upstream branches that have the fix, if no release has it yet.
    """

    id: str
    title: str
    link: str
    versions: str
    relation: Literal["matches", "resembles", "regression"]
    read: str = ""
    fixed_in: tuple[str, ...] = ()
    fixed_on: tuple[str, ...] = ()

    @property
    def fix(self) -> str:
        """Where the bug is fixed, as ``fix_words`` says it."""
        return fix_words(self.fixed_in, self.fixed_on)

    @property
    def whereabouts(self) -> str:
        """A clause, with its leading comma, that says where we saw the bug and where we read its cause."""
        seen = f"which we saw on {self.versions}" if self.versions else ""
        read = f"whose cause we read in the source of {self.read}" if self.read else ""
        return f", {clause}" if (clause := " and ".join(filter(None, (seen, read)))) else ""

    @property
    def brief(self) -> str:
        """A short phrase for lists, such as ``resembles tikv#18117, fixed in v7.5.6 and v8.5.2``."""
        verb = {"matches": "is", "resembles": "resembles", "regression": "may be a regression of"}[self.relation]
        name = self.id if (label := link_label(self.link)) == self.link else label
        return f"{verb} {name}, {UNRELEASED if self.fixed_on else self.fix or 'no fix known'}"

    @property
    def sentence(self) -> str:
        """One line for users, with the link and the versions."""
        return self.sentence_on("This")

    def sentence_on(self, subject: str) -> str:
        """Return ``sentence`` with another subject, such as ``The anomaly false-failure``."""
        bug = f'"{self.title}" ({self.link}){self.whereabouts}'
        fix = f" It is {self.fix}." if self.fix else ""
        if self.relation == "matches":
            return f"{subject} is the known bug {bug}.{fix}"
        if self.relation == "regression":
            return f"{subject} counts as new and may be a regression: it matches {bug}, but that bug has a fix.{fix}"
        doubt = "The same cause is not proved, so this one counts as new."
        return f"{subject} resembles the known bug {bug}.{fix} {doubt}"


def fix_words(releases: Sequence[str], branches: Sequence[str]) -> str:
    """Name the releases that have a fix, or else the branches that have it; empty if we know no fix."""
    if releases:
        return f"fixed in {listed(releases)}"
    return f"fixed on {listed(branches)}, but not released" if branches else ""


def link_label(link: str) -> str:
    """Return ``tikv#12345`` for a bug report on GitHub or GitLab, else the link itself."""
    found = _BUG_REPORT.fullmatch(link)
    return f"{found[1]}#{found[2]}" if found else link


def contains(text: str, pattern: str) -> bool:
    """Whether a text contains a pattern, in which only ``*`` has a meaning: any text.

    Reports wrap an explanation and begin it with a capital letter, so white space and case make no difference.
    """
    text = " ".join(text.lower().split())
    place = 0
    for part in " ".join(pattern.lower().split()).split("*"):
        place = text.find(part, place)
        if place < 0:
            return False
        place += len(part)
    return True


def quoted_line(sentence: str) -> str:
    """Return the line of a server's log that a sentence about a crash quotes; empty if it quotes none.

    Only the texts of ``--known`` and the files of earlier releases need this. All other code reads ``Facts.message``.
    """
    text = " ".join(sentence.split())
    introduction = _INTRODUCTION.match(text)
    return text[introduction.end() :] if introduction else text


def without_numbers(text: str) -> str:
    """Return the text with ``*`` for times, ids and other numbers, which differ between two cases of one bug."""
    text = _VARYING.sub(lambda found: found["place"] or "*", " ".join(text.split()))
    return re.sub(r"\*(?:[\s*.,:;/+-]*\*)+", "*", text)
