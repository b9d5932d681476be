"""Named, independent streams of random numbers, all derived from one seed.

Each network link, process and fault has its own stream. So a run without one of its faults draws the same numbers for
everything else, which makes it possible to shrink a failing run. The numbers are the same on every machine and Python
version: they come from ``random.getrandbits`` and integer arithmetic.
"""

import hashlib
import random
from collections.abc import Mapping, Sequence


class Stream:
    """A stream of random numbers."""

    __slots__ = ("bits",)

    def __init__(self, seed: int) -> None:
        self.bits = random.Random(seed).getrandbits

    def below(self, n: int) -> int:
        """Return a number from 0 to ``n - 1``. The bias is below n / 2**64."""
        if n <= 0:
            raise ValueError(f"cannot draw from an empty range of {n}")
        return (self.bits(64) * n) >> 64

    def between(self, low: int, high: int) -> int:
        """Return a number from ``low`` to ``high``, both included."""
        return low + self.below(high - low + 1)

    def chance(self, numerator: int, denominator: int) -> bool:
        """Return True with probability ``numerator / denominator``."""
        return self.below(denominator) < numerator

    def choice[T](self, items: Sequence[T]) -> T:
        """Return one of ``items``."""
        return items[self.below(len(items))]

    def sample[T](self, items: Sequence[T], k: int) -> list[T]:
        """Return ``k`` different elements of ``items`` in random order."""
        pool = list(items)
        for i in range(k):
            j = i + self.below(len(pool) - i)
            pool[i], pool[j] = pool[j], pool[i]
        return pool[:k]

    def shuffle[T](self, items: Sequence[T]) -> list[T]:
        """Return a shuffled copy."""
        return self.sample(items, len(items))


def by_weight[T](weights: Mapping[T, int]) -> tuple[T, ...]:
    """Repeat each key as often as its weight says, so that ``Stream.choice`` draws the keys in these proportions."""
    return tuple(item for item, weight in weights.items() for _ in range(weight))


class Streams:
    """Creates streams by name: ``Streams(7)("link", "kv1", "kv2")`` always gives the same numbers."""

    __slots__ = ("_prefix", "seed")

    def __init__(self, seed: int, *prefix: str | int) -> None:
        self.seed = seed
        self._prefix = prefix

    def __call__(self, *name: str | int) -> Stream:
        """Create the stream with this name."""
        text = "\x1f".join(str(part) for part in (self.seed, *self._prefix, *name))
        return Stream(int.from_bytes(hashlib.sha256(text.encode()).digest()[:16], "big"))

    def below(self, *prefix: str | int) -> Streams:
        """Return the streams whose names begin with ``prefix``."""
        return Streams(self.seed, *self._prefix, *prefix)
