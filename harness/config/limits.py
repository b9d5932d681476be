"""The grammar of limits in gates and drills, such as ``p99 < 200ms`` or ``pd-dies: failed <= 5%``, and their rule."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import ClassVar, Final, Literal, Self

import msgspec

from quorumquake.harness.config.option_types import DURATION
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.figure import Figure

Unit = Literal["transfers", "seconds", "share", "rate"]  # more is better only for a rate
Verdict = Literal["holds", "broken", "unknown"]

WORST_FIRST: Final = ("broken", "unknown", "holds")

_FORM: Final = re.compile(r"(?:([\w-]+) *: *)?([\w-]+) *([<>])(=?) *(\S+)")
_BOUNDS: Final = frozendict({  # by unit: how a bound is written, and an example
    "transfers": (r"[0-9]{1,15}", "a number of transfers, such as 10"),
    "seconds": (r"[0-9.].*[a-z]", "a time with its unit, such as 30s or 200ms"),
    "share": (r"(100|[0-9]{1,2}(\.[0-9]+)?)%", "a percentage, such as 5%"),
    "rate": (r"[0-9]{1,15}(\.[0-9]+)?", "a number of operations in a second, such as 50"),
})
_DIGITS: Final = 12  # 7 % is not exactly 7 / 100


@dataclass(frozen=True)
class Limit:
    """A bound for a measure. A subclass has the measures of its command.

    Attributes:
        failure: the row of a drill that the limit names; empty if it names none.
        UNITS: the unit of each measure.
        EXAMPLE: a limit for messages.
    """

    UNITS: ClassVar[Mapping[str, Unit]]
    EXAMPLE: ClassVar[str]

    text: str
    failure: str
    measure: str
    bound: float
    is_inclusive: bool

    @classmethod
    def read(cls, text: str) -> Self:
        """Parse a limit; raise a UsageError if the text is none."""
        match = _FORM.fullmatch(text.strip())
        if match is None:
            raise UsageError(f"{text!r} is not a limit such as {cls.EXAMPLE!r}")
        failure, measure, sign, equals, written = match.groups("")
        where = f"the limit {text!r}: "
        require_names("measure", [measure], cls.UNITS, where)
        unit = cls.UNITS[measure]
        if sign != (right := ">" if unit == "rate" else "<"):
            raise UsageError(f"{where}{measure} needs {right} or {right}=")
        form, expected = _BOUNDS[unit]
        if not re.fullmatch(form, written):
            raise UsageError(f"{where}{measure} needs {expected}")
        if unit == "seconds":
            bound = DURATION.read(written, f"{where}{measure}")
        else:
            bound = float(written.removesuffix("%")) / (100 if unit == "share" else 1)
        if not bound and sign + equals == "<":
            raise UsageError(f"{where}no figure is below 0; write <= instead of <")
        return cls(match[0], failure, measure, bound, bool(equals))

    @property
    def unit(self) -> Unit:
        """The unit of the bound."""
        return self.UNITS[self.measure]

    def room(self, value: float) -> float:
        """Return how far a value stays within the bound; negative if it is beyond."""
        return round(value - self.bound if self.unit == "rate" else self.bound - value, _DIGITS)

    def allows(self, value: float) -> bool:
        """Return whether a value keeps the limit."""
        return self.room(value) >= 0 if self.is_inclusive else self.room(value) > 0

    def decide(self, figure: Figure) -> tuple[Verdict, float]:
        """Return the verdict on a figure, and the bound of the figure that it rests on.

        The limit holds only if both bounds keep it, and is broken only if both break it.
        """
        worst, best = sorted((figure.least, figure.upper), key=self.room)
        if self.allows(worst):
            return "holds", worst
        return "unknown" if self.allows(best) else "broken", best


class LimitOutcome(msgspec.Struct, frozen=True):
    """Whether a limit holds in every run.

    Attributes:
        text: the limit as the user wrote it.
        column: the measure, which is a column in a drill.
        why: a phrase with the worst figure, or with what is unknown; a limit on all failures adds their number.
        rows: the verdict for each failure that counts.
        margin: how far the worst figure is from the bound, such as ``12 s to spare``; empty if that is unknown.
    """

    text: str
    column: str
    verdict: Verdict
    why: str
    rows: dict[str, str] = {}
    margin: str = ""

    @property
    def sentence(self) -> str:
        """The limit with its verdict, its margin and the reason, without a full stop."""
        verdict = "holds" if self.verdict == "holds" else f"is {self.verdict}"
        return f"{self.text} {verdict}{self.margin and f', {self.margin}'}: {self.why}"


def margin_words(verdict: str, distance: str) -> str:
    """Return the margin of a limit with this verdict, given the distance between its bound and the worst figure."""
    return {"holds": f"{distance} to spare", "broken": f"missed by {distance}"}.get(verdict, "")
