"""The programs of a storm as text, such as ``split b; lose a to 2 append; merge a b``; see docs/checks.md#storms."""

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.text import printable

PARTS: Final = "abc"  # of a range, in the order of their keys

_SOME: Final = r"(?P<parts>[abc]{1,3})"
_STORE: Final = r"(?P<store>[1-9])"
# For each verb, the pattern of its other words, and an example of them.
_FORMS: Final[frozendict[str, tuple[str, str]]] = frozendict({
    "split": (r"(?P<parts>[bc])", "b"),
    **dict.fromkeys(("merge", "start-merge"), (r"(?P<parts>a b|b a|b c|c b)", "a b")),
    **dict.fromkeys(("voter", "learner", "remove", "lead"), (f"{_SOME} {_STORE}", "ab 2")),
    **dict.fromkeys(("move", "swap"), (f"{_SOME} {_STORE} (?!(?P=store))(?P<other>[1-9])", "ab 2 4")),
    **dict.fromkeys(("write", "burst", "truncate"), (_SOME, "ab")),
    **dict.fromkeys(
        ("lose", "hold"), (f"{_SOME} (?P<way>to|from|at) {_STORE}(?P<messages>(?: .+)?)", "ab to 2 append")
    ),
    **dict.fromkeys(("reconnect", "deliver", "wait", "idle"), ("", "")),
})


class StormStep(NamedTuple):
    """One step of a program.

    Attributes:
        parts: the step acts on the regions that have these parts. A merge names its source first.
        stores: numbers from 1. When a program begins, 1 leads, the next ones follow, and the last ones are spare.
        way: ``to``, ``from`` or ``at``, for a fault of messages.
        messages: the kinds that such a fault takes; empty for all.
    """

    text: str
    verb: str
    parts: str
    stores: tuple[int, ...]
    way: str
    messages: tuple[str, ...]


def parse_program(text: str) -> list[StormStep]:
    """Read steps between semicolons or on their own lines. Raises UsageError."""
    steps = [_parse_step(words) for line in re.split(r"[;\r\n]", text) if (words := line.split())]
    if not steps:
        raise UsageError("the program has no step: write one such as 'split b; merge a b'")
    return steps


def program_text(steps: Iterable[StormStep]) -> str:
    """Return the text from which ``parse_program`` makes these steps."""
    return "; ".join(step.text for step in steps)


def _parse_step(words: list[str]) -> StormStep:
    verb, text = words[0], " ".join(words)
    require_names("step of a storm", [verb], _FORMS)
    pattern, example = _FORMS[verb]
    if (match := re.fullmatch(pattern, " ".join(words[1:]))) is None:
        raise UsageError(f"the step '{printable(text)}' must look like {f'{verb} {example}'.strip()!r}")
    found = match.groupdict()
    return StormStep(
        text,
        verb,
        parts=found.get("parts", "").replace(" ", ""),
        stores=tuple(int(found[name]) for name in ("store", "other") if name in found),
        way=found.get("way", ""),
        messages=tuple(found.get("messages", "").split()),
    )
