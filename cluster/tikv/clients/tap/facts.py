"""Puts keys and values into the facts of an accusation, in the form that ``checkers.library.facts`` describes."""

import hashlib
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

MOST_OF_KIND: Final = 4  # accusations of one kind and transaction; the check may withdraw one, and keep another
_SHOWN: Final = 60  # bytes of a value


class Accusation(NamedTuple):
    """What the library has done wrong, as a sentence, and the facts by which the check judges that again."""

    text: str
    facts: dict[str, Any]


def key_fact(key: bytes) -> str:
    """Return a key as a text. Such texts have the order of their keys."""
    return key.decode("latin-1")


def value_fact(value: bytes | None) -> str | None:
    """Return a value as a text, or the start and the hash of a long one."""
    if value is None:
        return None
    return key_fact(value[:_SHOWN]) + (f"... {hashlib.sha256(value).hexdigest()}" if len(value) > _SHOWN else "")


def value_facts(values: Iterable[bytes | None]) -> list[str | None]:
    """Return the different ones of some values."""
    return [value_fact(each) for each in dict.fromkeys(values)]
