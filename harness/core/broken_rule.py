"""A rule of TiKV that the messages between its stores have broken. An anomaly can carry one."""

from typing import Final

import msgspec

from quorumquake.harness.core.known import Recognition

FORGOTTEN_LOCK: Final = "forgotten-lock"
BROKEN_RULE: Final = "broken-rule"  # the name of its anomaly and of its finding


class Sighting(msgspec.Struct, frozen=True):
    """A message or a request in one line, and its time in ns since the start of the run; the set-up lies before 0."""

    time_ns: int
    text: str


class Breach(msgspec.Struct, frozen=True):
    """One case in which a rule was broken.

    Attributes:
        explanation: what happened, in a sentence or two.
        time_ns: when the relay saw the message that broke the rule.
        messages: the evidence, in the order of time.
        key: the key as clients name it, in hexadecimal digits; empty if the breach concerns the whole region.
        start_ts: the transaction, or 0.
    """

    explanation: str
    region: int
    time_ns: int
    messages: list[Sighting]
    key: str = ""
    start_ts: int = 0


class BrokenRule(msgspec.Struct, frozen=True):
    """The breaches of one rule that have the same cause.

    Attributes:
        rule: its name in docs/checks.md#rules-of-raft-and-percolator.
        cause: ``FORGOTTEN_LOCK`` if the record proves that cause; otherwise empty.
        count: the number of breaches. ``breaches`` has up to 200 of them, and at least one.
        recognised: the shipped finding with this cause.
        may_be_of_library: whether the run's client library, instead of TiKV, can have broken the rule.
        exceeds_assumptions: whether each breach followed a fault that TiKV does not promise to survive.
        in_gaps: the number of breaches for which a gap in the record may hide a known cause.
    """

    rule: str
    cause: str
    count: int
    breaches: list[Breach]
    recognised: Recognition | None = None
    may_be_of_library: bool = False
    exceeds_assumptions: bool = False
    in_gaps: int = 0

    def __post_init__(self) -> None:
        """Refuse damaged results."""
        if not self.breaches:
            raise ValueError("a broken rule needs a breach")

    @property
    def label(self) -> str:
        """The rule and the cause: ``safe-ts (forgotten-lock)``. Findings with the same label count as one."""
        return f"{self.rule} ({self.cause})" if self.cause else self.rule

    def doubts(self) -> list[str]:
        """Return a sentence for each reason why this may be no new defect of TiKV."""
        reasons = {
            "The faults exceeded what TiKV must survive, so this may be no defect.": self.exceeds_assumptions,
            "This can also be a mistake of the client library.": self.may_be_of_library,
            "A gap in the record may hide a known cause.": self.in_gaps == self.count,
        }
        return [sentence for sentence, applies in reasons.items() if applies]
