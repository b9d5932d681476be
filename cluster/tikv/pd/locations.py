"""How PD keeps replicas apart by the labels of their stores.

A location has a store's value for each of PD's ``location-labels``. Like PD, this ignores their case.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

Location = tuple[str, ...]

_STEP: Final = 100  # PD's factor between the distances of two levels


def location_of(labels: Mapping[str, str], keys: Sequence[str]) -> Location:
    """Return the location of a store with these labels. A missing label has an empty value."""
    values = {name.lower(): value.lower() for name, value in labels.items()}
    return tuple(values.get(key.lower(), "") for key in keys)


def distance(location: Location, others: Iterable[Location]) -> int:
    """Return how far a store is from others. PD gives the next replica to the farthest store."""
    return sum(_between(location, other) for other in others)


def _between(one: Location, other: Location) -> int:
    levels = (level for level, (a, b) in enumerate(zip(one, other, strict=True)) if a and b and a != b)
    return next((_STEP ** (len(one) - level - 1) for level in levels), 0)


def domain_of(location: Location, keys: Sequence[str], level: str) -> Location:
    """Return the place at the ``isolation-level``, which can have only one replica of a region."""
    return location[: keys.index(level) + 1]
