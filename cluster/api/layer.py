"""The base of objects that stand before a store, a transaction or a snapshot, and change a few of its methods."""

from __future__ import annotations

from typing import Any, Final

# ``isinstance`` with a protocol does not ask ``__getattr__``, so a layer must hold these methods itself.
_ABILITIES: Final = ("compact", "count_old_versions", "read_replica")


class Layer:
    """Has all attributes of ``inner``, and no optional ability that ``inner`` lacks."""

    def __init__(self, inner: Any) -> None:
        self.inner = inner
        vars(self).update({name: getattr(inner, name) for name in _ABILITIES if hasattr(inner, name)})

    def __getattr__(self, name: str) -> Any:
        """Return what the layer does not change."""
        return getattr(self.inner, name)
