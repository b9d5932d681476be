"""Remembers in a fixed amount of memory what the check of a long record has discarded."""

import hashlib
from typing import Final

_BITS: Final = 27  # 16 MiB; after a million names it errs for 1 in 100,000 others, after ten million for 1 in 125
_PROBES: Final = 3


class Forgotten:
    """A Bloom filter of the regions, terms and read requests of which the check has discarded messages.

    It may claim a name that it never got. That only leaves a case undecided.
    """

    def __init__(self) -> None:
        self._bits = bytearray()

    def add(self, region: int, name: int | bytes | None = None) -> None:
        """Add a term or the id of a read; without one, the whole region."""
        self._bits = self._bits or bytearray(2**_BITS // 8)
        for byte, bit in _places(region, name):
            self._bits[byte] |= 1 << bit

    def has(self, region: int, name: int | bytes | None = None) -> bool:
        """Return whether ``add`` may have been called with these values."""
        return bool(self._bits) and all(self._bits[byte] >> bit & 1 for byte, bit in _places(region, name))


def _places(region: int, name: int | bytes | None) -> list[tuple[int, int]]:
    digest = int.from_bytes(hashlib.blake2b(f"{region} {name!r}".encode(), digest_size=16).digest(), "big")
    return [divmod((digest >> probe * _BITS) % 2**_BITS, 8) for probe in range(_PROBES)]
