"""quorumquake: a chaos and consistency test harness for TiKV.

The public names are listed in ``__init__.pyi``, which type checkers and editors read. Each is imported at its first
use, so that ``import quorumquake`` is quick.

We do not use lazy-loader, because only the standard library may load before ``main`` can report a missing package.
"""

from importlib import import_module
from pathlib import Path
from typing import Any


def _public_names() -> dict[str, str]:
    """Return the module of each public name. Each has a line ``from MODULE import NAME as NAME``."""
    lines = Path(__file__).with_suffix(".pyi").read_text(encoding="utf-8").splitlines()
    words = [line.split() for line in lines if line.startswith("from ")]
    return {name: module for _, module, _, name, _, _ in words}


_MODULES = _public_names()
__all__ = sorted(_MODULES)  # noqa: PLE0605  # pyright: ignore[reportUnsupportedDunderAll]


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = getattr(import_module(_MODULES[name]), name)
    return value


def __dir__() -> list[str]:
    return __all__
