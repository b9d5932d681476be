"""Suggests what a user meant by an unknown word in ``--nemesis``.

The most similar name is not enough: for ``all-clock`` it is ``clock``, the one fault that the user does not want.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final

from quorumquake.harness.config.fault_choice import MINUS
from quorumquake.harness.config.option_types import NONE
from quorumquake.harness.core.errors import UsageError, similar_name
from quorumquake.harness.history.fault_table import TABLE

_TYPO: Final = 0.7  # so much alike is a name with a typing error
_LONGEST: Final = 4  # parts of a name or a kind
_DASHES: Final = re.compile(r"[_\N{EN DASH}\N{EM DASH}\N{MINUS SIGN}]")
_NEGATION: Final = re.compile(r"(?:-|\s*)(?:[!^~]|\b(?:no|not|without|except|but|minus)[-\s])\s*")
_BETWEEN: Final = re.compile(r"[\s+;&|/]+")


def require_nemeses(words: Iterable[str], sets: Collection[str], own: Iterable[str] = ()) -> None:
    """Raise a UsageError for the first word that is no nemesis, set or ``own`` fault, with or without a minus.

    ``own`` has the faults of a hosts file, or those that a user's program has registered.
    """
    known = {name: name for name in (*(row.name for row in TABLE), *sets, *own)}
    for word in words:
        if word.removeprefix(MINUS) not in known:
            # A kind stands for its nemesis, unless it also ends a name, as stall does.
            owners = {kind.name: row.name for row in TABLE for kind in row.kinds}
            kinds = {kind: owner for kind, owner in owners.items() if not any(name.endswith(kind) for name in known)}
            meant = ",".join(_meant_names(word, {**kinds, **known, NONE: NONE}, sets))
            hint = f"did you mean {meant!r}?" if meant else f"known: {', '.join(sorted([*known, NONE]))}."
            raise UsageError(f"unknown nemesis {word!r}; {hint}")


def _meant_names(word: str, names: Mapping[str, str], sets: Collection[str]) -> list[str]:
    """Return the names that replace the whole word, each with its sign; nothing if a part of the word is unclear.

    ``names`` has the name for each thing that a user may write, such as the kind of a fault.
    """
    text = re.sub(r"-\s+", MINUS, _DASHES.sub(MINUS, word.lower()))
    kept, *negated = _NEGATION.split(text)
    if any(map(_BETWEEN.search, negated)):
        return []  # it is open how far the negation reaches
    phrases = [*filter(None, _BETWEEN.split(kept)), *(MINUS + each for each in negated)]
    readings = [_read_phrase(phrase, names, sets) for phrase in phrases]
    return [name for reading in readings for name in reading] if all(readings) else []


def _read_phrase(phrase: str, names: Mapping[str, str], sets: Collection[str]) -> list[str]:
    """Return the names that a phrase means, each with its sign; an empty list if it is unclear.

    A phrase is one name, or a set and the names to exclude from it: ``all-clock`` gives ``all`` and ``-clock``.
    """
    parts = phrase.removeprefix(MINUS).split(MINUS)
    if name := _spelled(parts, names):
        return [MINUS + name if phrase.startswith(MINUS) else name]
    base, parts = _spelled(parts[:1], names), parts[1:]
    if base not in sets or phrase.startswith(MINUS):
        return []
    found = [base]
    while parts:
        sizes = range(min(len(parts), _LONGEST), 0, -1)
        size = next((size for size in sizes if _spelled(parts[:size], names)), 0)
        if not size:
            return []
        found.append(MINUS + _spelled(parts[:size], names))
        parts = parts[size:]
    return found


def _spelled(parts: list[str], names: Mapping[str, str]) -> str:
    """Return the name that these parts spell, perhaps with a typing error; empty if there is none."""
    text = MINUS.join(parts)
    if text in names:
        return names[text]
    return names.get(similar_name(text, [each for each in names if _may_be_typo(parts, each)], _TYPO), "")


def _may_be_typo(parts: list[str], name: str) -> bool:
    """Return whether the words between hyphens may be ``name`` with typing errors.

    A further word or a much longer one is no typing error, because it may reverse the meaning: noclock, clock-off.
    """
    right = name.split(MINUS) if len(parts) > 1 else [name]
    return len(parts) == len(right) and all(
        part[:1] == other[0] and abs(len(part) - len(other)) <= 2 and similar_name(part, [other])
        for part, other in zip(parts, right, strict=True)
    )
