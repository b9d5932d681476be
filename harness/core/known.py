"""Anomalies that a team has accepted for a while, because there is a bug report."""

from __future__ import annotations

import re
from typing import Final

import msgspec

_BUG_REPORT: Final = re.compile(r"https?://\S+?/([^/\s]+)(?:/-)?/(?:issues|pull|merge_requests)/(\d+)(?:[/?#]\S*)?")
# Different panics can have the same message, such as that of ``Option::unwrap``, so their places in the source remain.
_VARYING: Final = re.compile(
    r"(?P<place>[\w./@-]+\.(?:rs|go|cc|h):\d+)"
    r"|\b[0-9a-f]{8,}(?:-[0-9a-f]{4,})*\b"  # a key in hex, or a UUID
    r"|0x[0-9a-f]+|(?<!\w)[+-]?\d+|\b(?=\w*\d)[0-9a-f]+\b|\d+",
    re.IGNORECASE,
)


class KnownAnomaly(msgspec.Struct, frozen=True):
    """An entry of the file for ``--known``.

    Attributes:
        anomaly: the name of the anomaly.
        text: a part of its explanation; ``*`` stands for any text.
        link: the bug report.
        until: the last day on which the anomaly is accepted, such as ``2027-03-31``.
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
        found = _BUG_REPORT.fullmatch(self.link)
        return f"{found[1]}#{found[2]}" if found else self.link

    def describes(self, anomaly: str, explanation: str) -> bool:
        """Whether the entry matches an anomaly's name and explanation, also if the entry has expired."""
        return anomaly == self.anomaly and contains(explanation, self.text)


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


def without_numbers(text: str) -> str:
    """Return the text with ``*`` for times, ids and other numbers, which differ between two cases of one bug."""
    text = _VARYING.sub(lambda found: found["place"] or "*", " ".join(text.split()))
    return re.sub(r"\*(?:[\s*.,:;/+-]*\*)+", "*", text)
