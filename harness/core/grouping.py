"""Groups values by a key. Unlike ``itertools.groupby``, these functions need no sorted input."""

from collections.abc import Callable, Iterable


def group_pairs[K, V](pairs: Iterable[tuple[K, V]]) -> dict[K, list[V]]:
    """Return the values of each key. Keys and values keep the order of ``pairs``."""
    groups: dict[K, list[V]] = {}
    for key, value in pairs:
        groups.setdefault(key, []).append(value)
    return groups


def group_by[K, V](values: Iterable[V], key: Callable[[V], K]) -> dict[K, list[V]]:
    """Group values like ``group_pairs``, by the key that a function gives them."""
    return group_pairs((key(value), value) for value in values)
