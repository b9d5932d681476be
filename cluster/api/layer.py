"""The base of wrappers that change a few methods of a store, a transaction or a snapshot."""

from typing import Any, Final

# ``isinstance`` with a protocol does not ask ``__getattr__``, so a layer must hold these methods itself.
_ABILITIES: Final = ("compact", "count_old_versions", "read_replica")


class Layer:
    """A wrapper that forwards attributes to ``inner``, and has an optional ability only if ``inner`` has it."""

    def __init__(self, inner: Any) -> None:
        self.inner = inner
        vars(self).update({name: getattr(inner, name) for name in _ABILITIES if hasattr(inner, name)})

    def __getattr__(self, name: str) -> Any:
        """Return the attribute of ``inner`` for a name that the wrapper does not define."""
        return getattr(self.inner, name)
