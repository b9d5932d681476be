"""The list of capabilities. Each has a module here whose ``DECLARATION`` names its options and its parts.

The core reaches a capability only through ``declared``. The parts load by name and at their first use, so a command
imports only those that it needs.
"""

from collections.abc import Collection
from functools import cache
from importlib import import_module
from pkgutil import resolve_name
from typing import Any, Final

from quorumquake.harness.config.capabilities.declaration import Declaration, Part

_NAMES: Final = (
    "backups",
    "deep",
    "drill",
    "epochs",
    "evidence",
    "feed",
    "lab",
    "leaks",
    "live",
    "program",
    "rules",
    "schema",
    "stalls",
    "storm",
    "table",
    "tidb",
    "upgrade",
    "watch",
    "core",
)
CAPABILITIES: Final[frozendict[str, Declaration]] = frozendict({
    name: import_module(f"{__name__}.{name}").DECLARATION for name in _NAMES
})


@cache
def declared(part: Part) -> tuple[Any, ...]:
    """Return the objects that all capabilities name as this part."""
    paths = (path for declaration in CAPABILITIES.values() for path in getattr(declaration, part))
    return tuple(resolve_name(f"quorumquake.{path}") for path in paths)


def owners_of(features: Collection[str]) -> tuple[str, ...]:
    """Return the capabilities that declare one of these features, each named as ``quorumquake.MODULE:NAME``."""
    return tuple(
        name
        for name, declaration in CAPABILITIES.items()
        if any(f"quorumquake.{path}" in features for path in declaration.features)
    )
